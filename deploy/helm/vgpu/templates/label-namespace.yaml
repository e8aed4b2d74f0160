{{- /*
`--create-namespace` sets no labels, and a chart cannot own its release's namespace. Without this hook, a cluster whose default
Pod Security level is baseline or restricted rejects the DaemonSets' pods.
*/ -}}
{{- if .Values.labelNamespace }}
{{- $namespace := .Release.Namespace }}
{{- $label := "pod-security.kubernetes.io/enforce" }}
{{- $level := lookup "v1" "Namespace" "" $namespace | dig "metadata" "labels" $label "" }}
{{- if and $level (ne $level "privileged") }}
{{- fail (printf "namespace %s enforces the Pod Security level %s, which forbids hostPath and hostPID: use another namespace, or run: kubectl label --overwrite namespace %s %s=privileged" $namespace $level $namespace $label) }}
{{- end }}
{{- if and (not $level) (ne $namespace "default") }}
{{- $hook := dict "helm.sh/hook" "pre-install,pre-upgrade" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $metadata := dict "name" "vgpu-label-namespace" "namespace" $namespace "annotations" $hook }}
apiVersion: v1
kind: ServiceAccount
metadata: {{- toYaml $metadata | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- toYaml $metadata | nindent 2 }}
rules:
  - {apiGroups: [""], resources: [namespaces], resourceNames: [{{ quote $namespace }}], verbs: [get, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- toYaml $metadata | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: vgpu-label-namespace}
subjects:
  - {kind: ServiceAccount, name: vgpu-label-namespace, namespace: {{ quote $namespace }}}
---
{{- $_ := set $hook "helm.sh/hook-weight" "1" }}
apiVersion: batch/v1
kind: Job
metadata: {{- toYaml $metadata | nindent 2 }}
spec:
  backoffLimit: 3
  template:
    metadata:
      labels: {{ merge (dict "app.kubernetes.io/name" "vgpu-label-namespace") (.Values.podLabels | default dict) | toJson }}
      annotations: {{ toJson .Values.podAnnotations }}
    spec:
      {{- $container := dict "name" "label" "command" (list "python" "-c" (.Files.Get "files/label_namespace.py")) }}
      {{- include "vgpu.hookPod" (list . "vgpu-label-namespace" $container) | nindent 6 }}
{{- end }}
{{- end }}
