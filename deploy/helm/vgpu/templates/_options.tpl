{{/* Applies the values of single services and components. With kustomize, these are patches in the user's overlay. */}}

{{- define "vgpu.options" }}
  {{- include "vgpu.options.components" . }}
  {{- if get .enabled "device-plugin" }}{{ include "vgpu.options.devicePlugin" . }}{{ end }}
  {{- if .enabled.webhook }}{{ include "vgpu.options.webhook" . }}{{ end }}
  {{- if .Values.oldNamesSettings }}{{ include "vgpu.options.oldNames" . }}{{ end }}
  {{- with .Values.draPlugin.config.map }}
    {{- $data := dict }}
    {{- range $name, $config := . }}{{ $_ := set $data $name (toYaml $config) }}{{ end }}
    {{- include "vgpu.addConfigMap" (list $ (dict "name" "vgpu-dra-plugin") $data) }}
  {{- end }}
  {{- include "vgpu.options.service" (list . "DaemonSet/vgpu-manager" "dra-plugin" .Values.draPlugin) }}
  {{- include "vgpu.options.service" (list . "DaemonSet/vgpu-manager" "nri-plugin|nri-plugin-spare" .Values.nriPlugin) }}
  {{- include "vgpu.options.service" (list . "DaemonSet/vgpu-manager" "registry" .Values.registry) }}
  {{- include "vgpu.options.service" (list . "DaemonSet/vgpu-monitor" "monitor" .Values.monitor) }}
  {{- include "vgpu.options.service" (list . "Deployment/vgpu-webhook" "webhook" .Values.webhook) }}
  {{- include "vgpu.options.service" (list . "DaemonSet/vgpu-device-plugin" "device-plugin" .Values.devicePlugin) }}
  {{- include "vgpu.options.service" (list . "DaemonSet/vgpu-mps" "mps" .Values.mps) }}
{{- end }}

{{- define "vgpu.options.components" }}
  {{- with .Values.librarySet.version }}
    {{- /* In the pod instead of the ConfigMap vgpu-library-set, so that a change restarts the installer. */}}
    {{- $env := list (dict "name" "VGPU_LIBRARY_VERSION" "value" . "valueFrom" nil) }}
    {{- include "vgpu.patchContainers" (list $ "DaemonSet/vgpu-library" "install" (dict "env" $env)) }}
  {{- end }}
  {{- with .Values.simulatedGpus }}
    {{- include "vgpu.setEnv" (list $ "vgpu-simulator" "driver" (dict "GPU_MODEL" .model "GPU_COUNT" .count "MIG_GPU_COUNT" .migCount)) }}
  {{- end }}
  {{- range .objects }}
    {{- if and $.Values.prometheus.labels (hasPrefix "monitoring.coreos.com/" .apiVersion) }}
      {{- include "vgpu.merge" (list .metadata (dict "labels" $.Values.prometheus.labels)) }}
    {{- end }}
  {{- end }}
  {{- with get .objects "NetworkPolicy/vgpu-manager" }}
    {{- $rule := first .spec.ingress }}
    {{- $_ := set (first $rule.from).namespaceSelector.matchLabels "kubernetes.io/metadata.name" $.Values.networkPolicy.monitoringNamespace }}
    {{- range $.Values.networkPolicy.cidrs }}{{ $_ = set $rule "from" (append $rule.from (dict "ipBlock" (dict "cidr" .))) }}{{ end }}
  {{- end }}
  {{- with get .objects "ValidatingAdmissionPolicyBinding/vgpu-manager-nvidia-runtime" }}
    {{- $exempt := first .spec.matchResources.namespaceSelector.matchExpressions }}
    {{- range $.Values.reservedNvidiaRuntime.exemptNamespaces }}{{ $_ := set $exempt "values" (append $exempt.values .) }}{{ end }}
  {{- end }}
{{- end }}

{{/* The manifests grant device-plugin's permissions to the account `default`, but a release can share its namespace. */}}
{{- define "vgpu.options.devicePluginAccount" }}
  {{- $name := "vgpu-device-plugin" }}
  {{- $account := dict "apiVersion" "v1" "kind" "ServiceAccount" "metadata" (dict "name" $name "namespace" .Release.Namespace) }}
  {{- $_ := set .objects (print "ServiceAccount/" $name) $account }}
  {{- $_ = set (first (get .objects "ClusterRoleBinding/vgpu-device-plugin-pools").subjects) "name" $name }}
  {{- include "vgpu.patchPod" (list . "DaemonSet/vgpu-device-plugin" (dict "serviceAccountName" $name)) }}
{{- end }}

