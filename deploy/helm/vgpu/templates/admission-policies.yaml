{{- /* Generated from deploy/kustomize/base by `make chart`. Do not edit. */}}
{{- if not .Values.devicePluginOnly }}
# What dra-plugin may write, where RBAC allows too much: RBAC cannot tell one node from another. The token of a pod names the node
# of the pod, so these policies tie dra-plugin to its own node. They match the name of the service account in rbac.yaml in any
# namespace, because an overlay's `namespace` does not change expressions.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: vgpu-manager-slices
  labels:
    app.kubernetes.io/name: vgpu-manager
    app.kubernetes.io/part-of: vgpu-manager
    {{- include "vgpu.labels" . | nindent 4 }}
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
  labels:
    app.kubernetes.io/name: vgpu-manager
    app.kubernetes.io/part-of: vgpu-manager
    {{- include "vgpu.labels" . | nindent 4 }}
spec:
  policyName: vgpu-manager-slices
  validationActions: [Deny]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: vgpu-manager-events
  labels:
    app.kubernetes.io/name: vgpu-manager
    app.kubernetes.io/part-of: vgpu-manager
    {{- include "vgpu.labels" . | nindent 4 }}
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
  labels:
    app.kubernetes.io/name: vgpu-manager
    app.kubernetes.io/part-of: vgpu-manager
    {{- include "vgpu.labels" . | nindent 4 }}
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
  labels:
    app.kubernetes.io/name: vgpu-manager
    app.kubernetes.io/part-of: vgpu-manager
    {{- include "vgpu.labels" . | nindent 4 }}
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
  labels:
    app.kubernetes.io/name: vgpu-manager
    app.kubernetes.io/part-of: vgpu-manager
    {{- include "vgpu.labels" . | nindent 4 }}
spec:
  policyName: vgpu-manager-usage
  validationActions: [Deny]
