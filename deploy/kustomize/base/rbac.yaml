# What dra-plugin needs: it reads the ResourceClaims that kubelet asks it to prepare, and writes ResourceSlices, Events and
# the claims' usage. admission.yaml restricts these writes. RBAC cannot tie what is read to one node: the token can read every
# ResourceClaim, Node and ResourceSlice of the cluster.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: vgpu-manager
  namespace: vgpu-manager
# The DaemonSet mounts the token into dra-plugin only: the other two containers do not use the API server.
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: vgpu-manager
rules:
  # A node lists the claims when its device kind changes, to find those that are allocated but not yet prepared, and to find out
  # whether the target of an extension has terminated.
  - apiGroups: [resource.k8s.io]
    resources: [resourceclaims]
    verbs: [get, list]
  # Each claim's GPU usage goes into its `status.devices`. Since Kubernetes 1.36 that also needs the second rule.
  - apiGroups: [resource.k8s.io]
    resources: [resourceclaims/status]
    verbs: [update]
  - apiGroups: [resource.k8s.io]
    resources: [resourceclaims/driver]
    resourceNames: [manager.nvidia.com]
    verbs: ["associated-node:update"]
  - apiGroups: [resource.k8s.io]
    resources: [resourceslices]
    verbs: [list, watch, create, update, delete]
  # For the uid of its own Node object, which owns the ResourceSlices: Kubernetes deletes them with the Node. And for the GPUs that a
  # device plugin offers there too. The watch follows the label that selects the node's configuration.
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get, watch]
  # The pods of its own node and no others, which it reads in that node's name. Only a pod's spec proves that a container has
  # not requested its GPUs, and that kubelet would restart it.
  - apiGroups: [authentication.k8s.io]
    resources: [nodes]
    verbs: ["impersonate:associated-node"]
  - apiGroups: [""]
    resources: [pods]
    verbs: ["impersonate-on:associated-node:get"]
  # The version says which fields of a ResourceSlice the API server knows. Kubernetes allows every account to read it by default.
  - nonResourceURLs: [/version]
    verbs: [get]
  - apiGroups: [""]
    resources: [events]
    verbs: [create, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: vgpu-manager
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: vgpu-manager
subjects:
  - kind: ServiceAccount
    name: vgpu-manager
    namespace: vgpu-manager
