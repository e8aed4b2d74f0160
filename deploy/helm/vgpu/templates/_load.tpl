{{/*
Loads kustomizations: their resources, generated ConfigMaps, components, labels and patches. _site.tpl and _options.tpl do the work
of their replacements. tests/architecture/test_chart.py compares the result with kustomize's.
*/}}

{{/* YAML: component -> whether it is enabled. */}}
{{- define "vgpu.enabled" }}
  {{- $enabled := dict }}
  {{- range .Files.Get "files/components.yaml" | fromYamlArray }}
    {{- $value := get $.Values.components .name }}
    {{- $_ := set $enabled .name (kindIs "bool" $value | ternary $value (and (hasKey . "default") (not $.Values.devicePluginOnly))) }}
  {{- end }}
  {{- if .Values.devicePluginOnly }}{{ $_ := set $enabled "device-plugin" true }}{{ end }}
  {{- if (.Values.packing).enabled }}{{ $_ := set $enabled "packing" true }}{{ end }}
  {{- toYaml $enabled }}
{{- end }}

{{- define "vgpu.load" }}
  {{- if .Values.devicePluginOnly }}
    {{- include "vgpu.load.folder" (list . "kustomize/overlays/device-plugin-only") }}
  {{- else }}
    {{- include "vgpu.load.folder" (list . "kustomize/base") }}
    {{- include "vgpu.load.patch" (list . "kustomize/overlays/production" (dict "path" "daemonset.yaml")) }}
  {{- end }}
  {{- range .Files.Get "files/components.yaml" | fromYamlArray }}
    {{- if get $.enabled .name }}{{ include "vgpu.load.folder" (list $ (print "kustomize/components/" .name)) }}{{ end }}
  {{- end }}
  {{- range list "driverRoot" "kubeletDir" "managerDir" }}
    {{- if get $.Values . }}{{ include "vgpu.load.folder" (list $ (print "kustomize/components/" (kebabcase .))) }}{{ end }}
  {{- end }}
{{- end }}

{{/* (stack, folder): applies a kustomization, unless another one has already included it. */}}
{{- define "vgpu.load.folder" }}
  {{- $stack := first . }}
  {{- $folder := last . | clean }}
  {{- if not (hasKey $stack.loaded $folder) }}
    {{- $_ := set $stack.loaded $folder true }}
    {{- $missing := printf "the chart lacks %s: its folder kustomize is a symbolic link, so copy the chart with cp -rL" $folder }}
    {{- $kustomization := $stack.Files.Get (print $folder "/kustomization.yaml") | required $missing | fromYaml }}
    {{- $earlier := keys $stack.objects }}
    {{- range concat ($kustomization.resources | default list) ($kustomization.components | default list) }}
      {{- include (hasSuffix ".yaml" . | ternary "vgpu.load.file" "vgpu.load.folder") (list $stack (print $folder "/" .)) }}
    {{- end }}
    {{- range $kustomization.configMapGenerator }}
      {{- $data := dict }}
      {{- range .files }}{{ $_ := set $data . ($stack.Files.Get (print $folder "/" .)) }}{{ end }}
      {{- include "vgpu.addConfigMap" (list $stack (dict "name" .name "labels" .options.labels) $data) }}
    {{- end }}
    {{- range $kustomization.labels }}
      {{- $patch := dict "metadata" (dict "labels" .pairs) }}
      {{- range $id, $object := $stack.objects }}
        {{- if not (has $id $earlier) }}
          {{- include "vgpu.merge" (list $object $patch) }}
          {{- with ($object.spec).template }}{{ include "vgpu.merge" (list . $patch) }}{{ end }}
        {{- end }}
      {{- end }}
    {{- end }}
    {{- range $kustomization.patches }}{{ include "vgpu.load.patch" (list $stack $folder .) }}{{ end }}
  {{- end }}
{{- end }}

{{/* (stack, path) */}}
{{- define "vgpu.load.file" }}
  {{- $stack := first . }}
  {{- range last . | clean | $stack.Files.Get | splitList "\n---" }}
    {{- with fromYaml . }}{{ $_ := set $stack.objects (print .kind "/" .metadata.name) . }}{{ end }}
  {{- end }}
{{- end }}

{{/*
(stack, folder, entry of `patches`). Of JSON patches it applies only those that add RBAC rules. The others check the order of
components or keep older overlays working.
*/}}
{{- define "vgpu.load.patch" }}
  {{- $stack := first . }}
  {{- $entry := last . }}
  {{- $text := $entry.patch | default ($stack.Files.Get (print (index . 1) "/" $entry.path)) }}
  {{- $patch := (print "patch:" (nindent 2 $text) | fromYaml).patch }}
  {{- $target := $entry.target }}
  {{- if not $target }}{{ $target = dict "kind" $patch.kind "name" $patch.metadata.name }}{{ end }}
  {{- range $id, $object := $stack.objects }}
    {{- if regexMatch (printf "^(%s)/(%s)$" ($target.kind | default ".*") ($target.name | default ".*")) $id }}
      {{- if kindIs "slice" $patch }}
        {{- range $patch }}
          {{- if eq .path "/rules/-" }}{{ $_ := set $object "rules" (append $object.rules .value) }}{{ end }}
        {{- end }}
      {{- else if hasKey $patch "$patch" }}
        {{- $_ := unset $stack.objects $id }}
      {{- else }}
        {{- include "vgpu.merge" (list $object (omit $patch "apiVersion" "kind" "metadata")) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
