{{/* What the hooks share. */}}

{{/* (context, service account, fields of the container): a pod spec that meets the restricted Pod Security Standard. */}}
{{- define "vgpu.hookPod" -}}
{{- $values := (first .).Values -}}
serviceAccountName: {{ index . 1 }}
restartPolicy: Never
enableServiceLinks: false
{{- with $values.imagePullSecrets }}
imagePullSecrets: {{ toJson . }}
{{- end }}
nodeSelector: {kubernetes.io/os: linux}
tolerations:
{{- if kindIs "slice" $values.tolerations }} {{ toJson $values.tolerations }}
{{- else }}
  - {key: nvidia.com/gpu, operator: Exists, effect: NoSchedule}
  - {key: CriticalAddonsOnly, operator: Exists}
{{- end }}
securityContext:
  runAsNonRoot: true
  runAsUser: 65534
  runAsGroup: 65534
  seccompProfile: {type: RuntimeDefault}
containers:
  - image: {{ include "vgpu.image" (list (first .) "vgpu-kubectl") | quote }}
    imagePullPolicy: {{ $values.image.pullPolicy }}
    {{- last . | toYaml | nindent 4 }}
    resources:
      requests: {cpu: 10m, memory: 64Mi}
      limits: {memory: 512Mi}
    terminationMessagePolicy: FallbackToLogsOnError
    securityContext:
      readOnlyRootFilesystem: true
      allowPrivilegeEscalation: false
      capabilities: {drop: [ALL]}
{{- end }}
