{{/* Rejects what values.schema.json cannot, or cannot explain. */}}

{{- define "vgpu.validate" }}
  {{- $version := .Capabilities.KubeVersion.Version }}
  {{- if and (not .Values.devicePluginOnly) (semverCompare "<1.34.0-0" $version) }}
    {{- fail (printf "the DRA driver requires Kubernetes 1.34 or newer, not %s: upgrade the cluster, or set devicePluginOnly=true (for helm template, pass --kube-version)" $version) }}
  {{- end }}
  {{- range $label, $_ := pick (.Values.podLabels | default dict) "app.kubernetes.io/name" "app.kubernetes.io/component" }}
    {{- fail (printf "podLabels cannot set %s, which the selectors use: remove it" $label) }}
  {{- end }}
  {{- if and .Values.devicePluginOnly .Values.draPlugin.config.map }}
    {{- fail "draPlugin.config.map requires the DRA driver: remove it, or set devicePluginOnly=false" }}
  {{- end }}
  {{- range $name, $config := .Values.draPlugin.config.map }}
    {{- if and $config.memoryOnlyShares (not (get $.enabled "driver-memory-limits")) }}
      {{- fail (printf "draPlugin.config.map.%s has memoryOnlyShares: set components.driver-memory-limits=true" $name) }}
    {{- end }}
  {{- end }}
  {{- if and .Values.oldNamesSettings (not (get .enabled "old-names")) }}
    {{- fail "oldNamesSettings requires old-names: set components.old-names=true" }}
  {{- end }}
  {{- range list "nodePolicy" "topologyPolicy" }}
    {{- if and (get ($.Values.packing | default dict) .) (not $.enabled.packing) }}
      {{- fail (printf "packing.%s requires packing: set packing.enabled=true" .) }}
    {{- end }}
  {{- end }}
  {{- include "vgpu.validate.components" . }}
  {{- include "vgpu.validate.devicePlugin" . }}
  {{- with .Values.simulatedGpus }}
    {{- $most := has .model (list "h100" "a100") | ternary (int .count) 0 }}
    {{- if gt (int .migCount) $most }}
      {{- fail (printf "simulatedGpus.migCount is %v, but %d of the %s GPUs support MIG: lower it" .migCount $most .model) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- define "vgpu.validate.components" }}
  {{- range .Files.Get "files/components.yaml" | fromYamlArray }}
    {{- $name := .name }}
    {{- if get $.enabled $name }}
      {{- if and .dra $.Values.devicePluginOnly }}
        {{- fail (printf "components.%s requires the DRA driver: disable it, or set devicePluginOnly=false" $name) }}
      {{- end }}
      {{- range .requires }}
        {{- if not (get $.enabled .) }}{{ fail (printf "components.%s requires %s: set components.%s=true" $name . .) }}{{ end }}
      {{- end }}
      {{- range .conflicts }}
        {{- if get $.enabled . }}{{ fail (printf "components.%s conflicts with components.%s: disable one of them" $name .) }}{{ end }}
      {{- end }}
      {{- if and $.Values.driverRoot (has $name (list "gpu-operator" "simulated-gpus" "gds")) }}
        {{- fail (printf "components.%s conflicts with driverRoot: remove one of them" $name) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}

{{- define "vgpu.validate.devicePlugin" }}
  {{- $config := .Values.devicePlugin.config }}
  {{- if and (or $config.map $config.name) (not (get .enabled "device-plugin")) }}
    {{- fail "devicePlugin.config requires the device plugin: set components.device-plugin=true or devicePluginOnly=true" }}
  {{- end }}
  {{- if and $config.map $config.name }}
    {{- fail "devicePlugin.config.map conflicts with devicePlugin.config.name: remove one of them" }}
  {{- end }}
  {{- if and $config.default (not $config.name) (not (hasKey ($config.map | default dict) $config.default)) }}
    {{- fail (printf "devicePlugin.config.default is %q, which is not a key of devicePlugin.config.map" $config.default) }}
  {{- end }}
  {{- range $name, $text := $config.map }}
    {{- $parsed := fromYaml $text }}
    {{- with $parsed.Error }}{{ fail (printf "devicePlugin.config.map.%s is not a valid YAML mapping: %s" $name .) }}{{ end }}
    {{- if and (kindIs "map" $parsed.sharing) $parsed.sharing.mps (not $.enabled.mps) }}
      {{- fail (printf "devicePlugin.config.map.%s uses MPS: set components.mps=true" $name) }}
    {{- end }}
  {{- end }}
{{- end }}