---
# This is not beside device-plugin, because alone that also runs on clusters without admission policies.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: vgpu-manager-device-plugin-events
  labels:
    app.kubernetes.io/name: vgpu-manager
    app.kubernetes.io/part-of: vgpu-manager
    {{- include "vgpu.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], resources: [events], operations: [CREATE]}
  matchConditions:
    - name: by-device-plugin
      expression: request.userInfo.username.matches('^system:serviceaccount:[^:]+:vgpu-device-plugin$')
  variables:
    - name: node
      expression: request.userInfo.extra[?'authentication.kubernetes.io/node-name'][?0].orValue('')
  validations:
    - expression: >-
        variables.node != '' && request.namespace == 'default' && [dyn(object)].all(event,
        event.involvedObject.kind == 'Node' && event.involvedObject.name == variables.node &&
        event.source.component == 'vgpu-device-plugin' && event.source.host == variables.node &&
        event.reportingComponent == 'vgpu-device-plugin' && event.reportingInstance == variables.node)
      message: device-plugin may create only Events about its own node that name vgpu-device-plugin and that node as their source
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: vgpu-manager-device-plugin-events
  labels:
    app.kubernetes.io/name: vgpu-manager
    app.kubernetes.io/part-of: vgpu-manager
    {{- include "vgpu.labels" . | nindent 4 }}
spec:
  policyName: vgpu-manager-device-plugin-events
  validationActions: [Deny]
---
# Rejects a request for a GPU or a share of one that cannot be intended, such as `memory: 8192`, which is 8 KiB. Its author reads why
# as the answer to `kubectl apply`. Without the policy the scheduler gives the least share, or finds no GPU and does not say why.
#
# The policy validates only requests of our DeviceClasses for shares and whole GPUs. If you have other classes, add their names.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: vgpu-manager-requests
  labels:
    app.kubernetes.io/name: vgpu-manager
    app.kubernetes.io/part-of: vgpu-manager
    {{- include "vgpu.labels" . | nindent 4 }}
spec:
  # dra-plugin rejects such a claim too, when its pod starts. So a fault of the policy need not stop the claims of others.
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      - apiGroups: [resource.k8s.io]
        apiVersions: [v1]
        resources: [resourceclaims, resourceclaimtemplates]
        operations: [CREATE]
  variables:
    # `dyn` keeps the API server from checking the fields' names against both kinds.
    - name: requests
      expression: >-
        (request.resource.resource == 'resourceclaims' ? dyn(object).spec : dyn(object).spec.spec).?devices.?requests.orValue([])
    # A list for each request: the request itself, or its alternatives.
    - name: wishes
      expression: >-
        variables.requests.map(r, has(r.exactly) ? [r.exactly] : r.?firstAvailable.orValue([]))
    # The capacities that are asked for, in the same lists, by their short names.
    - name: shares
      expression: >-
        variables.wishes.map(all, all.filter(wish, wish.deviceClassName in ['vgpu-manager', 'vgpu-memory-only'])
        .map(wish, wish.?capacity.?requests.orValue({})).map(share, {
        ?'memory': share[?'memory'].or(share[?'manager.nvidia.com/memory']),
        ?'cores': share[?'cores'].or(share[?'manager.nvidia.com/cores'])}))
    # What is asked of whole GPUs, and only a share has.
    - name: parts
      expression: >-
        variables.wishes.map(all, all.filter(wish, wish.deviceClassName == 'gpu-manager')
        .map(wish, wish.?capacity.?requests.orValue({}).filter(name, !(name in ['memory', 'manager.nvidia.com/memory'])))
        .filter(names, names.size() > 0)).filter(all, all.size() > 0)
    # The capacity `spread` is only for the alternatives that the webhook adds: docs/operate/placement.md.
    - name: misspelt
      expression: >-
        variables.wishes.map(all, all.filter(wish, wish.deviceClassName in ['vgpu-manager', 'vgpu-memory-only'])
        .map(wish, wish.?capacity.?requests.orValue({}).filter(name,
        !(name in ['cores', 'memory', 'manager.nvidia.com/cores', 'manager.nvidia.com/memory'] ||
        name == 'spread' && wish.?name.orValue('').startsWith('spread-'))))
        .filter(names, names.size() > 0)).filter(all, all.size() > 0)
    - name: memory
      expression: >-
        variables.shares.map(all, all.filter(share, 'memory' in share && quantity(share.memory).isLessThan(quantity('256Mi')))
        .map(share, share.memory)).filter(all, all.size() > 0)
    - name: cores
      expression: >-
        variables.shares.map(all, all.filter(share, 'cores' in share && (quantity(share.cores).isLessThan(quantity('1')) ||
        quantity(share.cores).isGreaterThan(quantity('100')) || !quantity(share.cores).isInteger()))
        .map(share, share.cores)).filter(all, all.size() > 0)
    # A borrower's maximum, if there is one: docs/use/borrowing.md.
    - name: maximum
      expression: >-
        (request.resource.resource == 'resourceclaims' ? dyn(object) : dyn(object).spec)
        .?metadata.?annotations[?'manager.nvidia.com/max-memory']
    # The memory of the shares that are above it.
    - name: aboveMaximum
      expression: >-
        !variables.maximum.hasValue() || !isQuantity(variables.maximum.value()) ? [] : variables.shares.map(all,
        all.filter(share, 'memory' in share && quantity(share.memory).isGreaterThan(quantity(variables.maximum.value())))
        .map(share, share.memory)).filter(all, all.size() > 0)
    # Kubernetes 1.38 allows the driver's prefix. A policy cannot read the version, so the Helm chart or a patch sets this.
    - {name: allowsPrefix, expression: '{{ semverCompare ">=1.38.0-0" .Capabilities.KubeVersion.Version }}'}
    # The short names of the capacities with a prefix that the scheduler would never allocate.
    - name: prefixed
      expression: >-
        ['memory', 'cores'].filter(name, variables.wishes.exists(all, all.exists(wish,
        ('manager.nvidia.com/' + name) in wish.?capacity.?requests.orValue({}) &&
        (!variables.allowsPrefix || name in wish.capacity.requests))))
  validations:
    - expression: variables.prefixed.size() == 0
      messageExpression: >-
        'write the capacity ' + variables.prefixed[0] + ' once, and without the prefix manager.nvidia.com/'
    - expression: variables.misspelt.size() == 0
      messageExpression: >-
        'a share of a GPU has no capacity ' + variables.misspelt[0][0][0] + '; it has cores and memory'
    - expression: variables.memory.size() == 0
      # For an amount that is no whole number, such as 8192m, the expression fails, and the message counts.
      message: the minimum for a GPU share is 256Mi of memory; write the amount with a unit, such as 8Gi
      messageExpression: >-
        'memory is ' + variables.memory[0][0] + ', but the minimum for a GPU share is 256Mi' +
        [quantity(variables.memory[0][0]).asInteger()].map(n, n > 0 && n < 256 ? '; did you mean ' + string(n) + 'Gi?' :
        n >= 256 && n <= 1048576 ? '; did you mean ' + string(n) + 'Mi?' : '')[0]
    - expression: variables.cores.size() == 0
      messageExpression: >-
        'cores is ' + string(quantity(variables.cores[0][0]).asApproximateFloat()) +
        '; it is the percentage of the compute of a GPU, a whole number from 1 to 100'
    - expression: isQuantity(variables.maximum.orValue('0'))
      message: the annotation manager.nvidia.com/max-memory is not a size; write an amount with a unit, such as 8Gi
    - expression: variables.aboveMaximum.size() == 0
      messageExpression: >-
        'the annotation manager.nvidia.com/max-memory is ' + variables.maximum.value() + ', which is below the share of ' +
        variables.aboveMaximum[0][0] + '; the maximum includes the share, so write a larger amount with its unit, or remove it'
    - expression: variables.parts.size() == 0
      messageExpression: >-
        'a whole GPU has no capacity ' + variables.parts[0][0][0] + '; for a part of a GPU use the device class vgpu-manager'
    # The scheduler allocates the device `admin` to any claim. Only adminAccess requires the namespace's label.
    - expression: >-
        variables.wishes.all(all, all.all(wish, wish.deviceClassName != 'gpu-admin' || wish.?adminAccess.orValue(false)))
      message: >-
        the device class gpu-admin gives access to all GPUs of a node; set adminAccess: true in the request, which requires the
        label resource.kubernetes.io/admin-access=true on the namespace, or use another device class
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: vgpu-manager-requests
  labels:
    app.kubernetes.io/name: vgpu-manager
    app.kubernetes.io/part-of: vgpu-manager
    {{- include "vgpu.labels" . | nindent 4 }}
spec:
  policyName: vgpu-manager-requests
  validationActions: [Deny]
---
# Rejects a pod whose short form the webhook has not converted. It would stay Pending, and with a nodeName it would run without a
# GPU, because kubelet ignores extended resources that its node lacks. Policies run after all mutating webhooks.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: vgpu-manager-short-form
  labels:
    app.kubernetes.io/name: vgpu-manager
    app.kubernetes.io/part-of: vgpu-manager
    {{- include "vgpu.labels" . | nindent 4 }}
spec:
  # Every new pod is evaluated, so an error in the policy must not reject it.
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [pods]
        operations: [CREATE]
  matchConditions:
    # Rejecting a mirror pod would only hide its static pod, which runs anyway. A pod that merely has this annotation never runs.
    - name: is-not-a-mirror-pod
      expression: "!('kubernetes.io/config.mirror' in object.metadata.?annotations.orValue({}))"
  variables:
    # The containers that were sent with the short form, and have lost both it and the record of its conversion. The webhook cannot
    # recognize them. `managedFields` lists what the client sent, and admission does not change it.
    - name: lost
      expression: >-
        (object.spec.containers + object.spec.?initContainers.orValue([])).filter(container,
        dyn(object.metadata).?managedFields.orValue([]).exists(entry, ['f:containers', 'f:initContainers'].exists(kind,
        entry.?fieldsV1[?'f:spec'][?kind][?('k:{"name":"' + container.name + '"}')][?'f:resources'][?'f:limits'].orValue({})
        .exists(key, key in ['f:manager.nvidia.com/memory', 'f:manager.nvidia.com/memory-percent']))) &&
        !dyn(container).?resources.?limits.orValue({}).exists(name, name.startsWith('manager.nvidia.com/')) &&
        !object.metadata.?annotations[?'manager.nvidia.com/short-form'].orValue('').contains('"' + container.name + '":') &&
        dyn(container).?resources.?claims.orValue([]).size() == 0)
  validations:
    # `dyn` is needed because the type checker takes containers and init containers for different types.
    - expression: >-
        !(dyn(object.spec).containers + dyn(object.spec).?initContainers.orValue([])).exists(container,
        ['memory', 'memory-percent', 'max-memory', 'cores', 'count'].exists(name,
        dyn(container).?resources.?limits[?('manager.nvidia.com/' + name)].orValue('0') != '0'))
      message: >-
        manager.nvidia.com/memory was not converted to a claim, so the pod would get no GPU; that needs components/webhook (Helm:
        components.webhook=true), which skips kube-system, its own namespace, and namespaces with the label
        manager.nvidia.com/webhook=off, and misses limits that a later mutating webhook adds; use another namespace, or a
        ResourceClaimTemplate: docs/use/claims.md
    - expression: variables.lost.size() == 0
      messageExpression: >-
        'container ' + variables.lost[0].name + ' would run without its GPU share; another mutating webhook has probably removed ' +
        'its limits or claims; update that webhook, or exclude this pod from it: docs/operate/webhook.md#other-webhooks'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: vgpu-manager-short-form
  labels:
    app.kubernetes.io/name: vgpu-manager
    app.kubernetes.io/part-of: vgpu-manager
    {{- include "vgpu.labels" . | nindent 4 }}
spec:
  policyName: vgpu-manager-short-form
  validationActions: [Deny]
---
# Kubernetes keeps an allocated claim only by a finalizer, which the role `edit` can remove. Without its claim, a running pod keeps
# its GPU, but the scheduler, quotas and budgets no longer count it.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: vgpu-manager-claim-protection
  labels:
    app.kubernetes.io/name: vgpu-manager
    app.kubernetes.io/part-of: vgpu-manager
    {{- include "vgpu.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - {apiGroups: [resource.k8s.io], apiVersions: [v1], resources: [resourceclaims], operations: [UPDATE, DELETE]}
  matchConditions:
    # Also without a reservation: the scheduler adds the finalizer only when it allocates the claim.
    - name: is-allocated
      expression: oldObject.?status.?allocation.?devices.?results.orValue([]).exists(result, result.driver == 'manager.nvidia.com')
    - name: removes-the-finalizer
      expression: >-
        request.operation != 'UPDATE' ||
        'resource.kubernetes.io/delete-protection' in oldObject.metadata.?finalizers.orValue([]) &&
        !('resource.kubernetes.io/delete-protection' in object.metadata.?finalizers.orValue([]))
    # An administrator's `kubectl replace` drops the finalizer, and Kubernetes does not add it again.
    - name: deletes-a-reserved-claim-without-the-finalizer
      expression: >-
        request.operation != 'DELETE' ||
        size(oldObject.?status.?reservedFor.orValue([])) > 0 &&
        !('resource.kubernetes.io/delete-protection' in oldObject.metadata.?finalizers.orValue([]))
  validations:
    # Schedulers, kube-controller-manager and cluster administrators can deallocate the claim anyway.
    - expression: >-
        request.operation != 'UPDATE' ||
        ['update', 'patch'].exists(verb, authorizer.group('resource.k8s.io').resource('resourceclaims').subresource('status')
        .namespace(request.namespace).name(request.name).check(verb).allowed())
      reason: Forbidden
      message: >-
        this claim is allocated a GPU, so it must keep the finalizer resource.kubernetes.io/delete-protection; delete the pods in
        its status.reservedFor, and Kubernetes removes the finalizer; to change its metadata, use kubectl apply instead of replace
    # A scheduler deletes the claim of an extended resource after a failed binding, and an administrator may use --force. Both
    # may bind pods. The garbage collector may not: it would delete any claim whose owner a user has changed.
    - expression: >-
        request.operation != 'DELETE' ||
        ('resource.kubernetes.io/extended-resource-claim' in oldObject.metadata.?annotations.orValue({}) ||
        request.?options.?gracePeriodSeconds.orValue(1) == 0) &&
        authorizer.group('').resource('pods').subresource('binding').namespace(request.namespace).check('create').allowed()
      reason: Forbidden
      message: >-
        this claim is in use and has lost the finalizer resource.kubernetes.io/delete-protection, so deleting it would release
        the GPU of a running pod; delete the pods in its status.reservedFor first
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: vgpu-manager-claim-protection
  labels:
    app.kubernetes.io/name: vgpu-manager
    app.kubernetes.io/part-of: vgpu-manager
    {{- include "vgpu.labels" . | nindent 4 }}
spec:
  policyName: vgpu-manager-claim-protection
  validationActions: [Deny]
---
# A claim with an Extension configuration changes the GPU limits of a running pod, so its author must be allowed to patch that pod.
# Not `pods/resize`: the built-in role `edit` lacks it. The spec of a claim or template is immutable, so CREATE is sufficient.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: vgpu-manager-extensions
  labels:
    app.kubernetes.io/name: vgpu-manager
    app.kubernetes.io/part-of: vgpu-manager
    {{- include "vgpu.labels" . | nindent 4 }}
spec:
  # dra-plugin does not know who created a claim, so it cannot repeat this check.
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [resource.k8s.io]
        apiVersions: [v1]
        resources: [resourceclaims, resourceclaimtemplates]
        operations: [CREATE]
  matchConditions:
    # It cannot patch pods, and only copies templates, which this policy has validated.
    - name: not-the-controller-manager
      expression: >-
        !(request.userInfo.username in
        ['system:serviceaccount:kube-system:resource-claim-controller', 'system:kube-controller-manager'])
  variables:
    # `dyn` keeps the API server from checking the fields' names against both kinds.
    - name: extensions
      expression: >-
        (request.resource.resource == 'resourceclaims' ? dyn(object).spec : dyn(object).spec.spec).?devices.?config.orValue([])
        .filter(c, c.?opaque.?driver.orValue('') == 'manager.nvidia.com' && c.opaque.parameters.?kind.orValue('') == 'Extension')
        .map(c, c.opaque.parameters)
    # Only one target is supported, and the CEL cost limit allows only two authorization checks per expression.
    - name: pod
      expression: >-
        variables.extensions.size() == 1 && has(variables.extensions[0].pod) && type(variables.extensions[0].pod) == string ?
        string(variables.extensions[0].pod) : ''
  validations:
    - expression: variables.extensions.size() == 0 || variables.pod != ''
      message: a claim can have only one Extension configuration, and its field `pod` must be the name of the target pod
    - expression: >-
        variables.pod == '' ||
        authorizer.group('').resource('pods').namespace(request.namespace).name(variables.pod).check('patch').allowed()
      reason: Forbidden
      message: changing the GPUs of a pod requires permission to patch it; ask an administrator of the namespace
      messageExpression: >-
        'user ' + request.userInfo.username + ' cannot patch pod ' + request.namespace + '/' + variables.pod +
        ', which is required to change its GPUs; ask an administrator of the namespace'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: vgpu-manager-extensions
  labels:
    app.kubernetes.io/name: vgpu-manager
    app.kubernetes.io/part-of: vgpu-manager
    {{- include "vgpu.labels" . | nindent 4 }}
spec:
  policyName: vgpu-manager-extensions
  validationActions: [Deny]
---
# `kubectl vgpu resize` gives an extension and its companion an owner. Backup tools drop it, and the restored target has a new UID,
# so these objects would reserve a share that no pod can use.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: vgpu-manager-companions
  labels:
    app.kubernetes.io/name: vgpu-manager
    app.kubernetes.io/part-of: vgpu-manager
    {{- include "vgpu.labels" . | nindent 4 }}
spec:
  # dra-plugin releases such a share too, but only after the scheduler has allocated it.
  failurePolicy: Ignore
  matchConstraints:
    objectSelector:
      matchExpressions:
        - {key: app.kubernetes.io/name, operator: In, values: [vgpu-extension]}
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], resources: [pods], operations: [CREATE]}
      - {apiGroups: [resource.k8s.io], apiVersions: [v1], resources: [resourceclaims], operations: [CREATE]}
  validations:
    - expression: object.metadata.?ownerReferences.orValue([]).size() > 0
      reason: Forbidden
      message: >-
        this object belongs to a resize or attach of one pod, and cannot be restored or copied without its owner; skip it, and
        run `kubectl vgpu resize` or `kubectl vgpu attach` on the new pod: docs/operate/backup.md
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: vgpu-manager-companions
  labels:
    app.kubernetes.io/name: vgpu-manager
    app.kubernetes.io/part-of: vgpu-manager
    {{- include "vgpu.labels" . | nindent 4 }}
spec:
  policyName: vgpu-manager-companions
  validationActions: [Deny]
{{- end }}
