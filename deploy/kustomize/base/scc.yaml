# What this pod needs on OpenShift. Not rendered without components/openshift, which adds the other fields.
apiVersion: security.openshift.io/v1
kind: SecurityContextConstraints
metadata:
  name: vgpu-manager-host
  annotations: {config.kubernetes.io/local-config: "true"}
allowHostPID: true
allowPrivilegedContainer: false
allowPrivilegeEscalation: false
allowedCapabilities: [KILL]
requiredDropCapabilities: [ALL]
# Root and registry's user. An SCC cannot list two UIDs.
runAsUser: {type: MustRunAsRange, uidRangeMin: 0, uidRangeMax: 61871}
seccompProfiles: [runtime/default]
volumes: [configMap, hostPath, projected]
