{{/*
Finds what the defaults of 0.11 affect in a cluster of 0.10: pods that get GPUs without a request, namespaces whose shares escape a
quota, and collectors without the key. The rules are those of unclaimed-gpus.yaml, nri-plugin and quota-policies.yaml.
*/}}

{{/* (context, findings): each is an error in the one upgrade that starts from 0.10. */}}
{{- define "vgpu.preflight.newDefaults" }}
  {{- $ := first . }}
  {{- $found := last . }}
  {{- $charts := list }}
  {{- range list "vgpu-manager" "vgpu-monitor" }}
    {{- $charts = lookup "apps/v1" "DaemonSet" $.Release.Namespace . | dig "metadata" "labels" "helm.sh/chart" "" | append $charts }}
  {{- end }}
  {{- if regexMatch `-0\.10\.\d+` (join " " $charts) }}
    {{- range include "vgpu.affected" $ | fromJsonArray }}{{ include "vgpu.preflight.add" (list $found "errors" .) }}{{ end }}
  {{- end }}
{{- end }}

{{/* JSON: a text for each kind of affected object, and for each quota. */}}
{{- define "vgpu.affected" }}
  {{- $texts := list }}
  {{- $nodes := get (include "vgpu.preflight.nodesByDaemonSet" . | fromJson) "vgpu-manager" | default dict }}
  {{- if not .Values.devicePluginOnly }}
    {{- $driver := lookup "apps/v1" "DaemonSet" .Release.Namespace "vgpu-manager" }}
    {{- $class := dig "spec" "template" "spec" "runtimeClassName" "nvidia" $driver }}
    {{- $unclaimed := list }}
    {{- range $name := without (include "vgpu.preflight.namespaces" (list "v1" "Pod") | fromJsonArray) .Release.Namespace }}
      {{- $pods := (lookup "v1" "Pod" $name "").items | default list }}
      {{- range $pods }}
        {{- /* A finished pod with an owner may have a successor, as that of a CronJob does. */}}
        {{- $isOver := and (has (.status).phase (list "Succeeded" "Failed")) (not .metadata.ownerReferences) }}
        {{- if and (hasKey $nodes (.spec.nodeName | default "")) (not $isOver) (include "vgpu.affected.losesGpus" (list . $class)) }}
          {{- $unclaimed = append $unclaimed (printf "%s/%s" $name .metadata.name) }}
        {{- end }}
      {{- end }}
      {{- $texts = concat $texts (include "vgpu.affected.quotas" (list $name $pods) | fromJsonArray) }}
    {{- end }}
    {{- with $unclaimed }}
      {{- $texts = prepend $texts (printf "these pods can use GPUs that they do not request, and get none from their next start on: %s. Add `manager.nvidia.com/memory: SIZE` to the limits of each container that needs a GPU, and NVIDIA_VISIBLE_DEVICES=void to the env of the others: docs/operate/security.md#gpus-without-a-claim" (join ", " .)) }}
    {{- end }}
  {{- end }}
  {{- if not (include "vgpu.has" (list . "public-metrics")) }}
    {{- with include "vgpu.affected.collectors" . | fromJsonArray }}
      {{- $texts = append $texts (printf "these scrape our pods without a key, and will get 403: %s. Add the relabeling {sourceLabels: [__meta_kubernetes_pod_uid], targetLabel: __param_key}, or set components.public-metrics=true, which shows all tenants' GPU pods to every pod: docs/operate/monitoring.md" (join ", " .)) }}
    {{- end }}
  {{- end }}
  {{- toJson $texts }}
{{- end }}

{{/*
(pod, our runtime class): not empty if it has NVIDIA's class and no request, or if a container without a request sets
NVIDIA_VISIBLE_DEVICES. The API does not show what an image sets.
*/}}
{{- define "vgpu.affected.losesGpus" }}
  {{- $spec := (first .).spec }}
  {{- $isAgent := false }}
  {{- range $spec.volumes }}
    {{- $isAgent = or $isAgent (regexMatch "/(pod-resources|device-plugins)(/kubelet[.]sock)?/?$" ((.hostPath).path | default "")) }}
  {{- end }}
  {{- $seen := dict }}
  {{- range concat $spec.containers ($spec.initContainers | default list) }}
    {{- $state := "unset" }}
    {{- range .env }}
      {{- if eq .name "NVIDIA_VISIBLE_DEVICES" }}{{ $state = has (.value | default "") (list "void" "none") | ternary "void" "set" }}{{ end }}
    {{- end }}
    {{- if or (.securityContext).privileged (.resources).claims }}{{ $state = "entitled" }}{{ end }}
    {{- range $name, $amount := (.resources).limits }}
      {{- if and (regexMatch "nvidia|gpu|^deviceclass[.]" $name) (ne (toString $amount) "0") }}{{ $state = "entitled" }}{{ end }}
    {{- end }}
    {{- $_ := set $seen $state true }}
  {{- end }}
  {{- $class := $spec.runtimeClassName | default "" }}
  {{- $hasClass := or (hasPrefix "nvidia" $class) (eq $class (last .)) }}
  {{- $namesCdiDevices := false }}
  {{- range $key, $value := (first .).metadata.annotations }}
    {{- $namesCdiDevices = or $namesCdiDevices (and (contains "cdi.k8s.io/" $key) (contains "nvidia.com/" $value)) }}
  {{- end }}
  {{- if and (not $isAgent) (or $seen.set (and (not $seen.entitled) (or $namesCdiDevices (and $hasClass $seen.unset)))) }}true{{ end }}
{{- end }}

