{{- /*
Removes the taints of running preemptions while the controller's account still has its permissions: before an uninstall, and before
an upgrade that disables preemption. Under `helm template`, another tool could apply the Job at any time.
*/ -}}
{{- $isEnabled := include "vgpu.has" (list . "preemption") }}
{{- if not (include "vgpu.hook.isOffline" .) }}
{{- if or $isEnabled (and .Release.IsUpgrade (lookup "rbac.authorization.k8s.io/v1" "ClusterRoleBinding" "" "vgpu-controller-preemption")) }}
apiVersion: batch/v1
kind: Job
metadata:
  name: vgpu-release-nodes{{ if $isEnabled }}{{ include "vgpu.uninstall.advice" . }}{{ end }}
  namespace: {{ quote .Release.Namespace }}
  labels:
    app.kubernetes.io/name: vgpu-release-nodes
    {{- include "vgpu.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: {{ empty $isEnabled | ternary "pre-upgrade" "pre-delete" }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  {{- if $isEnabled }}
  {{- include "vgpu.uninstall.completions" . | nindent 2 }}
  # Within Helm's timeout of five minutes.
  activeDeadlineSeconds: 240
  {{- end }}
  backoffLimit: 3
  ttlSecondsAfterFinished: 3600
  template:
    metadata:
      labels:
        app.kubernetes.io/name: vgpu-release-nodes
        {{- include "vgpu.hook.podLabels" . | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: vgpu-controller
      {{- include "vgpu.uninstall.pod" . | nindent 6 }}
      containers:
        - name: release
          {{- $container := include "vgpu.hook.container" . | fromYaml }}
          {{- include "vgpu.image" (list . "vgpu-webhook") | set $container "image" | toYaml | nindent 10 }}
          command: [python, -m, vgpu_controller.release, {{ print "--controller-namespace=" .Release.Namespace | quote }}]
{{- end }}
{{- end }}
