# The webhook makes a ResourceClaimTemplate where the first pod needs it, and deletes it when no pod names it any more.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: vgpu-webhook-old-names
rules:
  - apiGroups: [resource.k8s.io]
    resources: [resourceclaimtemplates]
    verbs: [create, delete]
  - apiGroups: [""]
    resources: [pods, resourcequotas]
    verbs: [list, watch]
  # Kubernetes does not count converted pods, so the webhook reports their usage.
  - apiGroups: [""]
    resources: [resourcequotas/status]
    verbs: [update]
  # To explain why a LimitRange rejects converted pods.
  - apiGroups: [""]
    resources: [limitranges]
    verbs: [list]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: vgpu-webhook-old-names
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: vgpu-webhook-old-names
subjects:
  - kind: ServiceAccount
    name: vgpu-webhook
    namespace: vgpu-manager
