{{/* Finds the nodes whose distribution needs a component. `doctor` has the same rules, in model/installed/distributions.py. */}}

{{/* (node): its distribution, if that needs a component. */}}
{{- define "vgpu.preflight.distributionOf" }}
  {{- $labels := .metadata.labels | default dict }}
  {{- $image := dig "status" "nodeInfo" "osImage" "" . }}
  {{- if hasPrefix "Talos" $image }}Talos
  {{- else if hasPrefix "Bottlerocket" $image }}Bottlerocket
  {{- else if hasPrefix "Container-Optimized OS" $image }}Container-Optimized OS
  {{- else if hasKey $labels "node.openshift.io/os_id" }}OpenShift
  {{- else if hasKey $labels "microk8s.io/cluster" }}MicroK8s
  {{- else if contains "+k0s" (dig "status" "nodeInfo" "kubeletVersion" "" .) }}k0s
  {{- end }}
{{- end }}

{{/* (context, pod, distribution): why the pod cannot work there and the value to set, or nothing. Equivalent values pass too. */}}
{{- define "vgpu.preflight.lackOn" }}
  {{- $ := first . }}
  {{- $name := last . }}
  {{- $writesEtc := false }}
  {{- range (index . 1).volumes }}
    {{- $path := dig "hostPath" "path" "" . }}
    {{- if and (hasPrefix "/etc/" $path) (ne $path "/etc/vulkan") (eq (dig "hostPath" "type" "" .) "DirectoryOrCreate") }}{{ $writesEtc = true }}{{ end }}
  {{- end }}
  {{- $hasHostDriver := has (include "vgpu.driver" $) (list "usr" "directory") }}
  {{- $kubeletDir := dict "k0s" "k0s" "MicroK8s" "microk8s" }}
  {{- if and (eq $name "Talos") $writesEtc }}whose /etc is read-only: set {{ $hasHostDriver | ternary "components.talos=true" "managerDir=/var/lib/vgpu-manager" }}
  {{- else if and (eq $name "Bottlerocket") $hasHostDriver (not $.Values.managerDir) (not $.Values.components.bottlerocket) }}which needs other directories and privileges: set components.bottlerocket=true
  {{- else if and (eq $name "Container-Optimized OS") $hasHostDriver (not (include "vgpu.driverRoot" $)) }}which has the driver outside /usr: set platform=gke
  {{- else if and (eq $name "OpenShift") (not $.Values.managerDir) (not $.Values.components.openshift) }}which admits our pods only with their SecurityContextConstraints: set components.openshift=true
  {{- else if and (hasKey $kubeletDir $name) (not $.Values.kubeletDir) (not (get $.Values.components (get $kubeletDir $name))) }}which has its own directory for kubelet: set components.{{ get $kubeletDir $name }}=true, or kubeletDir if you have changed that directory
  {{- end }}
{{- end }}

{{/*
(context, pod, selected nodes, other nodes, findings): it is an error if no selected node remains. While none is selected, all nodes
count, except those of a cloud's system images: the pool may get another image.
*/}}
{{- define "vgpu.preflight.distributions" }}
  {{- $selected := index . 2 }}
  {{- $nodes := $selected | default (index . 3) }}
  {{- $byDistribution := dict }}
  {{- range $node := $nodes }}
    {{- with include "vgpu.preflight.distributionOf" $node }}
      {{- $_ := set $byDistribution . (append (get $byDistribution . | default list) $node.metadata.name) }}
    {{- end }}
  {{- end }}
  {{- range $name, $names := $byDistribution }}
    {{- with include "vgpu.preflight.lackOn" (list (first $) (index $ 1) $name) }}
      {{- $isCertain := and (eq (len $names) (len $nodes)) (or $selected (not (has $name (list "Bottlerocket" "Container-Optimized OS")))) }}
      {{- $page := get (dict "Talos" "talos.md" "Bottlerocket" "distributions.md#bottlerocket" "OpenShift" "distributions.md#openshift") $name | default "distributions.md" }}
      {{- $text := printf "%s %s %s, %s. See docs/operate/%s" (include "vgpu.preflight.names" $names) (eq (len $names) 1 | ternary "runs" "run") $name . $page }}
      {{- include "vgpu.preflight.add" (list (last $) (empty $isCertain | ternary "warnings" "errors") $text) }}
    {{- end }}
  {{- end }}
{{- end }}
