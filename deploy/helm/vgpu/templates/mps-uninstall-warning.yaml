{{- /* Generated from deploy/kustomize/components/mps by `make chart`. Do not edit. */}}
{{- if include "vgpu.has" (list . "mps") }}
# Like base/uninstall.yaml, for the MPS clients. Helm and kubectl both delete these bindings before this policy.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: vgpu-mps-uninstall-warning
  labels:
    {{- include "vgpu.labels" . | nindent 4 }}
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      - apiGroups: [rbac.authorization.k8s.io]
        apiVersions: [v1]
        resources: [clusterrolebindings]
        resourceNames: [vgpu-manager, vgpu-device-plugin-pools]
        operations: [DELETE]
  validations:
    - expression: oldObject.metadata.name != 'vgpu-manager'
      message: CUDA programs in pods whose claims configure MPS terminate, because the MPS control daemons are being uninstalled.
    - expression: oldObject.metadata.name != 'vgpu-device-plugin-pools'
      message: >-
        the MPS control daemons are being uninstalled. CUDA programs in pods that share a GPU through MPS terminate with them.
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: vgpu-mps-uninstall-warning
  labels:
    {{- include "vgpu.labels" . | nindent 4 }}
spec:
  policyName: vgpu-mps-uninstall-warning
  validationActions: [Warn]
{{- end }}
