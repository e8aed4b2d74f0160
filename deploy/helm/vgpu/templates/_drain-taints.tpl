{{/*
Keeps the DaemonSets on a node that Karpenter or Cluster Autoscaler drains, because its GPU pods need them until they have terminated.
Deployments and hooks must not get these tolerations, or they would be scheduled to such a node.
*/}}

{{/* (context): list items for a DaemonSet's default tolerations, at an indentation of 8. */}}
{{- define "vgpu.daemonSetTolerations" }}
  {{- range include "vgpu.withDaemonSetTolerations" (list . "[]") | fromJsonArray }}{{ print "- " (toJson .) | nindent 8 }}{{ end }}
{{- end }}

{{/* (context, tolerations as JSON): the same list with those of a drain, and of the startup taint. */}}
{{- define "vgpu.withDaemonSetTolerations" }}
  {{- $tolerations := last . | fromJsonArray }}
  {{- range list "karpenter.sh/disrupted" "ToBeDeletedByClusterAutoscaler" }}
    {{- $tolerations = append $tolerations (dict "key" . "operator" "Exists") }}
  {{- end }}
  {{- include "vgpu.withStartupToleration" (list (first .) (toJson $tolerations)) }}
{{- end }}
