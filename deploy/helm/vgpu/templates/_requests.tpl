{{/* What a pod takes of a node. vgpu_kube.scheduling.resources has the same rules. Source: k8s.io/component-helpers, resource. */}}

{{/* (pod): JSON: `cpu`, `memory` and `pods`, each in thousandths. */}}
{{- define "vgpu.requests" }}
  {{- dict "cpu" (include "vgpu.request" (list . "cpu") | int64) "memory" (include "vgpu.request" (list . "memory") | int64) "pods" 1000 | toJson }}
{{- end }}

{{/* (stored pod): a text that only pods with the same requests share. It is much cheaper to compute than they are. */}}
{{- define "vgpu.requests.key" }}
  {{- range .spec.containers }}{{ .resources.requests }}{{ end }};
  {{- range .spec.initContainers }}{{ .restartPolicy }}{{ .resources.requests }}{{ end }};
  {{- range .status.containerStatuses }}{{ (.resources).requests }}{{ end }};{{ .spec.resources }};{{ .spec.overhead }}
{{- end }}

{{/* (pod, resource): init containers run one at a time, but sidecars keep running. During a resize, the larger amount counts. */}}
{{- define "vgpu.request" }}
  {{- $pod := first . }}
  {{- $resource := last . }}
  {{- $sidecars := 0 }}
  {{- $initial := 0 }}
  {{- range $pod.spec.initContainers }}
    {{- $phase := include "vgpu.request.sum" (list (list .) $resource) | add $sidecars }}
    {{- $initial = max $initial $phase }}
    {{- if eq (.restartPolicy | default "") "Always" }}{{ $sidecars = $phase }}{{ end }}
  {{- end }}
  {{- $desired := include "vgpu.request.sum" (list $pod.spec.containers $resource) }}
  {{- $actual := include "vgpu.request.sum" (list ($pod.status).containerStatuses $resource) }}
  {{- $ofPod := include "vgpu.quantity" (dig "resources" "requests" $resource 0 $pod.spec) }}
  {{- max $initial $ofPod (add $sidecars (max $desired $actual)) | add (include "vgpu.quantity" (dig "overhead" $resource 0 $pod.spec)) }}
{{- end }}

{{/* (containers, resource): a limit stands for a missing request. */}}
{{- define "vgpu.request.sum" }}
  {{- $sum := 0 }}
  {{- range first . }}
    {{- $limit := dig "resources" "limits" (last $) 0 . }}
    {{- $sum = dig "resources" "requests" (last $) $limit . | include "vgpu.quantity" | add $sum }}
  {{- end }}
  {{- $sum }}
{{- end }}

{{/* (quantity, such as 1.5Gi or 2): its value in thousandths. */}}
{{- define "vgpu.quantity" }}
  {{- $factors := dict "m" 1 "" 1e3 "k" 1e6 "M" 1e9 "G" 1e12 "T" 1e15 "P" 1e18 "Ki" 1024e3 "Mi" 1048576e3 "Gi" 1073741824e3 "Ti" 1099511627776e3 "Pi" 1125899906842624e3 }}
  {{- $number := toString . | trimAll "mkKMGTPi" }}
  {{- toString . | trimPrefix $number | get $factors | mulf $number | ceil | int64 }}
{{- end }}
