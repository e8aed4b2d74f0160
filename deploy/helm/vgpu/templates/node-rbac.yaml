{{- /* dra-plugin's permissions. The admission policies in admission-policies.yaml limit its writes to its own node. */}}
{{- if not .Values.devicePluginOnly }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: vgpu-manager
  namespace: {{ quote .Release.Namespace }}
  labels:
    app.kubernetes.io/name: vgpu-manager
    app.kubernetes.io/part-of: vgpu-manager
    {{- include "vgpu.labels" . | nindent 4 }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: vgpu-manager
  labels:
    app.kubernetes.io/name: vgpu-manager
    app.kubernetes.io/part-of: vgpu-manager
    {{- include "vgpu.labels" . | nindent 4 }}
rules:
  - {apiGroups: [resource.k8s.io], resources: [resourceclaims], verbs: [get, list]}
  - {apiGroups: [resource.k8s.io], resources: [resourceclaims/status], verbs: [update]}
  - {apiGroups: [resource.k8s.io], resources: [resourceclaims/driver], resourceNames: [manager.nvidia.com], verbs: ["associated-node:update"]}
  - {apiGroups: [resource.k8s.io], resources: [resourceslices], verbs: [list, watch, create, update, delete]}
  - {apiGroups: [""], resources: [nodes], verbs: [get, watch]}
  - {apiGroups: [authentication.k8s.io], resources: [nodes], verbs: ["impersonate:associated-node"]}
  - {apiGroups: [""], resources: [pods], verbs: ["impersonate-on:associated-node:get"]}
  - {nonResourceURLs: [/version], verbs: [get]}
  - {apiGroups: [""], resources: [events], verbs: [create, patch]}
  {{- if include "vgpu.has" (list . "eager-claims") }}
  - {apiGroups: [""], resources: [pods], verbs: [get]}
  {{- end }}
  {{- if include "vgpu.has" (list . "startup-taint") }}
  - {apiGroups: [""], resources: [nodes], verbs: [patch]}
  {{- end }}
  {{- if include "vgpu.has" (list . "gpu-operator") }}
  - {apiGroups: [""], resources: [pods], verbs: [list]}
  - {apiGroups: [""], resources: [pods/eviction], verbs: [create]}
  {{- end }}
  {{- if .Values.components.openshift }}
  - {{ include "vgpu.openshift.rule" "vgpu-manager" }}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: vgpu-manager
  labels:
    app.kubernetes.io/name: vgpu-manager
    app.kubernetes.io/part-of: vgpu-manager
    {{- include "vgpu.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: vgpu-manager}
subjects:
  - {kind: ServiceAccount, name: vgpu-manager, namespace: {{ quote .Release.Namespace }}}
{{- end }}
