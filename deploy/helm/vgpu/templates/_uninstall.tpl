{{/* What the pre-delete hooks share. uninstall-policy.yaml decides whether they run. */}}

{{/* Without MPS, the pods of device-plugin keep their GPUs and can terminate, so they need no check. */}}
{{- define "vgpu.uninstall.hasCheck" }}
{{- if or (not .Values.devicePluginOnly) (include "vgpu.has" (list . "mps")) }}true{{ end }}
{{- end }}

{{/* Not empty if the cluster has mutating admission policies. */}}
{{- define "vgpu.uninstall.hasPolicies" }}
{{- if semverCompare ">=1.36.0-0" .Capabilities.KubeVersion.Version }}true{{ end }}
{{- end }}

{{/*
A field of the Job's spec that leaves it to the policy whether a pod runs. An upgrade can fail before it has created the policy, and
its hooks then still apply to the running services. So they rely on the policy only once it exists.
*/}}
{{- define "vgpu.uninstall.completions" }}
  {{- $isSkipped := false }}
  {{- if include "vgpu.uninstall.hasPolicies" . }}
    {{- $isSkipped = or (include "vgpu.preflight.isFirst" .) (include "vgpu.hook.isOffline" .) (lookup "admissionregistration.k8s.io/v1" "MutatingAdmissionPolicyBinding" "" "vgpu-uninstall-check") }}
  {{- end }}
  {{- print "completions: " (empty $isSkipped | ternary 1 0) }}
{{- end }}

{{/* If a hook's pod cannot start, Helm's error quotes only the name of the Job. So this end of the name gives both ways to go on. */}}
{{- define "vgpu.uninstall.advice" }}-pass-no-hooks-or-helm-rollback-to-{{ .Release.Revision }}{{ end }}

{{/* As vgpu.hook.pod. The nodes may have been drained for the uninstall. */}}
{{- define "vgpu.uninstall.pod" }}
  {{- $pod := include "vgpu.hook.pod" . | fromYaml }}
  {{- dict "key" "node.kubernetes.io/unschedulable" "operator" "Exists" | append $pod.tolerations | set $pod "tolerations" | toYaml }}
{{- end }}
