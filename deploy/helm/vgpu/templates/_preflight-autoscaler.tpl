{{/*
(context, selected nodes, findings): warns about what Cluster Autoscaler gets wrong on nodes without a device plugin. It is
recognized by its default status ConfigMap. `kubectl vgpu doctor` knows the labels of more providers.
*/}}
{{- define "vgpu.preflight.autoscaler" }}
  {{- $ := first . }}
  {{- if and (not (include "vgpu.has" (list $ "device-plugin"))) (lookup "v1" "ConfigMap" "kube-system" "cluster-autoscaler-status") }}
    {{- $labelled := list }}
    {{- range $node := index . 1 }}
      {{- $labels := .metadata.labels | default dict }}
      {{- range list "cloud.google.com/gke-accelerator" "kubernetes.azure.com/accelerator" "k8s.amazonaws.com/accelerator" "cluster-api/accelerator" }}
        {{- $isExempt := and (hasPrefix "cloud.google.com/" .) (eq (get $labels "cloud.google.com/gke-gpu-dra-driver") "true") }}
        {{- if and (hasKey $labels .) (not $isExempt) }}
          {{- $labelled = append $labelled (printf "node %s has the label %s" $node.metadata.name .) }}
        {{- end }}
      {{- end }}
    {{- end }}
    {{- if $labelled }}
      {{- $text := printf "%s. Without a device plugin, Cluster Autoscaler counts such nodes as unready, and can remove them while they are in use: see docs/operate/autoscaling.md#the-gpu-label" (first $labelled) }}
      {{- include "vgpu.preflight.add" (list (last .) "warnings" $text) }}
    {{- end }}
    {{- if include "vgpu.has" (list $ "extended-resource") }}
      {{- $text := "Cluster Autoscaler reserves no GPU for a pod that gets nvidia.com/gpu through DRA, so it adds nodes for such pods one at a time, and does not consolidate them: see docs/operate/autoscaling.md#plain-pods" }}
      {{- include "vgpu.preflight.add" (list (last .) "warnings" $text) }}
    {{- end }}
  {{- end }}
{{- end }}
