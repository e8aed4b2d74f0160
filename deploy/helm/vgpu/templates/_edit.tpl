{{/* Edits objects in place. */}}

{{/* (object, patch): Kubernetes' strategic merge patch, for the lists of a pod. */}}
{{- define "vgpu.merge" }}
  {{- $object := first . }}
  {{- $mergeKeys := dict "containers" "name" "initContainers" "name" "env" "name" "volumes" "name" "volumeMounts" "mountPath" }}
  {{- range $field, $value := last . }}
    {{- if kindIs "invalid" $value }}
      {{- $_ := unset $object $field }}
    {{- else if kindIs "map" $value }}
      {{- $merged := get $object $field | default dict }}
      {{- include "vgpu.merge" (list $merged $value) }}
      {{- $_ := set $object $field $merged }}
    {{- else if and (kindIs "slice" $value) (hasKey $mergeKeys $field) }}
      {{- $key := get $mergeKeys $field }}
      {{- $items := get $object $field | default list }}
      {{- range $patch := $value }}
        {{- $item := dict }}
        {{- range $items }}{{ if eq (get . $key) (get $patch $key) }}{{ $item = . }}{{ end }}{{ end }}
        {{- if hasKey $patch "$patch" }}
          {{- $items = without $items $item }}
        {{- else }}
          {{- if not $item }}{{ $items = append $items $item }}{{ end }}
          {{- include "vgpu.merge" (list $item $patch) }}
        {{- end }}
      {{- end }}
      {{- $_ := set $object $field $items }}
    {{- else }}
      {{- $_ := set $object $field $value }}
    {{- end }}
  {{- end }}
{{- end }}

{{/* (stack, "KIND/NAME", patch): patches the pod spec of a workload, if it is installed. */}}
{{- define "vgpu.patchPod" }}
  {{- with get (first .).objects (index . 1) }}{{ include "vgpu.merge" (list .spec.template.spec (last $)) }}{{ end }}
{{- end }}

{{/* (stack, "KIND/NAME", regular expression, patch): patches the containers and init containers with a matching name. */}}
{{- define "vgpu.patchContainers" }}
  {{- with get (first .).objects (index . 1) }}
    {{- range concat .spec.template.spec.containers (.spec.template.spec.initContainers | default list) }}
      {{- if regexMatch (printf "^(%s)$" (index $ 2)) .name }}{{ include "vgpu.merge" (list . (last $)) }}{{ end }}
    {{- end }}
  {{- end }}
{{- end }}

{{/* (stack, name of a DaemonSet, container, variable -> value): skips empty strings. */}}
{{- define "vgpu.setEnv" }}
  {{- range $name, $value := last . }}
    {{- if not (has $value (list "" nil)) }}
      {{- $patch := dict "env" (list (dict "name" $name "value" (toString $value))) }}
      {{- include "vgpu.patchContainers" (list (first $) (print "DaemonSet/" (index $ 1)) (index $ 2) $patch) }}
    {{- end }}
  {{- end }}
{{- end }}

{{/* (stack, metadata, data) */}}
{{- define "vgpu.addConfigMap" }}
  {{- $stack := first . }}
  {{- $metadata := set (index . 1) "namespace" $stack.Release.Namespace }}
  {{- $object := dict "apiVersion" "v1" "kind" "ConfigMap" "metadata" $metadata "data" (last .) }}
  {{- $_ := set $stack.objects (print "ConfigMap/" $metadata.name) $object }}
{{- end }}
