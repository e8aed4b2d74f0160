# A ResourceQuota on GPUs counts only some of the ways to get one. So a namespace with such a quota gets only what that quota
# counts, until it has GPU budgets for what the quota measures: docs/operate/webhook.md#resourcequotas.
# shared/kube/src/vgpu_kube/pods/quota_keys.py explains `missingBudgets`. It has the keys, which `make chart` writes here.
#
# Each quota of the namespace is the parameter of one evaluation, so a namespace without quotas costs nothing. Scopes are ignored,
# because a claim does not show its pod's.
#
# This policy is for the pods that the webhook has converted. Their claims do not show which resource names the pod had.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: vgpu-manager-quota-pods
spec:
  # Pods without GPUs are evaluated too, so an error in the policy must not reject them.
  failurePolicy: Ignore
  paramKind: {apiVersion: v1, kind: ResourceQuota}
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], resources: [pods], operations: [CREATE]}
    namespaceSelector:
      matchExpressions:
        - {key: kubernetes.io/metadata.name, operator: NotIn, values: [kube-system, vgpu-manager]}
  matchConditions:
    - name: has-a-generated-claim
      expression: >-
        object.spec.?resourceClaims.orValue([]).exists(claim, claim.?resourceClaimTemplateName.orValue('').matches('^vgpu-[0-9a-f]{16}$'))
  variables:
    - {name: hard, expression: "dyn(params).spec.?hard.orValue({})"}
    - name: limitsGpus
      expression: >-
        variables.hard.exists(key,
        key.matches('^requests[.]nvidia[.]com/(v?gpu|mig-)|^limits[.]nvidia[.]com/gpu(mem|cores)$|^(v?gpu-manager|mig-manager[^/]*|(gpu|mig)[.]nvidia[.]com)[.]deviceclass[.]resource[.]k8s[.]io/devices$|^requests[.]deviceclass[.]resource[.]kubernetes[.]io/(v?gpu-manager|mig-manager[^/]*|(gpu|mig)[.]nvidia[.]com)$'))
    - name: limitsShortForm
      expression: variables.hard.exists(key, key.matches('^(requests[.]|limits[.])?manager[.]nvidia[.]com/(memory|cores|count)$'))
    # Without components/old-names, which sets this, nothing counts a pod with its label.
    - {name: convertsOldNames, expression: "false"}
    # The webhook charges a pod to these quotas by its label.
    - {name: labels, expression: "object.metadata.?labels.orValue({})"}
    # A quota on HAMi's names does not count vgpu-manager's, and the reverse. One on gpu.shared counts neither.
    - name: countsOldNames
      expression: >-
        'manager.nvidia.com/old-names' in variables.labels && variables.hard.exists(key,
        variables.labels['manager.nvidia.com/old-names'] == 'vgpu-manager' ? key.matches('^requests[.][^/]+/vgpu-(number|cores|memory)$') :
        key.matches('^requests[.]nvidia[.]com/(gpu([^.]|$)|vgpu([^-]|$))|^limits[.]nvidia[.]com/gpu(mem|cores)$'))
    - {name: budgets, expression: "namespaceObject.metadata.?labels.orValue({})"}
    - {name: limitsCores, expression: "dyn(params).spec.?hard.orValue({}).exists(key, key.matches('nvidia[.]com/.*cores'))"}
    - name: missingBudgets
      expression: >-
        (!('manager.nvidia.com/gpu-memory-budget' in variables.budgets) &&
        (dyn(params).spec.?hard.orValue({}).exists(key, key.matches('nvidia[.]com/.*mem')) ||
        !variables.limitsCores && !('manager.nvidia.com/gpu-cores-budget' in variables.budgets)) ?
        ' manager.nvidia.com/gpu-memory-budget=SIZE' : '') +
        (variables.limitsCores && !('manager.nvidia.com/gpu-cores-budget' in variables.budgets) ?
        ' manager.nvidia.com/gpu-cores-budget=PERCENT' : '')
  validations:
    - expression: >-
        variables.missingBudgets == '' ||
        variables.limitsShortForm && 'manager.nvidia.com/short-form' in variables.labels ||
        variables.limitsGpus && variables.convertsOldNames && variables.countsOldNames &&
        !('manager.nvidia.com/short-form' in variables.labels) ||
        !variables.limitsShortForm && (!variables.limitsGpus || 'vgpu-manager.deviceclass.resource.k8s.io/devices' in variables.hard)
      reason: Forbidden
      messageExpression: >-
        'the ResourceQuota ' + params.metadata.name + ' limits the GPUs of this namespace, but cannot count this request; an ' +
        'administrator can allow it with a budget: kubectl label namespace ' + request.namespace + variables.missingBudgets
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: vgpu-manager-quota-pods
spec:
  policyName: vgpu-manager-quota-pods
  paramRef: {selector: {}, parameterNotFoundAction: Allow}
  validationActions: [Deny]
