{{- /*
Helm also runs the pre-delete hooks to remove a failed installation, whose images may not exist. So their Jobs have `completions: 0`,
and succeed without a pod. This policy gives a Job its pod if one of our services has ever started. Until then, there is nothing
for the hook to protect or to clean up. An installation that has failed before it created this policy needs no hook either.

The API server always watches pods, so they are a reliable parameter: see unclaimed-gpus.yaml.
*/ -}}
{{- if and (include "vgpu.uninstall.hasPolicies" .) (include "vgpu.uninstall.hasCheck" .) }}
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata:
  name: vgpu-uninstall-check
  labels:
    {{- include "vgpu.labels" . | nindent 4 }}
spec:
  failurePolicy: Ignore
  reinvocationPolicy: Never
  paramKind: {apiVersion: v1, kind: Pod}
  matchConstraints:
    namespaceSelector:
      matchLabels:
        kubernetes.io/metadata.name: {{ quote .Release.Namespace }}
    objectSelector:
      matchExpressions:
        - {key: app.kubernetes.io/name, operator: In, values: [vgpu-uninstall-check, vgpu-release-nodes]}
    resourceRules:
      - {apiGroups: [batch], apiVersions: [v1], resources: [jobs], operations: [CREATE, UPDATE]}
  matchConditions:
    - name: needs-no-pod-yet
      expression: object.spec.?completions.orValue(1) == 0
    - name: a-container-has-started
      expression: params.?status.?containerStatuses.orValue([]).exists(container, container.?imageID.orValue('') != '')
    # vgpu-release-nodes has the image of these two, and only the controller takes holds.
    - name: it-matters-to-this-hook
      expression: >-
        object.metadata.labels['app.kubernetes.io/name'] != 'vgpu-release-nodes' ||
        params.metadata.labels[?'app.kubernetes.io/component'].orValue('') in ['webhook', 'controller']
  mutations:
    - patchType: JSONPatch
      jsonPatch:
        # The field is immutable, and the output of `helm template` can be applied again.
        expression: >-
          [JSONPatch{op: 'replace', path: '/spec/completions', value: request.operation == 'CREATE' ? 1 : oldObject.spec.completions}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata:
  name: vgpu-uninstall-check
  labels:
    {{- include "vgpu.labels" . | nindent 4 }}
spec:
  policyName: vgpu-uninstall-check
  paramRef:
    namespace: {{ quote .Release.Namespace }}
    selector:
      matchExpressions:
        - {key: app.kubernetes.io/name, operator: In, values: [vgpu-manager, vgpu-device-plugin, vgpu-mps]}
    parameterNotFoundAction: Allow
{{- end }}
