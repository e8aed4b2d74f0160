{{- /*
The permissions are those of docs/use/doctor.md#permissions. They are not hooks: Helm 3's `test --logs` takes every test hook for a pod.
The pod stays after it succeeds, for the same option. Helm cannot report a skipped test, so one that finds no room fails.
*/ -}}
{{- if .Values.selfTest.enabled }}
{{- $namespace := quote .Release.Namespace }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: vgpu-test
  namespace: {{ $namespace }}
  labels:
    {{- include "vgpu.labels" . | nindent 4 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: vgpu-test
  namespace: {{ $namespace }}
  labels:
    {{- include "vgpu.labels" . | nindent 4 }}
rules:
  - {apiGroups: [batch], resources: [jobs], verbs: [create, get, delete]}
  - {apiGroups: [resource.k8s.io], resources: [resourceclaims], verbs: [create, get]}
  - {apiGroups: [""], resources: [pods], verbs: [get, list]}
  - {apiGroups: [""], resources: [pods/log, pods/proxy], verbs: [get]}
  - {apiGroups: [""], resources: [events], verbs: [list]}
  {{- if .Values.components.openshift }}
  - {apiGroups: [""], resources: [namespaces], resourceNames: [{{ $namespace }}], verbs: [get]}
  {{- end }}
  {{- if get .Values.components "gpu-hotplug" }}
  - {apiGroups: [""], resources: [pods], verbs: [create, patch]}
  - {apiGroups: [""], resources: [limitranges], verbs: [list]}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: vgpu-test
  namespace: {{ $namespace }}
  labels:
    {{- include "vgpu.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: vgpu-test}
subjects:
  - {kind: ServiceAccount, name: vgpu-test, namespace: {{ $namespace }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: vgpu-test
  labels:
    {{- include "vgpu.labels" . | nindent 4 }}
rules:
  - {apiGroups: [resource.k8s.io], resources: [resourceslices, resourceclaims, deviceclasses], verbs: [list]}
  - {apiGroups: [""], resources: [nodes], verbs: [get, list]}
  {{- if include "vgpu.selfTest.hasDryRun" . }}
  # For a dry run of the short form, because the webhook skips this namespace. The policy vgpu-test-dry-run permits nothing else.
  - {apiGroups: [""], resources: [pods], verbs: [create]}
  - {apiGroups: [""], resources: [namespaces], resourceNames: [default], verbs: [get]}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: vgpu-test
  labels:
    {{- include "vgpu.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: vgpu-test}
subjects:
  - {kind: ServiceAccount, name: vgpu-test, namespace: {{ $namespace }}}
---
apiVersion: v1
kind: Pod
metadata:
  name: vgpu-test{{ include "vgpu.selfTest.spec" . | include "vgpu.hook.suffix" }}
  namespace: {{ $namespace }}
  labels:
    app.kubernetes.io/name: vgpu-test
    {{- include "vgpu.hook.podLabels" . | nindent 4 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
    {{- with .Values.podAnnotations }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- include "vgpu.selfTest.spec" . | nindent 2 }}
{{- end }}

{{/* Not empty if there is a webhook to test, and the cluster has admission policies. */}}
{{- define "vgpu.selfTest.hasDryRun" }}
  {{- if and .Values.selfTest.enabled (include "vgpu.has" (list . "webhook")) (semverCompare ">=1.30.0-0" .Capabilities.KubeVersion.Version) }}true{{ end }}
{{- end }}

{{- define "vgpu.selfTest.spec" -}}
serviceAccountName: vgpu-test
{{ include "vgpu.hook.pod" . }}
containers:
  - name: selftest
    {{- include "vgpu.hook.container" . | nindent 4 }}
    args:
      - selftest
      {{- with .Values.selfTest.node }}
      - {{ quote . }}
      {{- end }}
      - --namespace
      - {{ quote .Release.Namespace }}
      - --memory
      - {{ quote .Values.selfTest.memory }}
      - --timeout
      - {{ quote .Values.selfTest.timeout }}
      {{- with .Values.selfTest.kind }}
      - --kind
      - {{ quote . }}
      {{- end }}
      {{- if .Values.selfTest.compute }}
      - --compute
      {{- end }}
      {{- with .Values.selfTest.cudaImage }}
      - --cuda-image
      - {{ quote . }}
      {{- end }}
{{- end }}
