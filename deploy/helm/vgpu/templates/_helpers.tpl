{{/* YAML: component -> whether it is enabled. files/components.yaml lists them. */}}
{{- define "vgpu.enabled" }}
  {{- if not .vgpuEnabled }}{{ include "vgpu.resolveComponents" . }}{{ end }}
  {{- toYaml .vgpuEnabled }}
{{- end }}

{{/* (context, component): not empty if it is enabled. */}}
{{- define "vgpu.has" }}
  {{- $ := first . }}
  {{- if not $.vgpuEnabled }}{{ include "vgpu.resolveComponents" $ }}{{ end }}
  {{- if get $.vgpuEnabled (last .) }}true{{ end }}
{{- end }}

{{/* Stores the result for those two in the context. Computing it at each call would double the time of a render. */}}
{{- define "vgpu.resolveComponents" }}
  {{- $enabled := dict }}
  {{- range .Files.Get "files/components.yaml" | fromYamlArray }}
    {{- $value := get $.Values.components .name }}
    {{- $_ := set $enabled .name (kindIs "bool" $value | ternary $value (and (hasKey . "default") (not $.Values.devicePluginOnly))) }}
  {{- end }}
  {{- range list "monitor" "webhook" "devicePlugin" "mps" }}
    {{- $value := (get $.Values . | default dict).enabled }}
    {{- if kindIs "bool" $value }}{{ $_ := set $enabled (kebabcase .) $value }}{{ end }}
  {{- end }}
  {{- if .Values.devicePluginOnly }}{{ $_ := set $enabled "device-plugin" true }}{{ end }}
  {{- if (.Values.packing).enabled }}{{ $_ := set $enabled "packing" true }}{{ end }}
  {{- if and $enabled.webhook (not (or (kindIs "bool" .Values.components.packing) (kindIs "bool" (.Values.packing).enabled))) }}
    {{- $_ := set $enabled "packing" true }}
  {{- end }}
  {{- /* Where device-plugin advertises nvidia.com/gpu, Karpenter must wait for that. */}}
  {{- $needsKarpenter := and (not .Values.devicePluginOnly) (or .Values.sharesOnly (not (get $enabled "device-plugin"))) }}
  {{- $hasMutatingPolicies := semverCompare ">=1.36.0-0" .Capabilities.KubeVersion.Version }}
  {{- if and $needsKarpenter $hasMutatingPolicies (not (kindIs "bool" .Values.components.karpenter)) }}
    {{- $_ := set $enabled "karpenter" true }}
  {{- end }}
  {{- /* Upstream's library needs NVIDIA's driver. */}}
  {{- $canBeExternal := not (or .Values.devicePluginOnly (get $enabled "simulated-gpus") (eq (toString (get .Values.components "library-set")) "false")) }}
  {{- $_ := set $enabled "library-set" (and $canBeExternal (not (empty .Values.librarySet.image))) }}
  {{- if .Values.platform }}{{ include "vgpu.platform.enable" (list . $enabled) }}{{ end }}
  {{- if get $enabled "without-nri" }}{{ $_ := set $enabled "eager-claims" true }}{{ end }}
  {{- if or (get $enabled "gke-cos") $enabled.bottlerocket }}{{ $_ := set $enabled "without-nvidia-runtime" true }}{{ end }}
  {{- $_ := set . "vgpuEnabled" $enabled }}
{{- end }}

{{/* The labels of every object and pod. No selector uses them. */}}
{{- define "vgpu.labels" }}
  {{- $labels := dict "app.kubernetes.io/instance" .Release.Name "app.kubernetes.io/managed-by" .Release.Service }}
  {{- $_ := set $labels "app.kubernetes.io/version" (.Values.image.tag | default .Chart.AppVersion | include "vgpu.labelValue") }}
  {{- $_ = set $labels "helm.sh/chart" (print .Chart.Name "-" .Chart.Version | include "vgpu.labelValue") }}
  {{- if not .Chart.IsRoot }}{{ $_ = set $labels "manager.nvidia.com/subchart" (include "vgpu.labelValue" .Chart.Name) }}{{ end }}
  {{- merge dict (.Values.commonLabels | default dict) $labels | toYaml }}
{{- end }}

{{- define "vgpu.prometheusLabels" }}
  {{- merge dict (.Values.prometheus.labels | default dict) (include "vgpu.labels" . | fromYaml) | toYaml }}
{{- end }}

{{- define "vgpu.labelValue" }}{{ replace "+" "_" . | trunc 63 | trimAll "-_." }}{{ end }}

{{/* global.imageRegistry, unless the user has set image.registry. A published chart has a default for that. */}}
{{- define "vgpu.globalRegistry" }}
  {{- if has (.Values.image.registry | default "") (list "" (index .Chart.Annotations "manager.nvidia.com/image-registry")) }}
    {{- (.Values.global).imageRegistry | default "" | trimSuffix "/" }}
  {{- end }}
{{- end }}

{{/* (context, name): the full name of one of our images. */}}
{{- define "vgpu.image" }}
  {{- $ := first . }}
  {{- $name := last . }}
  {{- $digests := $.Values.image.digest | default dict }}
  {{- if kindIs "string" $digests }}
    {{- $digests = dict ($.Values.devicePluginOnly | default false | ternary "vgpu-device-plugin" "vgpu-dra-plugin") $digests }}
  {{- end }}
  {{- with include "vgpu.globalRegistry" $ | default $.Values.image.registry }}{{ . }}/{{ end }}
  {{- $name }}:{{ $.Values.image.tag | default $.Chart.AppVersion }}
  {{- with get $digests $name }}@{{ . }}{{ end }}
{{- end }}

