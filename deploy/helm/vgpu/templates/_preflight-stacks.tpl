{{/* What the installation changes for other GPU stacks. `kubectl vgpu doctor` has the same rules in gpu_stacks.py. */}}

{{/* (context, findings): checks who serves nvidia.com/gpu, if the release starts or stops serving it. */}}
{{- define "vgpu.preflight.extendedResource" }}
  {{- $ := first . }}
  {{- if and (not $.Values.devicePluginOnly) ($.Capabilities.APIVersions.Has "resource.k8s.io/v1") }}
    {{- $served := and (not (include "vgpu.preflight.isFirst" $)) (dig "spec" "extendedResourceName" "" (lookup "resource.k8s.io/v1" "DeviceClass" "" "gpu-manager")) }}
    {{- if and (include "vgpu.has" (list $ "extended-resource")) (not $served) }}
      {{- include "vgpu.preflight.takenResource" . }}
      {{- include "vgpu.preflight.hami" (last .) }}
    {{- else if and $.Values.sharesOnly (not (last .).isOneNode) (or (include "vgpu.preflight.isFirst" $) $served) (not (include "vgpu.has" (list $ "device-plugin"))) }}
      {{- include "vgpu.preflight.plainPods" . }}
    {{- end }}
  {{- end }}
{{- end }}

{{/* JSON: extended resource -> the DeviceClass of another driver that has it. */}}
{{- define "vgpu.preflight.otherClasses" }}
  {{- $classes := dict }}
  {{- range (lookup "resource.k8s.io/v1" "DeviceClass" "" "").items }}
    {{- if and (.spec).extendedResourceName (not (regexMatch "^(gpu-manager$|mig-manager-)" .metadata.name)) }}
      {{- $_ := set $classes .spec.extendedResourceName .metadata.name }}
    {{- end }}
  {{- end }}
  {{- toJson $classes }}
{{- end }}

{{/* (context, findings): this is an error on any platform, because removing our class does not restore the other one. */}}
{{- define "vgpu.preflight.takenResource" }}
  {{- $ours := list "nvidia.com/gpu" }}
  {{- range regexFindAll `\dg\.\d+gb\S*` ((first .).Files.Get "files/mig-profiles.txt") -1 }}
    {{- $ours = append $ours (print "nvidia.com/mig-" (replace "+" "." .)) }}
  {{- end }}
  {{- range $resource, $class := include "vgpu.preflight.otherClasses" . | fromJson }}
    {{- if has $resource $ours }}
      {{- $text := printf "the DeviceClass %s already serves %s, and the scheduler uses only one class for a resource, so new pods would lose the GPUs of one driver: set sharesOnly=true, or set components.extended-resource=false" $class $resource }}
      {{- include "vgpu.preflight.add" (list (last $) "errors" $text) }}
    {{- end }}
  {{- end }}
{{- end }}

{{/* (context, findings): warns if nothing outside a pool for shares serves nvidia.com/gpu. One node has no outside. */}}
{{- define "vgpu.preflight.plainPods" }}
  {{- $pod := (include "vgpu.node" (first .) | fromYaml).spec.template.spec }}
  {{- $isServed := hasKey (include "vgpu.preflight.otherClasses" . | fromJson) "nvidia.com/gpu" }}
  {{- range (lookup "v1" "Node" "" "").items }}
    {{- if and (ne (dig "status" "capacity" "nvidia.com/gpu" "0" . | toString) "0") (include "vgpu.preflight.missingLabels" (list $pod .)) }}
      {{- $isServed = true }}
    {{- end }}
  {{- end }}
  {{- if not $isServed }}
    {{- $text := "the pool serves only shares, and no other node advertises nvidia.com/gpu, so pods that request only that stay Pending: keep nodes with NVIDIA's device plugin, or set sharesOnly=false. See docs/operate/setup.md" }}
    {{- include "vgpu.preflight.add" (list (last .) "warnings" $text) }}
  {{- end }}
{{- end }}

