{{- /*
Stops an uninstall while pods need the driver. It runs before the hook that stops preemption. Its permissions are hooks too, because a
failed installation can lack the release's objects. Argo CD runs it as a PreDelete hook, so `helm template` renders it.
*/ -}}
{{- if include "vgpu.uninstall.hasCheck" . }}
{{- $namespace := quote .Release.Namespace }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: vgpu-uninstall-check
  namespace: {{ $namespace }}
  {{- include "vgpu.uninstallCheck.metadata" (list . -2) | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: vgpu-uninstall-check
  {{- include "vgpu.uninstallCheck.metadata" (list . -2) | nindent 2 }}
rules:
  - {apiGroups: [resource.k8s.io], resources: [resourceclaims], verbs: [list]}
  - {apiGroups: [""], resources: [pods], verbs: [list]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: vgpu-uninstall-check
  {{- include "vgpu.uninstallCheck.metadata" (list . -2) | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: vgpu-uninstall-check}
subjects:
  - {kind: ServiceAccount, name: vgpu-uninstall-check, namespace: {{ $namespace }}}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: vgpu-uninstall-check{{ include "vgpu.uninstallCheck.spec" . | include "vgpu.hook.suffix" | default (include "vgpu.uninstall.advice" .) }}
  namespace: {{ $namespace }}
  {{- include "vgpu.uninstallCheck.metadata" (list . -1) | nindent 2 }}
    helm.sh/hook-output-log-policy: hook-failed
spec:
  {{- include "vgpu.uninstallCheck.spec" . | nindent 2 }}
{{- end }}

{{/* (context, weight) */}}
{{- define "vgpu.uninstallCheck.metadata" -}}
labels:
  app.kubernetes.io/name: vgpu-uninstall-check
  {{- include "vgpu.labels" (first .) | nindent 2 }}
annotations:
  helm.sh/hook: pre-delete
  helm.sh/hook-weight: {{ last . | quote }}
  helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}

{{- define "vgpu.uninstallCheck.spec" -}}
{{ include "vgpu.uninstall.completions" . }}
# Well within Helm's timeout of five minutes.
activeDeadlineSeconds: 120
backoffLimit: 2
podFailurePolicy:
  rules:
    - action: FailJob
      onExitCodes: {operator: In, values: [3]}
ttlSecondsAfterFinished: 3600
template:
  metadata:
    labels:
      app.kubernetes.io/name: vgpu-uninstall-check
      {{- include "vgpu.hook.podLabels" . | nindent 6 }}
    {{- with .Values.podAnnotations }}
    annotations:
      {{- toYaml . | nindent 6 }}
    {{- end }}
  spec:
    serviceAccountName: vgpu-uninstall-check
    {{- include "vgpu.uninstall.pod" . | nindent 4 }}
    containers:
      - name: check
        {{- include "vgpu.hook.container" . | nindent 8 }}
        command:
          - python
          - -c
          - |
            {{- .Files.Get "files/check_uninstall.py" | trim | nindent 12 }}
        args:
          - >-
            Stop them or remove their shares, as in docs/operate/uninstall.md, and uninstall again.
            {{- if not (include "vgpu.hook.isOffline" .) }}
            To uninstall anyway, pass --no-hooks. Pods with a claim then stay Terminating when deleted, and MPS clients exit.
            Helm cannot upgrade a release that it has begun to uninstall. So to keep the driver, run:
            helm rollback {{ .Release.Name }} {{ .Release.Revision }} --namespace {{ .Release.Namespace }}
            {{- end }}
          {{- if and (include "vgpu.has" (list . "mps")) (include "vgpu.has" (list . "device-plugin")) }}
          - app.kubernetes.io/name=vgpu-mps
          {{- end }}
{{- end }}