{{/* A pod's field imagePullSecrets, or nothing. */}}
{{- define "vgpu.imagePullSecrets" }}
  {{- $secrets := .Values.imagePullSecrets | default list }}
  {{- range (.Values.global).imagePullSecrets }}{{ $secrets = append $secrets (kindIs "string" . | ternary (dict "name" .) .) }}{{ end }}
  {{- with uniq $secrets }}imagePullSecrets: {{ toJson . }}{{ end }}
{{- end }}

{{/* (context, a workload's own nodeSelector): the content of a DaemonSet's nodeSelector. */}}
{{- define "vgpu.nodeSelector" }}
  {{- last . | default (first .).Values.nodeSelector | default (dict "manager.nvidia.com/vgpu" "true") | toYaml }}
{{- end }}

{{/* The same for a pod that opens GPUs. The GPU Operator stops it by that label before it unloads the driver. */}}
{{- define "vgpu.gpuNodeSelector" }}
  {{- $selector := include "vgpu.nodeSelector" . | fromYaml }}
  {{- if include "vgpu.has" (list (first .) "gpu-operator") }}{{ $_ := set $selector "nvidia.com/gpu.deploy.client" "true" }}{{ end }}
  {{- toYaml $selector }}
{{- end }}

{{/*
(values with tolerations, ...): the first list that is set, even an empty one, and the toleration of a hold, as JSON. Nothing if none
is set.
*/}}
{{- define "vgpu.tolerations" }}
  {{- $found := "" }}
  {{- $hold := include "vgpu.holdToleration" . | fromYaml }}
  {{- range reverse . }}{{ if kindIs "slice" .tolerations }}{{ $found = append .tolerations $hold | toJson }}{{ end }}{{ end }}
  {{- $found }}
{{- end }}

{{/* Every pod has it. Otherwise an update during a preemption would remove the pod from the held node, without a successor. */}}
{{- define "vgpu.holdToleration" -}}
{key: status-taint.cluster-autoscaler.kubernetes.io/vgpu-preemption, operator: Exists}
{{- end }}

{{/*
(component, affinity): the fields that keep a Deployment's replicas on different nodes. The user's affinity replaces ours.
deploy/kustomize/components/webhook/deployment.yaml explains them.
*/}}
{{- define "vgpu.replicaPlacement" -}}
{{- $selector := dict "matchLabels" (dict "app.kubernetes.io/name" "vgpu-manager" "app.kubernetes.io/component" (first .)) -}}
affinity:
  {{- with last . }}
  {{- toYaml . | nindent 2 }}
  {{- else }}
  nodeAffinity:
    preferredDuringSchedulingIgnoredDuringExecution:
      - weight: 100
        preference:
          matchExpressions:
            - {key: manager.nvidia.com/vgpu, operator: DoesNotExist}
  podAntiAffinity:
    preferredDuringSchedulingIgnoredDuringExecution:
      - weight: 100
        podAffinityTerm:
          topologyKey: kubernetes.io/hostname
          labelSelector: {{ toJson $selector }}
          matchLabelKeys: [pod-template-hash]
  {{- end }}
topologySpreadConstraints:
  - maxSkew: 1
    topologyKey: kubernetes.io/hostname
    whenUnsatisfiable: ScheduleAnyway
    labelSelector: {{ toJson $selector }}
    matchLabelKeys: [pod-template-hash]
{{- end }}

{{/*
An updateStrategy value as JSON. Nothing if it is unset, or only says RollingUpdate: the workload's default then applies.
A missing maxSurge or maxUnavailable becomes 0, because Kubernetes' default can conflict with the other one.
*/}}
{{- define "vgpu.updateStrategy" }}
  {{- if (.).rollingUpdate }}
    {{- $zeros := dict "maxSurge" 0 "maxUnavailable" 0 }}
    {{- dict "type" "RollingUpdate" "rollingUpdate" (mergeOverwrite $zeros .rollingUpdate) | toJson }}
  {{- else if has (.).type (list "OnDelete" "Recreate") }}
    {{- pick . "type" | toJson }}
  {{- end }}
{{- end }}

{{/* (port): the probes of a service on a GPU node. */}}
{{- define "vgpu.probes" -}}
startupProbe:
  httpGet: {path: /livez, port: {{ . }}}
  periodSeconds: 1
  timeoutSeconds: 5
  failureThreshold: 300
livenessProbe:
  httpGet: {path: /livez, port: {{ . }}}
  periodSeconds: 20
  timeoutSeconds: 5
  failureThreshold: 3
readinessProbe:
  httpGet: {path: /readyz, port: {{ . }}}
  periodSeconds: 10
  timeoutSeconds: 5
  failureThreshold: 2
{{- end }}

{{/* oldNamesSettings as KEY=VALUE,... The schema allows no quotes or separators in them. */}}
{{- define "vgpu.oldNamesSettings" }}
  {{- $pairs := list }}
  {{- range $key, $value := .Values.oldNamesSettings }}
    {{- /* toString would print a large number with an exponent. */}}
    {{- $pairs = append $pairs (print $key "=" (toJson $value | trimAll `"`)) }}
  {{- end }}
  {{- join "," $pairs }}
{{- end }}
