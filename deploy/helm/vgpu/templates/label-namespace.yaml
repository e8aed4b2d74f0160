{{- /*
`--create-namespace` sets no labels, and a chart cannot own its release's namespace. Without this hook, a cluster whose default
Pod Security level is baseline or restricted rejects the DaemonSets' pods. `helm template` cannot look up the level, so the Job
checks it too.

OpenShift derives the labels from the SCCs of the namespace's service accounts. So the level is `restricted` until ours exist.
*/ -}}
{{- if and .Values.labelNamespace (not .Values.components.openshift) }}
{{- $namespace := .Release.Namespace }}
{{- $label := "pod-security.kubernetes.io/enforce" }}
{{- $level := lookup "v1" "Namespace" "" $namespace | dig "metadata" "labels" $label "" }}
{{- if and $level (ne $level "privileged") }}
{{- fail (printf "namespace %s enforces the Pod Security level %s, which forbids hostPath and hostPID: use another namespace, or run: kubectl label --overwrite namespace %s %s=privileged" $namespace $level $namespace $label) }}
{{- end }}
{{- if or (include "vgpu.hook.isOffline" .) (and (not $level) (ne $namespace "default")) }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: vgpu-label-namespace
  namespace: {{ quote $namespace }}
  labels:
    {{- include "vgpu.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: vgpu-label-namespace
  namespace: {{ quote $namespace }}
  labels:
    {{- include "vgpu.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
rules:
  - apiGroups: [""]
    resources: [namespaces]
    resourceNames: [{{ quote $namespace }}]
    verbs: [get{{ if ne $namespace "default" }}, patch{{ end }}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: vgpu-label-namespace
  namespace: {{ quote $namespace }}
  labels:
    {{- include "vgpu.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: vgpu-label-namespace}
subjects:
  - {kind: ServiceAccount, name: vgpu-label-namespace, namespace: {{ quote $namespace }}}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: vgpu-label-namespace{{ include "vgpu.labelNamespace.spec" . | include "vgpu.hook.suffix" }}
  namespace: {{ quote $namespace }}
  labels:
    {{- include "vgpu.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: "1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  {{- include "vgpu.labelNamespace.spec" . | nindent 2 }}
{{- end }}
{{- end }}

{{- define "vgpu.labelNamespace.spec" -}}
backoffLimit: 3
# A retry cannot change the namespace's level.
podFailurePolicy:
  rules:
    - action: FailJob
      onExitCodes: {operator: In, values: [3]}
# `kubectl apply` ignores the delete policy.
ttlSecondsAfterFinished: 86400
template:
  metadata:
    labels:
      app.kubernetes.io/name: vgpu-label-namespace
      {{- include "vgpu.hook.podLabels" . | nindent 6 }}
    {{- with .Values.podAnnotations }}
    annotations:
      {{- toYaml . | nindent 6 }}
    {{- end }}
  spec:
    serviceAccountName: vgpu-label-namespace
    {{- include "vgpu.hook.pod" . | nindent 4 }}
    containers:
      - name: label
        {{- include "vgpu.hook.container" . | nindent 8 }}
        command:
          - python
          - -c
          - |
            {{- .Files.Get "files/label_namespace.py" | trim | nindent 12 }}
{{- end }}
