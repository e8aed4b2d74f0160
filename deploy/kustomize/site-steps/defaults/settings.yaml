# Holds all settings, under the name that components/driver-root, kubelet-dir and manager-dir read.
apiVersion: v1
kind: ConfigMap
metadata:
  name: vgpu-node-paths
  annotations: {config.kubernetes.io/local-config: "true"}