{{/* (nodes, findings): warns of the nodes on which one unit of a device plugin's resource is less than a GPU. */}}
{{- define "vgpu.preflight.fractions" }}
  {{- $byMethod := dict }}
  {{- range $node := first . }}
    {{- with and (include "vgpu.preflight.pluginResource" $node) (include "vgpu.preflight.sharingMethod" $node) }}
      {{- $_ := set $byMethod . (append (get $byMethod . | default list) $node.metadata.name) }}
    {{- end }}
  {{- end }}
  {{- range $method, $names := $byMethod }}
    {{- $text := printf "a device plugin divides the GPUs of %s (%s). If you switch such a node in, nvidia.com/gpu means a whole GPU there, so fewer of its pods run, or none. Before the drain, give each container a share with manager.nvidia.com/memory, and lower a count that means several slices. Or keep that configuration with our device-plugin: see docs/migrate/node-by-node.md#nodes-that-share-gpus-already" (include "vgpu.preflight.names" $names) $method }}
    {{- if (last $).isOneNode }}
      {{- $text = printf "a device plugin divides the GPUs of %s (%s). Once it has stopped, each of its containers needs a share: add manager.nvidia.com/memory to its limits, as in docs/operate/one-node.md" (first $names) $method }}
    {{- end }}
    {{- include "vgpu.preflight.add" (list (last $) "warnings" $text) }}
  {{- end }}
{{- end }}

{{/* (node): how its device plugin divides the GPUs, or nothing if the Node shows no such thing. */}}
{{- define "vgpu.preflight.sharingMethod" }}
  {{- $labels := .metadata.labels | default dict }}
  {{- $methods := list }}
  {{- range $key, $value := $labels }}
    {{- if and (hasSuffix "sharing-strategy" $key) $value (ne $value "none") }}{{ $methods = append $methods $value }}{{ end }}
  {{- end }}
  {{- if hasKey (.metadata.annotations | default dict) "hami.io/node-nvidia-register" }}{{ $methods = append $methods "HAMi" }}{{ end }}
  {{- if or (contains "-MIG-" (get $labels "nvidia.com/gpu.product")) (hasKey $labels "cloud.google.com/gke-gpu-partition-size") }}
    {{- $methods = append $methods "MIG" }}
  {{- end }}
  {{- $gpus := get $labels "nvidia.com/gpu.count" | atoi }}
  {{- if and $gpus (gt (dig "status" "capacity" "nvidia.com/gpu" "0" . | toString | atoi) $gpus) }}{{ $methods = append $methods "replicas" }}{{ end }}
  {{- range $name, $count := dig "status" "capacity" dict . }}
    {{- if and (regexMatch `^(nvidia\.com/(.*\.shared$|vgpu)|volcano\.sh/vgpu-|aliyun\.com/gpu-)` $name) (ne (toString $count) "0") }}
      {{- $methods = append $methods $name }}
    {{- end }}
  {{- end }}
  {{- with $methods }}{{ first . }}{{ end }}
{{- end }}

{{/* (context, nodes, findings): the GPU Operator's validator waits for nvidia.com/gpu on each node. */}}
{{- define "vgpu.preflight.validator" }}
  {{- $hasOperator := include "vgpu.has" (list (first .) "gpu-operator") }}
  {{- range index . 1 }}
    {{- if eq (get (.metadata.labels | default dict) "nvidia.com/gpu.deploy.operator-validator") "true" }}{{ $hasOperator = true }}{{ end }}
  {{- end }}
  {{- if $hasOperator }}
    {{- $text := "while the GPU Operator's device plugin is enabled, its validator fails on the pool's nodes. The ClusterPolicy stays notReady, and a driver upgrade keeps each such node cordoned for ten more minutes. Do not disable the validator, or an upgrade waits for ever: see docs/operate/gpu-operator.md#the-validator" }}
    {{- include "vgpu.preflight.add" (list (last .) "warnings" $text) }}
  {{- end }}
{{- end }}

{{/* (findings): HAMi's webhook sends every pod with nvidia.com/gpu to its own scheduler. */}}
{{- define "vgpu.preflight.hami" }}
  {{- range $configuration := (lookup "admissionregistration.k8s.io/v1" "MutatingWebhookConfiguration" "" "").items }}
    {{- range .webhooks }}
      {{- if eq .name "vgpu.hami.io" }}
        {{- $text := printf "HAMi's webhook %s also handles nvidia.com/gpu: set components.extended-resource=false until HAMi is removed" $configuration.metadata.name }}
        {{- include "vgpu.preflight.add" (list $ "obstacles" $text) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
