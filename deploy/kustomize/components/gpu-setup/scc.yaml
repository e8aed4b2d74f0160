# What this pod needs on OpenShift. Not rendered without components/openshift, which adds the other fields.
apiVersion: security.openshift.io/v1
kind: SecurityContextConstraints
metadata:
  name: vgpu-gpu-setup-host
  annotations: {config.kubernetes.io/local-config: "true"}
allowHostPID: true
allowPrivilegedContainer: true
allowPrivilegeEscalation: true
allowedCapabilities: []
requiredDropCapabilities: []
runAsUser: {type: MustRunAs, uid: 0}
seccompProfiles: []
volumes: [hostPath]
