{{/* Applies the settings that concern all pods, as an overlay's `namespace` and components/site do. */}}

{{- define "vgpu.site" }}
  {{- include "vgpu.site.directories" . }}
  {{- range .objects }}
    {{- include "vgpu.site.namespace" (list . $.Release.Namespace) }}
    {{- if has .kind (list "DaemonSet" "Deployment") }}
      {{- include "vgpu.site.images" (list $ .spec.template.spec) }}
      {{- include "vgpu.site.pod" (list $ .spec.template) }}
    {{- end }}
    {{- if eq .kind "DaemonSet" }}{{ include "vgpu.site.nodes" (list $ .spec.template.spec) }}{{ end }}
  {{- end }}
  {{- if kindIs "string" .Values.runtimeClassName }}{{ include "vgpu.site.runtimeClass" . }}{{ end }}
{{- end }}

{{/* Replaces text in the objects' JSON. The schema allows no character in a directory that JSON or CEL would need escaped. */}}
{{- define "vgpu.site.directories" }}
  {{- $paths := merge (pick .Values "driverRoot" "kubeletDir" "managerDir") (dig "ConfigMap/vgpu-node-paths" "data" dict .objects) }}
  {{- range $id, $object := .objects }}
    {{- if or (eq .kind "DaemonSet") (eq $id "ValidatingAdmissionPolicy/vgpu-manager-volumes") }}
      {{- $json := toJson $object }}
      {{- /* kubelet uses /var/lib/kubelet/device-plugins whatever its root directory is. */}}
      {{- if and $paths.kubeletDir (ne $id "DaemonSet/vgpu-device-plugin") }}
        {{- $json = replace "/var/lib/kubelet" $paths.kubeletDir $json }}
      {{- end }}
      {{- with $paths.managerDir }}
        {{- $json = replace `"path":"/etc/vgpu-manager` (print `"path":"` .) $json | replace "'/etc/vgpu-manager'" (squote .) }}
      {{- end }}
      {{- with $paths.driverRoot }}{{ $json = replace `"driverRoot"` (quote .) $json }}{{ end }}
      {{- $_ := set $.objects $id (fromJson $json) }}
    {{- end }}
  {{- end }}
  {{- $env := dict "VGPU_HOST_DRIVER_ROOT" $paths.driverRoot "VGPU_HOST_MANAGER_DIR" $paths.managerDir }}
  {{- include "vgpu.setEnv" (list . "vgpu-manager" "dra-plugin" $env) }}
{{- end }}

{{/* (object, namespace) */}}
{{- define "vgpu.site.namespace" }}
  {{- $object := first . }}
  {{- $references := append ($object.subjects | default list) $object.metadata }}
  {{- $selectors := list (dig "spec" "matchResources" "namespaceSelector" dict $object) }}
  {{- range $object.webhooks }}
    {{- $references = append $references .clientConfig.service }}
    {{- $selectors = append $selectors .namespaceSelector }}
  {{- end }}
  {{- range $references }}{{ if .namespace }}{{ $_ := set . "namespace" (last $) }}{{ end }}{{ end }}
  {{- range $selectors }}
    {{- range .matchExpressions }}
      {{- if has "vgpu-manager" .values }}{{ $_ := set . "values" (append (without .values "vgpu-manager") (last $)) }}{{ end }}
    {{- end }}
  {{- end }}
{{- end }}

{{/* (context, name): the full name of one of our images. */}}
{{- define "vgpu.image" }}
  {{- $image := (first .).Values.image }}
  {{- list $image.registry (last .) | compact | join "/" }}:{{ $image.tag | default (first .).Chart.AppVersion }}
{{- end }}

{{/* (stack, pod spec) */}}
{{- define "vgpu.site.images" }}
  {{- $stack := first . }}
  {{- $pod := last . }}
  {{- range concat $pod.containers ($pod.initContainers | default list) }}
    {{- $name := splitList ":" .image | first }}
    {{- $_ := set . "image" (eq $name "vgpu-library-set" | ternary $stack.Values.librarySet.image (include "vgpu.image" (list $stack $name))) }}
    {{- $_ = set . "imagePullPolicy" $stack.Values.image.pullPolicy }}
  {{- end }}
  {{- with $stack.Values.imagePullSecrets }}{{ $_ := set $pod "imagePullSecrets" . }}{{ end }}
{{- end }}

{{/* (stack, pod template) */}}
{{- define "vgpu.site.pod" }}
  {{- $values := (first .).Values }}
  {{- $pod := last . }}
  {{- if and (kindIs "slice" $values.tolerations) (not (has (dict "operator" "Exists") $pod.spec.tolerations)) }}
    {{- $_ := set $pod.spec "tolerations" $values.tolerations }}
  {{- end }}
  {{- with $values.priorityClassName }}{{ $_ := set $pod.spec "priorityClassName" . }}{{ end }}
  {{- with $values.podLabels }}{{ include "vgpu.merge" (list $pod.metadata (dict "labels" .)) }}{{ end }}
  {{- with $values.podAnnotations }}{{ include "vgpu.merge" (list $pod.metadata (dict "annotations" .)) }}{{ end }}
{{- end }}

{{/* (stack, pod spec). Keeps the label by which the GPU Operator stops the pod. */}}
{{- define "vgpu.site.nodes" }}
  {{- $values := (first .).Values }}
  {{- $pod := last . }}
  {{- with $values.nodeSelector }}{{ $_ := set $pod "nodeSelector" (merge (omit $pod.nodeSelector "manager.nvidia.com/vgpu") .) }}{{ end }}
  {{- with $values.affinity }}{{ $_ := set $pod "affinity" . }}{{ end }}
{{- end }}

{{- define "vgpu.site.runtimeClass" }}
  {{- $class := .Values.runtimeClassName }}
  {{- range list "manager" "monitor" "device-plugin" "mps" }}
    {{- include "vgpu.patchPod" (list $ (print "DaemonSet/vgpu-" .) (dict "runtimeClassName" ($class | default nil))) }}
  {{- end }}
  {{- with and $class (get .objects "ValidatingAdmissionPolicy/vgpu-manager-nvidia-runtime") }}
    {{- $expression := printf "object.spec.?runtimeClassName.orValue('') != '%s'" $class }}
    {{- $message := "this runtime class gives a pod all GPUs of its node; remove runtimeClassName, and request a GPU with a ResourceClaim" }}
    {{- $_ := set .spec "validations" (append .spec.validations (dict "expression" $expression "message" $message)) }}
  {{- end }}
{{- end }}
