# RBAC lets the controller patch every node and pod, and delete every pod. This policy leaves it only the writes of a preemption.
# It matches the service account in any namespace, as the policies of base do.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: vgpu-manager-preemption
  annotations: {argocd.argoproj.io/sync-wave: "-1", argocd.argoproj.io/sync-options: PruneLast=true}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], resources: [nodes, pods, pods/status], operations: [UPDATE]}
      # A policy for evictions could not see the pod.
      - {apiGroups: [""], apiVersions: [v1], resources: [pods], operations: [DELETE]}
  matchConditions:
    - name: by-the-controller
      expression: request.userInfo.username.matches('^system:serviceaccount:[^:]+:vgpu-controller$')
    # The controller's own placeholder pods have a policy of their own.
    - name: not-a-placeholder
      expression: >-
        oldObject.spec.?schedulerName.orValue('') != 'vgpu-placeholder' || has(oldObject.spec.nodeName) ||
        request.namespace != request.userInfo.username.split(':')[2]
  variables:
    - name: key
      expression: "'status-taint.cluster-autoscaler.kubernetes.io/vgpu-preemption'"
    # The one field that the request may change, or "" for a deletion.
    - name: field
      expression: >-
        request.operation == 'DELETE' ? '' : request.resource.resource == 'nodes' ? 'taints' :
        request.?subResource.orValue('') == 'status' ? 'conditions' : 'tolerations'
    - name: before
      expression: "dyn(variables.field == 'conditions' ? oldObject.status : oldObject.spec)"
    - name: after
      expression: "dyn(variables.field == 'conditions' ? object.status : object.spec)"
  validations:
    # These iterate over the fields, so they cover those of later Kubernetes releases. A status update also stores the metadata.
    - expression: >-
        variables.field == '' ||
        [dyn(object.metadata), dyn(oldObject.metadata)].all(metadata, metadata.all(field,
        field in ['managedFields', 'generation'] || dyn(object.metadata)[?field] == dyn(oldObject.metadata)[?field])) &&
        [variables.before, variables.after].all(part, part.all(field,
        field == variables.field || variables.before[?field] == variables.after[?field]))
      message: the controller may change only the taints of a node, and the tolerations and conditions of a pod
      reason: Forbidden
    - expression: >-
        variables.field != 'taints' ||
        variables.after.?taints.orValue([]).filter(taint, taint.key != variables.key || taint.effect != 'NoSchedule') ==
        variables.before.?taints.orValue([]).filter(taint, taint.key != variables.key)
      message: the controller may add or remove only the NoSchedule taint of a preemption
      reason: Forbidden
    - expression: >-
        variables.field != 'tolerations' || !has(oldObject.spec.nodeName) &&
        variables.after.?tolerations.orValue([]).filter(toleration, toleration.?key.orValue('') != variables.key) ==
        variables.before.?tolerations.orValue([]).filter(toleration, toleration.?key.orValue('') != variables.key)
      message: the controller may add only the toleration of a preemption, to an unscheduled pod
      reason: Forbidden
    - expression: >-
        variables.field != 'conditions' ||
        variables.after.?conditions.orValue([]).filter(condition, condition.type != 'DisruptionTarget') ==
        variables.before.?conditions.orValue([]).filter(condition, condition.type != 'DisruptionTarget')
      message: the controller may set only the condition DisruptionTarget
      reason: Forbidden
    # A deletion can be validated against a version of the pod that still lacks the condition, so that is not required.
    - expression: >-
        !(variables.field in ['', 'conditions']) ||
        has(oldObject.spec.nodeName) && oldObject.spec.?priority.orValue(0) < 2000000000 &&
        (size(oldObject.spec.?resourceClaims.orValue([])) > 0 || has(oldObject.status.extendedResourceClaimStatus))
      message: the controller may preempt only scheduled pods with a ResourceClaim and without a system priority
      reason: Forbidden
    # The API server has already filled in the pod's grace period if the request has none.
    - expression: >-
        variables.field != '' ||
        request.options.?gracePeriodSeconds.orValue(oldObject.spec.terminationGracePeriodSeconds) >=
        oldObject.spec.terminationGracePeriodSeconds
      message: the controller may not shorten a pod's grace period
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: vgpu-manager-preemption
  annotations: {argocd.argoproj.io/sync-wave: "-1", argocd.argoproj.io/sync-options: PruneLast=true}
spec:
  policyName: vgpu-manager-preemption
  validationActions: [Deny]
---
# RBAC lets the controller create and delete every DeviceTaintRule. With NoExecute, one rule could evict all pods of any driver.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: vgpu-manager-gpu-holds
  annotations: {argocd.argoproj.io/sync-wave: "-1", argocd.argoproj.io/sync-options: PruneLast=true}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - {apiGroups: [resource.k8s.io], apiVersions: ["*"], resources: [devicetaintrules], operations: [CREATE, DELETE]}
  matchConditions:
    - name: by-the-controller
      expression: request.userInfo.username.matches('^system:serviceaccount:[^:]+:vgpu-controller$')
  variables:
    - name: rule
      expression: "dyn(request.operation == 'DELETE' ? oldObject : object)"
  validations:
    - expression: >-
        variables.rule.metadata.name.startsWith('vgpu-preemption-') &&
        variables.rule.spec.taint.key == 'status-taint.cluster-autoscaler.kubernetes.io/vgpu-preemption'
      message: the controller may create and delete only the rules of a preemption
      reason: Forbidden
    # Some hand-overs need one rule for all devices of a node. Its name must say so.
    - expression: >-
        request.operation == 'DELETE' ||
        variables.rule.spec.taint.effect == 'NoSchedule' &&
        variables.rule.spec.?deviceSelector.?driver.orValue('') == 'manager.nvidia.com' &&
        variables.rule.spec.deviceSelector.?pool.orValue('') != '' &&
        (variables.rule.spec.deviceSelector.?device.orValue('') != '' || variables.rule.metadata.name.endsWith('-all'))
      message: the controller may create only NoSchedule rules for the devices of manager.nvidia.com on one node
      reason: Forbidden
    - expression: >-
        request.operation == 'DELETE' ||
        size(variables.rule.metadata.?finalizers.orValue([])) == 0 &&
        variables.rule.metadata.?ownerReferences.orValue([]).map(owner, owner.kind + '/' + owner.name) ==
        ['ClusterRole/vgpu-controller-gpu-holds']
      message: the controller may create only rules that are deleted with the ClusterRole vgpu-controller-gpu-holds
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: vgpu-manager-gpu-holds
  annotations: {argocd.argoproj.io/sync-wave: "-1", argocd.argoproj.io/sync-options: PruneLast=true}
spec:
  policyName: vgpu-manager-gpu-holds
  validationActions: [Deny]
