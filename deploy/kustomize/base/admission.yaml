# What dra-plugin may write, where RBAC allows too much: RBAC cannot tell one node from another. The token of a pod names the node
# of the pod, so these policies tie dra-plugin to its own node. They match the name of the service account in rbac.yaml in any
# namespace, because an overlay's `namespace` does not change expressions.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: vgpu-manager-slices
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      # A request in another version of the API is converted to this one first.
      - {apiGroups: [resource.k8s.io], apiVersions: [v1], resources: [resourceslices], operations: [CREATE, UPDATE, DELETE]}
  matchConditions:
    - name: by-dra-plugin
      expression: request.userInfo.username.matches('^system:serviceaccount:[^:]+:vgpu-manager$')
  variables:
    - name: node
      expression: request.userInfo.extra[?'authentication.kubernetes.io/node-name'][?0].orValue('')
  validations:
    - expression: variables.node != ''
      message: the token names no node; dra-plugin needs the token of a pod that runs on a node
      reason: Forbidden
    # `object` is null when a slice is deleted, `oldObject` when it is created.
    - expression: >-
        [object, oldObject].all(slice, slice == null ||
        slice.spec.driver == 'manager.nvidia.com' && slice.spec.?nodeName.orValue('') == variables.node)
      message: dra-plugin may write only ResourceSlices of the driver manager.nvidia.com and of its own node
      reason: Forbidden
    # The scheduler ignores a pool where another slice with the pool's name has a higher generation, whatever its node is.
    - expression: object == null || object.spec.pool.name == variables.node
      message: dra-plugin may write only ResourceSlices of the pool that has the name of its own node
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: vgpu-manager-slices
spec:
  policyName: vgpu-manager-slices
  validationActions: [Deny]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: vgpu-manager-events
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], resources: [events], operations: [CREATE, UPDATE, DELETE]}
  matchConditions:
    - name: by-dra-plugin
      expression: request.userInfo.username.matches('^system:serviceaccount:[^:]+:vgpu-manager$')
  variables:
    - name: node
      expression: request.userInfo.extra[?'authentication.kubernetes.io/node-name'][?0].orValue('')
  validations:
    - expression: variables.node != ''
      message: the token names no node; dra-plugin needs the token of a pod that runs on a node
      reason: Forbidden
    - expression: request.namespace != 'kube-system'
      message: dra-plugin may not write Events in kube-system
      reason: Forbidden
    # `dyn` keeps the API server from checking the fields' names against events.k8s.io too, where they are others.
    - expression: >-
        [dyn(object), dyn(oldObject)].all(event, event == null ||
        event.source.component == 'vgpu-dra-plugin' && event.source.host == variables.node &&
        event.reportingComponent == 'vgpu-dra-plugin' && event.reportingInstance == variables.node)
      message: dra-plugin may write only Events that name vgpu-dra-plugin and its own node as their source
      reason: Forbidden
    - expression: >-
        object == null || dyn(object).involvedObject.kind in ['Pod', 'ResourceClaim'] ||
        dyn(object).involvedObject.kind == 'Node' && dyn(object).involvedObject.name == variables.node
      message: dra-plugin may write only Events about pods, ResourceClaims and its own node
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: vgpu-manager-events
spec:
  policyName: vgpu-manager-events
  validationActions: [Deny]
---
# Before Kubernetes 1.36, the permission to update a claim's status includes its allocation and the entries of other drivers. The
# API server itself ignores changes to the metadata and the spec in a status update.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: vgpu-manager-usage
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - {apiGroups: [resource.k8s.io], apiVersions: [v1], resources: [resourceclaims/status], operations: [UPDATE]}
  matchConditions:
    - name: by-dra-plugin
      expression: request.userInfo.username.matches('^system:serviceaccount:[^:]+:vgpu-manager$')
  variables:
    - name: node
      expression: request.userInfo.extra[?'authentication.kubernetes.io/node-name'][?0].orValue('')
  validations:
    - expression: variables.node != ''
      message: the token names no node; dra-plugin needs the token of a pod that runs on a node
      reason: Forbidden
    # A node's pool has the node's name.
    - expression: >-
        oldObject.?status.?allocation.?devices.?results.orValue([])
        .exists(result, result.driver == 'manager.nvidia.com' && result.pool == variables.node)
      message: dra-plugin may update only ResourceClaims that are allocated a GPU of its own node
      reason: Forbidden
    - expression: >-
        object.?status.?allocation == oldObject.?status.?allocation && object.?status.?reservedFor == oldObject.?status.?reservedFor
      message: dra-plugin may not change the allocation or the reservations of a ResourceClaim
      reason: Forbidden
    - expression: >-
        object.?status.?devices.orValue([]).filter(entry, entry.driver != 'manager.nvidia.com') ==
        oldObject.?status.?devices.orValue([]).filter(entry, entry.driver != 'manager.nvidia.com')
      message: dra-plugin may change only the entries of the driver manager.nvidia.com in status.devices
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: vgpu-manager-usage
spec:
  policyName: vgpu-manager-usage
  validationActions: [Deny]
