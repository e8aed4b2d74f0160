{{- /*
Helm deletes the hook's account, but `kubectl apply` leaves it. This is no hook, which a failed installation would leave behind.
device-plugin alone also runs on clusters without admission policies.
*/ -}}
{{- if and .Values.labelNamespace (not .Values.components.openshift) (semverCompare ">=1.30.0-0" .Capabilities.KubeVersion.Version) }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: vgpu-label-namespace
  labels:
    {{- include "vgpu.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchLabels:
        kubernetes.io/metadata.name: {{ quote .Release.Namespace }}
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], resources: [namespaces], operations: [UPDATE]}
  matchConditions:
    - name: by-the-hook
      expression: request.userInfo.username == 'system:serviceaccount:' + object.metadata.name + ':vgpu-label-namespace'
  validations:
    - expression: >-
        [dyn(object.metadata), dyn(oldObject.metadata)].all(metadata, metadata.all(field, field in ['labels', 'managedFields'] ||
        dyn(object.metadata)[?field] == dyn(oldObject.metadata)[?field])) &&
        oldObject.metadata.labels.all(key, object.metadata.labels[?key] == oldObject.metadata.labels[?key]) &&
        object.metadata.labels.all(key, key in oldObject.metadata.labels ||
        key.matches('^pod-security[.]kubernetes[.]io/(enforce|audit|warn)$'))
      message: the hook vgpu-label-namespace may only add the missing Pod Security labels to its namespace
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: vgpu-label-namespace
  labels:
    {{- include "vgpu.labels" . | nindent 4 }}
spec:
  policyName: vgpu-label-namespace
  validationActions: [Deny]
{{- end }}
