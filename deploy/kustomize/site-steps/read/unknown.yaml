# Starts with all of the user's keys. ../defaults removes the known ones.
apiVersion: v1
kind: ConfigMap
metadata:
  name: unknown-site-settings
  annotations: {config.kubernetes.io/local-config: "true"}
