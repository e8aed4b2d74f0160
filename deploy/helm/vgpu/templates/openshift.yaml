{{- /*
One SecurityContextConstraints for each service account with host paths. It is derived from the rendered pods, so it also covers
extraVolumes. deploy/kustomize/components/openshift explains the fields.
*/}}
{{- if .Values.components.openshift }}
{{- $accounts := dict }}
{{- range list "node" "library" "monitor" "device-plugin" "mps" "gpu-setup" "simulator" }}
  {{- with (include (print $.Template.BasePath "/" . ".yaml") $ | fromYaml).spec }}
    {{- $name := .template.spec.serviceAccountName }}
    {{- $_ := set $accounts $name (append (get $accounts $name | default list) .template.spec) }}
  {{- end }}
{{- end }}
{{- range $name, $pods := $accounts }}
---
apiVersion: security.openshift.io/v1
kind: SecurityContextConstraints
metadata:
  name: {{ $name }}-host
  labels:
    app.kubernetes.io/part-of: vgpu-manager
    {{- include "vgpu.labels" $ | nindent 4 }}
priority: 0
allowHostDirVolumePlugin: true
allowHostIPC: false
allowHostNetwork: false
allowHostPorts: false
defaultAddCapabilities: []
seLinuxContext: {type: MustRunAs, seLinuxOptions: {type: spc_t, level: s0}}
readOnlyRootFilesystem: false
fsGroup: {type: RunAsAny}
supplementalGroups: {type: RunAsAny}
{{ include "vgpu.openshift.needs" $pods }}
{{- /* The other two accounts exist on every platform, and their ClusterRoles have the rule. */}}
{{- if not (has $name (list "vgpu-manager" "vgpu-device-plugin")) }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  namespace: {{ quote $.Release.Namespace }}
  labels:
    {{- include "vgpu.labels" $ | nindent 4 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-host
  namespace: {{ quote $.Release.Namespace }}
  labels:
    {{- include "vgpu.labels" $ | nindent 4 }}
rules:
  - {{ include "vgpu.openshift.rule" $name }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-host
  namespace: {{ quote $.Release.Namespace }}
  labels:
    {{- include "vgpu.labels" $ | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-host}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote $.Release.Namespace }}}
{{- end }}
{{- end }}
{{- end }}

{{/* (pod specs): the fields of an SCC that allow what these pods request, and no more. */}}
{{- define "vgpu.openshift.needs" }}
  {{- $hostPID := false }}
  {{- $privileged := false }}
  {{- $lastUid := 0 }}
  {{- $capabilities := list }}
  {{- $seccomp := list }}
  {{- $volumes := list }}
  {{- range . }}
    {{- if .hostPID }}{{ $hostPID = true }}{{ end }}
    {{- if .securityContext.seccompProfile }}{{ $seccomp = list "runtime/default" }}{{ end }}
    {{- if .automountServiceAccountToken }}{{ $volumes = append $volumes "projected" }}{{ end }}
    {{- range .volumes }}{{ $volumes = concat $volumes (omit . "name" | keys) }}{{ end }}
    {{- range concat .containers (.initContainers | default list) }}
      {{- if .securityContext.privileged }}{{ $privileged = true }}{{ end }}
      {{- $lastUid = max $lastUid (.securityContext.runAsUser | default 0) }}
      {{- $capabilities = concat $capabilities ((.securityContext.capabilities).add | default list) }}
    {{- end }}
  {{- end -}}
allowHostPID: {{ $hostPID }}
allowPrivilegedContainer: {{ $privileged }}
allowPrivilegeEscalation: {{ $privileged }}
allowedCapabilities: [{{ uniq $capabilities | join ", " }}]
requiredDropCapabilities: [{{ if not $privileged }}ALL{{ end }}]
{{- if $lastUid }}
runAsUser: {type: MustRunAsRange, uidRangeMin: 0, uidRangeMax: {{ $lastUid }}}
{{- else }}
runAsUser: {type: MustRunAs, uid: 0}
{{- end }}
seccompProfiles: {{ toJson $seccomp }}
volumes: {{ uniq $volumes | sortAlpha | toJson }}
{{- end }}
