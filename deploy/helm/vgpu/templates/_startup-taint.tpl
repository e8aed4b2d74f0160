{{/* What the component startup-taint adds to the pods of a GPU node. Without it, these add nothing. */}}

{{/* (context, tolerations as JSON): the same list with ours. */}}
{{- define "vgpu.withStartupToleration" }}
  {{- if include "vgpu.has" (list (first .) "startup-taint") }}
    {{- $ours := dict "key" "startup-taint.cluster-autoscaler.kubernetes.io/vgpu-manager" "operator" "Exists" }}
    {{- append (last . | fromJsonArray) $ours | toJson }}
  {{- else }}
    {{- last . }}
  {{- end }}
{{- end }}

{{/* (context): a label of the DaemonSet. */}}
{{- define "vgpu.startupLabel" }}
  {{- if include "vgpu.has" (list . "startup-taint") }}{{ nindent 4 "manager.nvidia.com/startup-taint: tolerated" }}{{ end }}
{{- end }}