---
# This one is for all other claims, including resizes. It knows our DeviceClasses by name. A claim for another class, or one that is
# older than the quota, is denied when the scheduler allocates it one of our GPUs.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: vgpu-manager-quota-claims
spec:
  failurePolicy: Fail
  paramKind: {apiVersion: v1, kind: ResourceQuota}
  matchConstraints:
    resourceRules:
      - {apiGroups: [resource.k8s.io], apiVersions: [v1], resources: [resourceclaims, resourceclaimtemplates], operations: [CREATE]}
      - {apiGroups: [resource.k8s.io], apiVersions: [v1], resources: [resourceclaims/status], operations: [UPDATE]}
    namespaceSelector:
      matchExpressions:
        - {key: kubernetes.io/metadata.name, operator: NotIn, values: [kube-system, vgpu-manager]}
  matchConditions:
    - name: is-new-or-unallocated
      expression: oldObject == null || !dyn(oldObject).?status.?allocation.hasValue()
  variables:
    - {name: hard, expression: "dyn(params).spec.?hard.orValue({})"}
    - name: limitsGpus
      expression: >-
        variables.hard.exists(key,
        key.matches('^requests[.]nvidia[.]com/(v?gpu|mig-)|^limits[.]nvidia[.]com/gpu(mem|cores)$|^(v?gpu-manager|mig-manager[^/]*|(gpu|mig)[.]nvidia[.]com)[.]deviceclass[.]resource[.]k8s[.]io/devices$|^requests[.]deviceclass[.]resource[.]kubernetes[.]io/(v?gpu-manager|mig-manager[^/]*|(gpu|mig)[.]nvidia[.]com)$'))
    - name: limitsShortForm
      expression: variables.hard.exists(key, key.matches('^(requests[.]|limits[.])?manager[.]nvidia[.]com/(memory|cores|count)$'))
    # Kubernetes then counts the class gpu-manager as nvidia.com/gpu. components/extended-resource sets this.
    - {name: servesExtendedResource, expression: "false"}
    - name: requests
      expression: >-
        (request.resource.resource == 'resourceclaims' ? dyn(object).spec : dyn(object).spec.spec).?devices.?requests.orValue([])
    - name: allocated
      expression: >-
        dyn(object).?status.?allocation.?devices.?results.orValue([])
        .filter(result, result.driver == 'manager.nvidia.com' && result.device != 'hotplug').map(result, result.request)
    # The classes through which the claim gets our GPUs. Admin access occupies none.
    - name: classes
      expression: >-
        variables.requests.map(r, has(r.exactly) ? [r.exactly].filter(one, !one.?adminAccess.orValue(false) &&
        (oldObject == null || r.name in variables.allocated)) :
        r.?firstAvailable.orValue([]).filter(one, oldObject == null || (r.name + '/' + one.name) in variables.allocated))
        .flatten().map(one, string(one.deviceClassName))
        .filter(name, oldObject != null || name.matches('^(vgpu-manager|vgpu-memory-only|gpu-manager|mig-manager(-.*)?)$'))
    # Only the webhook and the claim controller create such objects. The webhook's entry claim-quota compares a claim with its pod.
    # The claim of several containers has their names as its requests, and the annotation request-annotations.
    - name: isConverted
      expression: >-
        variables.classes.all(name, name in ['vgpu-manager', 'vgpu-memory-only', 'mig-manager']) &&
        (request.resource.resource == 'resourceclaimtemplates' ?
        request.userInfo.username.matches('^system:serviceaccount:[^:]+:vgpu-webhook$') && request.userInfo.username.split(':')[2] != request.namespace :
        'velero.io/exclude-from-backup' in object.metadata.?labels.orValue({}) &&
        ('manager.nvidia.com/request-annotations' in object.metadata.?annotations.orValue({}) ||
        variables.requests.all(r, r.name.matches('^vgpu(-[0-9]+)?$'))) && (oldObject != null || request.userInfo.username in
        ['system:serviceaccount:kube-system:resource-claim-controller', 'system:kube-controller-manager']))
    # The scheduler's claim for a pod's nvidia.com/gpu or MIG resource. A quota treats that pod as it does on any other node.
    - name: isForExtendedResource
      expression: >-
        variables.servesExtendedResource && 'resource.kubernetes.io/extended-resource-claim' in object.metadata.?annotations.orValue({}) &&
        variables.classes.all(name, name.matches('^(gpu-manager|mig-manager-.*)$')) &&
        authorizer.group('').resource('pods').subresource('binding').namespace(request.namespace).check('create').allowed()
    - {name: budgets, expression: "namespaceObject.metadata.?labels.orValue({})"}
    - {name: limitsCores, expression: "dyn(params).spec.?hard.orValue({}).exists(key, key.matches('nvidia[.]com/.*cores'))"}
    - name: missingBudgets
      expression: >-
        (!('manager.nvidia.com/gpu-memory-budget' in variables.budgets) &&
        (dyn(params).spec.?hard.orValue({}).exists(key, key.matches('nvidia[.]com/.*mem')) ||
        !variables.limitsCores && !('manager.nvidia.com/gpu-cores-budget' in variables.budgets)) ?
        ' manager.nvidia.com/gpu-memory-budget=SIZE' : '') +
        (variables.limitsCores && !('manager.nvidia.com/gpu-cores-budget' in variables.budgets) ?
        ' manager.nvidia.com/gpu-cores-budget=PERCENT' : '')
  validations:
    - expression: >-
        variables.missingBudgets == '' ||
        !variables.limitsGpus && !variables.limitsShortForm || variables.classes.all(name,
        !variables.limitsShortForm && (name + '.deviceclass.resource.k8s.io/devices') in variables.hard ||
        name == 'gpu-manager' && variables.servesExtendedResource && 'requests.nvidia.com/gpu' in variables.hard) ||
        variables.isConverted || variables.isForExtendedResource
      reason: Forbidden
      messageExpression: >-
        'the ResourceQuota ' + params.metadata.name + ' limits the GPUs of this namespace, but cannot count this request; an ' +
        'administrator can allow it with a budget: kubectl label namespace ' + request.namespace + variables.missingBudgets
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: vgpu-manager-quota-claims
spec:
  policyName: vgpu-manager-quota-claims
  paramRef: {selector: {}, parameterNotFoundAction: Allow}
  validationActions: [Deny]