{{/* (namespace, its pods): JSON: a text for each quota that cannot count one of the namespace's pods or claims. */}}
{{- define "vgpu.affected.quotas" }}
  {{- $name := first . }}
  {{- $pods := last . }}
  {{- $texts := list }}
  {{- range $quota := (lookup "v1" "ResourceQuota" $name "").items }}
    {{- $limits := dict "hard" ($quota.spec.hard | default dict) }}
    {{- range keys $limits.hard }}
      {{- if regexMatch "^requests[.]nvidia[.]com/v?gpu|^limits[.]nvidia[.]com/gpu(mem|cores)$" . }}{{ $_ := set $limits "gpus" true }}{{ end }}
      {{- if regexMatch "^requests[.]nvidia[.]com/(gpu([^.]|$)|vgpu([^-]|$))|^limits[.]nvidia[.]com/gpu(mem|cores)$" . }}{{ $_ := set $limits "hami" true }}{{ end }}
      {{- if regexMatch "^requests[.][^/]+/vgpu-(number|cores|memory)$" . }}{{ $_ := set $limits "vgpu-manager" true }}{{ end }}
      {{- if regexMatch "^(requests[.]|limits[.])?manager[.]nvidia[.]com/(memory|cores|count)$" . }}{{ $_ := set $limits "shortForm" true }}{{ end }}
    {{- end }}
    {{- if and (or $limits.gpus $limits.shortForm) (ne $name "kube-system") }}
      {{- $labels := (lookup "v1" "Namespace" "" $name).metadata.labels }}
      {{- $hasBudget := pick $labels "manager.nvidia.com/gpu-memory-budget" "manager.nvidia.com/gpu-cores-budget" }}
      {{- if and (not $hasBudget) (or (include "vgpu.affected.hasUncountedPod" (list $pods $limits)) (include "vgpu.affected.hasUncountedClaim" (list $name $pods $limits))) }}
        {{- $texts = append $texts (printf "the ResourceQuota %s/%s cannot count the GPUs that its namespace uses, so the next such pod or claim will be denied. Allow them with a budget: kubectl label namespace %s manager.nvidia.com/gpu-memory-budget=SIZE" $name $quota.metadata.name $name) }}
      {{- end }}
    {{- end }}
  {{- end }}
  {{- toJson $texts }}
{{- end }}

{{/* (pods, what a quota limits): not empty if the policy vgpu-manager-quota-pods would deny one of them. */}}
{{- define "vgpu.affected.hasUncountedPod" }}
  {{- $limits := last . }}
  {{- $countsShares := and (not $limits.shortForm) (hasKey $limits.hard "vgpu-manager.deviceclass.resource.k8s.io/devices") }}
  {{- range first . }}
    {{- $labels := .metadata.labels | default dict }}
    {{- if hasKey $labels "manager.nvidia.com/short-form" }}{{ if not (or $limits.shortForm $countsShares) }}true{{ end }}
    {{- else if hasKey $labels "manager.nvidia.com/old-names" }}
      {{- $stack := eq (get $labels "manager.nvidia.com/old-names") "vgpu-manager" | ternary "vgpu-manager" "hami" }}
      {{- if not (or (and $limits.gpus (get $limits $stack)) $countsShares) }}true{{ end }}
    {{- end }}
  {{- end }}
{{- end }}

