{{- /* Generated from deploy/kustomize/components/startup-taint by `make chart`. Do not edit. */}}
{{- if include "vgpu.has" (list . "startup-taint") }}
# RBAC lets dra-plugin patch every field of every Node. This policy leaves it one change: to remove the startup taint from its own
# node. It matches the service account in any namespace, as the policies of base do.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: vgpu-manager-startup-taint
  labels:
    {{- include "vgpu.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      # The API server discards a change of the status, which is a subresource.
      - {apiGroups: [""], apiVersions: [v1], resources: [nodes], operations: [UPDATE]}
  matchConditions:
    - name: by-dra-plugin
      expression: request.userInfo.username.matches('^system:serviceaccount:[^:]+:vgpu-manager$')
  variables:
    - name: node
      expression: request.userInfo.extra[?'authentication.kubernetes.io/node-name'][?0].orValue('')
    - name: oldTaints
      expression: oldObject.spec.?taints.orValue([])
    - name: otherTaints
      expression: variables.oldTaints.filter(taint, taint.key != 'startup-taint.cluster-autoscaler.kubernetes.io/vgpu-manager')
    # dra-plugin removes the effect PreferNoSchedule later than the others.
    - name: afterFirstStep
      expression: variables.oldTaints.filter(taint, taint in variables.otherTaints || taint.effect == 'PreferNoSchedule')
    - name: newTaints
      expression: object.spec.?taints.orValue([])
  validations:
    - expression: variables.node != ''
      message: the token names no node; dra-plugin needs the token of a pod that runs on a node
      reason: Forbidden
    - expression: oldObject.metadata.name == variables.node
      message: dra-plugin may change only its own node
      reason: Forbidden
    # These two iterate over the fields, so they cover those of later Kubernetes releases. The API server changes managedFields.
    - expression: >-
        [dyn(object.metadata), dyn(oldObject.metadata)].all(metadata, metadata.all(field, field == 'managedFields' ||
        dyn(object.metadata)[?field] == dyn(oldObject.metadata)[?field]))
      message: dra-plugin may not change the metadata of its node
      reason: Forbidden
    - expression: >-
        [dyn(object.spec), dyn(oldObject.spec)].all(spec, spec.all(field, field == 'taints' ||
        dyn(object.spec)[?field] == dyn(oldObject.spec)[?field]))
      message: dra-plugin may change only the taints in the spec of its node
      reason: Forbidden
    - expression: >-
        size(variables.newTaints) < size(variables.oldTaints) &&
        (variables.newTaints == variables.otherTaints || variables.newTaints == variables.afterFirstStep)
      message: dra-plugin may only remove the taint startup-taint.cluster-autoscaler.kubernetes.io/vgpu-manager
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: vgpu-manager-startup-taint
  labels:
    {{- include "vgpu.labels" . | nindent 4 }}
spec:
  policyName: vgpu-manager-startup-taint
  validationActions: [Deny]
{{- end }}