---
# The webhook charges a converted pod by its label and annotation. The policy above recognizes the pod's claim by its metadata,
# and that claim is counted only through the pod. So under a quota, this metadata is immutable, and no other pod gets the claim.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: vgpu-manager-quota-marks
spec:
  # An error in the policy must not keep a finalizer on a pod or claim.
  failurePolicy: Ignore
  paramKind: {apiVersion: v1, kind: ResourceQuota}
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], resources: [pods], operations: [UPDATE]}
      - {apiGroups: [resource.k8s.io], apiVersions: [v1], resources: [resourceclaims, resourceclaims/status], operations: [UPDATE]}
    namespaceSelector:
      matchExpressions:
        - {key: kubernetes.io/metadata.name, operator: NotIn, values: [kube-system, vgpu-manager]}
  matchConditions:
    # Legacy resource names are configurable, so any extended resource can be one.
    - name: quota-limits-gpus
      expression: >-
        dyn(params).spec.?hard.orValue({}).exists(key,
        key.matches('^requests[.]nvidia[.]com/(v?gpu|mig-)|^limits[.]nvidia[.]com/gpu(mem|cores)$|^(v?gpu-manager|mig-manager[^/]*|(gpu|mig)[.]nvidia[.]com)[.]deviceclass[.]resource[.]k8s[.]io/devices$|^requests[.]deviceclass[.]resource[.]kubernetes[.]io/(v?gpu-manager|mig-manager[^/]*|(gpu|mig)[.]nvidia[.]com)$') ||
        key.matches('^(requests[.]|limits[.])?manager[.]nvidia[.]com/(memory|cores|count)$') ||
        'manager.nvidia.com/old-names' in oldObject.metadata.?labels.orValue({}) && key.matches('^(requests|limits)[.][^/]+/'))
  variables:
    - {name: after, expression: dyn(object)}
    - {name: before, expression: dyn(oldObject)}
    - name: changedMarks
      expression: >-
        request.resource.resource != 'pods' ? [] : ['manager.nvidia.com/short-form', 'manager.nvidia.com/old-names'].filter(key,
        ['labels', 'annotations'].exists(kind, variables.before.metadata[?kind][?key].hasValue() &&
        variables.before.metadata[?kind][?key] != variables.after.metadata[?kind][?key]))
    # HAMi's `limits.` key charges a percentage, or all memory, by the largest GPU that these annotations allow.
    - name: changedChoices
      expression: >-
        !('manager.nvidia.com/old-names' in oldObject.metadata.?labels.orValue({})) ||
        !dyn(params).spec.hard.exists(key, key.matches('^limits[.][^/]+/')) ? [] :
        [variables.before, variables.after].map(pod, pod.metadata.?annotations.orValue({}).map(key, string(key))).flatten().filter(key,
        key.matches('/((in|ex)clude-gpu-|(no)?use-gpu)(type|uuid)$|/(memory-scheduler-policy|vgpu-mode)$') &&
        variables.before.metadata.?annotations[?key] != variables.after.metadata.?annotations[?key])
    - {name: requests, expression: "variables.before.spec.?devices.?requests.orValue([])"}
    - name: classes
      expression: >-
        variables.requests.map(r, has(r.exactly) ? [r.exactly] : r.?firstAvailable.orValue([])).flatten()
        .map(one, string(one.deviceClassName))
    - name: hasConvertedClasses
      expression: >-
        variables.requests.size() > 0 &&
        variables.classes.all(name, name in ['vgpu-manager', 'vgpu-memory-only', 'mig-manager'])
    - name: isMarked
      expression: >-
        [variables.before, variables.after].map(claim, 'velero.io/exclude-from-backup' in claim.metadata.?labels.orValue({}) &&
        ('manager.nvidia.com/request-annotations' in claim.metadata.?annotations.orValue({}) ||
        variables.requests.all(r, r.name.matches('^vgpu(-[0-9]+)?$'))))
    - name: owners
      expression: variables.before.metadata.?ownerReferences.orValue([]).map(owner, string(owner.uid))
    - {name: budgets, expression: "namespaceObject.metadata.?labels.orValue({})"}
    - {name: limitsCores, expression: "dyn(params).spec.?hard.orValue({}).exists(key, key.matches('nvidia[.]com/.*cores'))"}
    - name: missingBudgets
      expression: >-
        (!('manager.nvidia.com/gpu-memory-budget' in variables.budgets) &&
        (dyn(params).spec.?hard.orValue({}).exists(key, key.matches('nvidia[.]com/.*mem')) ||
        !variables.limitsCores && !('manager.nvidia.com/gpu-cores-budget' in variables.budgets)) ?
        ' manager.nvidia.com/gpu-memory-budget=SIZE' : '') +
        (variables.limitsCores && !('manager.nvidia.com/gpu-cores-budget' in variables.budgets) ?
        ' manager.nvidia.com/gpu-cores-budget=PERCENT' : '')
  validations:
    - expression: variables.missingBudgets == '' || variables.changedMarks.size() == 0
      reason: Forbidden
      messageExpression: >-
        'the ResourceQuota ' + params.metadata.name + ' counts this pod by the label and the annotation ' +
        variables.changedMarks[0] + ', so keep both; to change its GPUs, create a new pod'
    - expression: variables.missingBudgets == '' || variables.changedChoices.size() == 0
      reason: Forbidden
      messageExpression: >-
        'the ResourceQuota ' + params.metadata.name + ' counts this pod by the annotation ' + variables.changedChoices[0] +
        ', so do not change it; to change its GPUs, create a new pod'
    # The garbage collector may remove an owner.
    - expression: >-
        variables.missingBudgets == '' ||
        !variables.hasConvertedClasses || variables.isMarked[0] == variables.isMarked[1] && (!variables.isMarked[0] ||
        variables.after.metadata.?ownerReferences.orValue([]).all(owner, owner.uid in variables.owners))
      reason: Forbidden
      messageExpression: >-
        'the ResourceQuota ' + params.metadata.name + ' recognizes the claim of a converted pod by its owner and the label ' +
        'velero.io/exclude-from-backup, so do not change them' + (variables.requests.size() < 2 ? '' :
        ', and do not add or remove the annotation manager.nvidia.com/request-annotations')
    - expression: >-
        variables.missingBudgets == '' ||
        !variables.classes.exists(name, name.matches('^(gpu-manager|mig-manager-.*)$')) ||
        'resource.kubernetes.io/extended-resource-claim' in oldObject.metadata.?annotations.orValue({}) ||
        !('resource.kubernetes.io/extended-resource-claim' in object.metadata.?annotations.orValue({}))
      reason: Forbidden
      messageExpression: >-
        'the ResourceQuota ' + params.metadata.name + ' recognizes the claims of the scheduler by the annotation ' +
        'resource.kubernetes.io/extended-resource-claim, so do not add it'
    - expression: >-
        variables.missingBudgets == '' ||
        !variables.hasConvertedClasses || !variables.isMarked[0] || variables.after.?status.?reservedFor.orValue([]).all(user,
        user.uid in variables.owners || variables.before.?status.?reservedFor.orValue([]).exists(known, known.uid == user.uid))
      reason: Forbidden
      messageExpression: >-
        'the ResourceQuota ' + params.metadata.name + ' limits the GPUs of this namespace, but cannot count this request; an ' +
        'administrator can allow it with a budget: kubectl label namespace ' + request.namespace + variables.missingBudgets
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: vgpu-manager-quota-marks
spec:
  policyName: vgpu-manager-quota-marks
  paramRef: {selector: {}, parameterNotFoundAction: Allow}
  validationActions: [Deny]
  matchResources:
    resourceRules:
      - {apiGroups: [resource.k8s.io], apiVersions: [v1], resources: [resourceclaims, resourceclaims/status], operations: [UPDATE]}
---
# These two select the converted pods, so that no other pod is evaluated. A selector also matches the pod before the update.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: vgpu-manager-quota-marks-short-form
spec:
  policyName: vgpu-manager-quota-marks
  paramRef: {selector: {}, parameterNotFoundAction: Allow}
  validationActions: [Deny]
  matchResources:
    objectSelector:
      matchExpressions:
        - {key: manager.nvidia.com/short-form, operator: Exists}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: vgpu-manager-quota-marks-old-names
spec:
  policyName: vgpu-manager-quota-marks
  paramRef: {selector: {}, parameterNotFoundAction: Allow}
  validationActions: [Deny]
  matchResources:
    objectSelector:
      matchExpressions:
        - {key: manager.nvidia.com/old-names, operator: Exists}