{{/*
(namespace, its pods, what a quota limits): not empty if the policy vgpu-manager-quota-claims or the webhook's entry claim-quota would
deny one of its claims.
*/}}
{{- define "vgpu.affected.hasUncountedClaim" }}
  {{- $limits := last . }}
  {{- $unconverted := dict }}
  {{- range index . 1 }}
    {{- if not (pick (.metadata.labels | default dict) "manager.nvidia.com/short-form" "manager.nvidia.com/old-names") }}
      {{- $_ := set $unconverted .metadata.uid true }}
    {{- end }}
  {{- end }}
  {{- $servesGpus := (lookup "resource.k8s.io/v1" "DeviceClass" "" "gpu-manager" | dig "spec" "extendedResourceName" "") }}
  {{- range $claim := (lookup "resource.k8s.io/v1" "ResourceClaim" (first .) "").items }}
    {{- $allocated := list }}
    {{- range dig "status" "allocation" "devices" "results" list $claim }}
      {{- if and (eq .driver "manager.nvidia.com") (ne .device "hotplug") }}{{ $allocated = append $allocated (splitList "/" .request | first) }}{{ end }}
    {{- end }}
    {{- $isGenerated := dig "metadata" "labels" "velero.io/exclude-from-backup" "" $claim }}
    {{- range $claim.metadata.ownerReferences }}{{ if hasKey $unconverted .uid }}{{ $isGenerated = false }}{{ end }}{{ end }}
    {{- $isExtended := and $servesGpus (dig "metadata" "annotations" "resource.kubernetes.io/extended-resource-claim" "" $claim) }}
    {{- range $request := dig "spec" "devices" "requests" list $claim }}
      {{- range $request.firstAvailable | default (list $request.exactly) }}
        {{- $class := .deviceClassName }}
        {{- $isOurs := or (has $request.name $allocated) (regexMatch "^(vgpu-manager|vgpu-memory-only|gpu-manager|mig-manager(-.*)?)$" $class) }}
        {{- $isCounted := and (not $limits.shortForm) (hasKey $limits.hard (print $class ".deviceclass.resource.k8s.io/devices")) }}
        {{- $isCounted = or $isCounted (and (eq $class "gpu-manager") $servesGpus (hasKey $limits.hard "requests.nvidia.com/gpu")) }}
        {{- $isExempt := or .adminAccess (and $isGenerated (regexMatch "^vgpu(-[0-9]+)?$" $request.name)) (and $isExtended (regexMatch "^(gpu-manager|mig-manager-.*)$" $class)) }}
        {{- if and $isOurs (not $isCounted) (not $isExempt) }}true{{ end }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}

{{/* JSON: the objects that make a collector scrape our pods without the key. The API does not show a plain scrape_config. */}}
{{- define "vgpu.affected.collectors" }}
  {{- $ours := .Release.Namespace }}
  {{- $names := list }}
  {{- range list "podmonitors.monitoring.coreos.com" "servicemonitors.monitoring.coreos.com" "podmonitors.azmonitoring.coreos.com" "servicemonitors.azmonitoring.coreos.com" "vmpodscrapes.operator.victoriametrics.com" "podmonitorings.monitoring.googleapis.com" "clusterpodmonitorings.monitoring.googleapis.com" }}
    {{- with $crd := (lookup "apiextensions.k8s.io/v1" "CustomResourceDefinition" "" .).spec }}
      {{- $version := "" }}
      {{- range $crd.versions }}{{ if .storage }}{{ $version = .name }}{{ end }}{{ end }}
      {{- range (lookup (print $crd.group "/" $version) $crd.names.kind "" "").items }}
        {{- $namespace := .metadata.namespace | default "" }}
        {{- $selected := (.spec.namespaceSelector).matchNames | default (list $namespace) }}
        {{- $isGlobal := or (.spec.namespaceSelector).any (not $namespace) }}
        {{- $reachesUs := or (has $ours $selected) (and $isGlobal (contains "vgpu-" (toJson .spec.selector))) }}
        {{- $isOurs := and (eq $namespace $ours) (eq .metadata.name "vgpu-manager") (hasPrefix "monitoring.coreos.com/" .apiVersion) (eq .kind "PodMonitor") }}
        {{- if and $reachesUs (not $isOurs) (not (contains "__param_key" (toJson .spec))) }}
          {{- $names = append $names (printf "%s %s" .kind (list $namespace .metadata.name | compact | join "/")) }}
        {{- end }}
      {{- end }}
    {{- end }}
  {{- end }}
  {{- range $name := list "vgpu-manager" "vgpu-monitor" }}
    {{- range $key, $value := lookup "apps/v1" "DaemonSet" $ours $name | dig "spec" "template" "metadata" "annotations" dict }}
      {{- if or (and (eq $key "prometheus.io/scrape") (eq $value "true")) (hasPrefix "ad.datadoghq.com/" $key) }}
        {{- $names = append $names (printf "the collector that reads the annotation %s" $key) }}
      {{- end }}
    {{- end }}
  {{- end }}
  {{- uniq $names | toJson }}
{{- end }}
