{{- /*
The chart has no copy of the manifests. It loads them from ../kustomize, a link to deploy/kustomize, and applies the values.
The steps share $stack: the usual context, `enabled` (component -> bool) and `objects` ("KIND/NAME" -> object).
*/ -}}
{{- $stack := dict "Values" .Values "Files" .Files "Chart" .Chart "Release" .Release "Capabilities" .Capabilities }}
{{- $_ := set $stack "enabled" (include "vgpu.enabled" . | fromYaml) }}
{{- $_ = set $stack "objects" dict }}
{{- $_ = set $stack "loaded" dict }}
{{- include "vgpu.validate" $stack }}
{{- include "vgpu.load" $stack }}
{{- include "vgpu.site" $stack }}
{{- include "vgpu.options" $stack }}
{{- range $stack.objects }}
{{- if not (or (eq .kind "Namespace") (dig "annotations" "config.kubernetes.io/local-config" "" .metadata)) }}
---
{{ toYaml . }}
{{- end }}
{{- end }}
