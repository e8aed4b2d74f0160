{{/* What the hooks share. */}}

{{/* Not empty under `helm template`, where `lookup` finds nothing and another tool applies the output. */}}
{{- define "vgpu.hook.isOffline" }}
{{- if not (lookup "v1" "Namespace" "" "kube-system") }}true{{ end }}
{{- end }}

{{/*
(spec): the suffix for the name of a Job or Pod, whose spec is immutable. Helm deletes a hook before it creates the next one, but
`kubectl apply` does not, so each spec needs its own name.
*/}}
{{- define "vgpu.hook.suffix" }}
{{- if include "vgpu.hook.isOffline" . }}-{{ sha256sum . | trunc 8 }}{{ end }}
{{- end }}

{{/* The labels of every object, with podLabels taking precedence. */}}
{{- define "vgpu.hook.podLabels" }}
{{- include "vgpu.labels" . | fromYaml | merge dict (.Values.podLabels | default dict) | toYaml }}
{{- end }}

{{/* Fields of a hook's pod. With those of its container, they meet the restricted Pod Security Standard. */}}
{{- define "vgpu.hook.pod" -}}
restartPolicy: Never
enableServiceLinks: false
{{- with include "vgpu.imagePullSecrets" . }}
{{ . }}
{{- end }}
nodeSelector:
  kubernetes.io/os: linux
tolerations:
  {{- /* A hook can run wherever the webhook or the node pods can. */}}
  {{- $own := list }}
  {{- range list .Values.webhook .Values.draPlugin .Values.devicePlugin }}{{ $own = concat $own (.tolerations | default list) }}{{ end }}
  {{- $own = include "vgpu.holdToleration" . | fromYaml | append $own }}
  {{- $own = include "vgpu.withStartupToleration" (list . (toJson $own)) | fromJsonArray }}
  {{- if kindIs "slice" .Values.tolerations }}
  {{- concat .Values.tolerations $own | uniq | toYaml | nindent 2 }}
  {{- else }}
  - {key: nvidia.com/gpu, operator: Exists, effect: NoSchedule}
  - {key: CriticalAddonsOnly, operator: Exists}
  {{- range uniq $own }}
  - {{ toJson . }}
  {{- end }}
  {{- end }}
securityContext:
  {{- /* The image has a numeric user. OpenShift replaces it, and would reject a runAsUser. */}}
  runAsNonRoot: true
  seccompProfile: {type: RuntimeDefault}
{{- end }}

{{- define "vgpu.hook.container" -}}
image: {{ include "vgpu.image" (list . "vgpu-kubectl") | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
resources:
  {{- /* A hook has no priority, and must also start on a node whose CPU is all requested. */}}
  requests: {cpu: "0", memory: "0"}
  limits: {memory: 512Mi}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  readOnlyRootFilesystem: true
  allowPrivilegeEscalation: false
  capabilities: {drop: [ALL]}
{{- end }}
