apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: vgpu-controller-preemption
  annotations: {argocd.argoproj.io/sync-wave: "-1", argocd.argoproj.io/sync-options: PruneLast=true}
rules:
  - apiGroups: [""]
    resources: [namespaces, persistentvolumeclaims, persistentvolumes]
    verbs: [list, watch]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [list, watch]
  - apiGroups: [resource.k8s.io]
    resources: [deviceclasses, devicetaintrules, resourceclaims, resourceslices]
    verbs: [list, watch]
  - apiGroups: [scheduling.k8s.io]
    resources: [podgroups]
    verbs: [list, watch]
  - apiGroups: [storage.k8s.io]
    resources: [csidrivers, csinodes, csistoragecapacities, storageclasses]
    verbs: [list, watch]
  - apiGroups: [""]
    resources: [events]
    verbs: [create]
  # The policy vgpu-manager-preemption restricts these writes.
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get, list, watch, patch]
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, list, watch, patch, delete]
  - apiGroups: [""]
    resources: [pods/status]
    verbs: [patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: vgpu-controller-preemption
  annotations: {argocd.argoproj.io/sync-wave: "-1", argocd.argoproj.io/sync-options: PruneLast=true}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: vgpu-controller-preemption
subjects:
  - kind: ServiceAccount
    name: vgpu-controller
    namespace: vgpu-manager
---
# This role also owns the DeviceTaintRules that it permits. So Kubernetes deletes them with it, after an uninstall or a rollback.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: vgpu-controller-gpu-holds
  annotations: {argocd.argoproj.io/sync-wave: "-1", argocd.argoproj.io/sync-options: PruneLast=true}
rules:
  - apiGroups: [rbac.authorization.k8s.io]
    resources: [clusterroles]
    resourceNames: [vgpu-controller-gpu-holds]
    verbs: [get]
  # The policy vgpu-manager-gpu-holds restricts these writes.
  - apiGroups: [resource.k8s.io]
    resources: [devicetaintrules]
    verbs: [create, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: vgpu-controller-gpu-holds
  annotations: {argocd.argoproj.io/sync-wave: "-1", argocd.argoproj.io/sync-options: PruneLast=true}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: vgpu-controller-gpu-holds
subjects:
  - kind: ServiceAccount
    name: vgpu-controller
    namespace: vgpu-manager