{{- define "vgpu.options.devicePlugin" }}
  {{- include "vgpu.options.devicePluginAccount" . }}
  {{- $config := .Values.devicePlugin.config }}
  {{- $gpus := dict "VGPU_DEVICE_PLUGIN_GPUS" .Values.devicePlugin.gpus }}
  {{- $selection := dict "DEFAULT_CONFIG" $config.default "FALLBACK_STRATEGIES" (join "," $config.fallbackStrategies) }}
  {{- include "vgpu.setEnv" (list . "vgpu-manager" "dra-plugin" $gpus) }}
  {{- include "vgpu.setEnv" (list . "vgpu-device-plugin" "device-plugin" $gpus) }}
  {{- include "vgpu.setEnv" (list . "vgpu-device-plugin" "device-plugin" $selection) }}
  {{- with $config.map }}{{ $_ := set (get $.objects "ConfigMap/vgpu-device-plugin") "data" . }}{{ end }}
  {{- with $config.name }}
    {{- $_ := unset $.objects "ConfigMap/vgpu-device-plugin" }}
    {{- $volume := dict "name" "config" "configMap" (dict "name" .) }}
    {{- include "vgpu.patchPod" (list $ "DaemonSet/vgpu-device-plugin" (dict "volumes" (list $volume))) }}
  {{- end }}
{{- end }}

{{- define "vgpu.options.webhook" }}
  {{- $_ := set (get .objects "Deployment/vgpu-webhook").spec "replicas" .Values.webhook.replicas }}
  {{- /* The budget would block every drain of the only replica's node. */}}
  {{- if eq (int .Values.webhook.replicas) 1 }}{{ $_ = unset .objects "PodDisruptionBudget/vgpu-webhook" }}{{ end }}
  {{- with .Values.webhook.nodeSelector }}{{ include "vgpu.patchPod" (list $ "Deployment/vgpu-webhook" (dict "nodeSelector" .)) }}{{ end }}
  {{- /* `helm upgrade --reuse-values` from an earlier chart has no `packing`. */}}
  {{- range $name, $value := dict "VGPU_NODE_POLICY" (.Values.packing).nodePolicy "VGPU_TOPOLOGY_POLICY" (.Values.packing).topologyPolicy }}
    {{- with $value }}
      {{- include "vgpu.patchContainers" (list $ "Deployment/vgpu-webhook" "webhook" (dict "env" (list (dict "name" $name "value" .)))) }}
    {{- end }}
  {{- end }}
{{- end }}

{{/* As components/old-names-settings. The schema allows no quotes or separators in the settings. */}}
{{- define "vgpu.options.oldNames" }}
  {{- $pairs := list }}
  {{- range $key, $value := .Values.oldNamesSettings }}
    {{- /* toString would print a large number with an exponent. */}}
    {{- $pairs = append $pairs (print $key "=" (toJson $value | trimAll `"`)) }}
  {{- end }}
  {{- $settings := join "," $pairs }}
  {{- $env := list (dict "name" "VGPU_OLD_NAMES_SETTINGS" "value" $settings) }}
  {{- include "vgpu.patchContainers" (list . "Deployment/vgpu-webhook" "webhook" (dict "env" $env)) }}
  {{- range (get .objects "MutatingWebhookConfiguration/vgpu-manager").webhooks }}
    {{- range .matchConditions }}
      {{- if eq .name "asks-by-old-names" }}{{ $_ := set . "expression" (regexSplit "''" .expression 2 | join (squote $settings)) }}{{ end }}
    {{- end }}
  {{- end }}
{{- end }}

{{/* (stack, "KIND/NAME", containers, the service's values) */}}
{{- define "vgpu.options.service" }}
  {{- $values := last . | default dict }}
  {{- $patch := dict "env" list }}
  {{- range $values.extraEnv }}
    {{- /* The field that is nil removes the other form from a variable that the manifest sets. */}}
    {{- $_ := set $patch "env" (append $patch.env (dict "name" .name "value" .value "valueFrom" .valueFrom)) }}
  {{- end }}
  {{- with $values.extraArgs }}{{ $_ := set $patch "args" . }}{{ end }}
  {{- with $values.extraVolumeMounts }}{{ $_ := set $patch "volumeMounts" . }}{{ end }}
  {{- with $values.resources }}{{ $_ := set $patch "resources" . }}{{ end }}
  {{- include "vgpu.patchContainers" (append (initial .) $patch) }}
  {{- with $values.extraVolumes }}{{ include "vgpu.patchPod" (list (first $) (index $ 1) (dict "volumes" .)) }}{{ end }}
{{- end }}
