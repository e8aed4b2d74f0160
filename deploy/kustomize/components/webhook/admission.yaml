# What the API server asks the webhook about. Each entry has only what the webhook can say something of, so that the cluster does not
# depend on it: pods without GPUs never wait for it, nor do the namespaces of the system.
#
# The webhook itself writes into each entry whom to trust (`caBundle`) and where to ask (`path`). Only it and the API server know the
# path. The first part of an entry's name says which rules answer.
#
# A review may take nine tenths of its `timeoutSeconds`. The entries that fail closed make several requests in a row, and get 15 s.
# More would not do: all webhooks of a request share 34 s, and a hung webhook blocks a controller's worker for the whole timeout.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata:
  name: vgpu-manager
  annotations:
    # AKS would otherwise append to each namespaceSelector and take over the field, so that server-side apply conflicts. Its
    # system pods do not need that protection: the entries that fail closed match only GPU workloads or namespaces with a budget.
    admissions.enforcer/disabled: "true"
webhooks:
  - name: claims.manager.nvidia.com
    admissionReviewVersions: [v1]
    sideEffects: None
    # The node rejects the same later. So a claim need not wait for the webhook.
    failurePolicy: Ignore
    timeoutSeconds: 5
    clientConfig:
      service: {name: vgpu-webhook, namespace: vgpu-manager}
    namespaceSelector: &not-the-system
      matchExpressions:
        - {key: kubernetes.io/metadata.name, operator: NotIn, values: [kube-system, vgpu-manager]}
        - {key: manager.nvidia.com/webhook, operator: NotIn, values: ["off"]}
    rules:
      - apiGroups: [resource.k8s.io]
        apiVersions: [v1]
        resources: [resourceclaims, resourceclaimtemplates]
        operations: [CREATE]
  - name: pods.manager.nvidia.com
    admissionReviewVersions: [v1]
    sideEffects: None
    failurePolicy: Ignore
    timeoutSeconds: 5
    clientConfig:
      service: {name: vgpu-webhook, namespace: vgpu-manager}
    namespaceSelector: *not-the-system
    matchConditions:
      # The scheduler generates a claim for extended resources. Those that may be MIG devices are subject to the search limit.
      # `managedFields` lists the claims that the client sent, also if another webhook has dropped them.
      - name: has-claims
        expression: >-
          object.spec.?resourceClaims.orValue([]).size() > 0 ||
          object.metadata.?managedFields.orValue([]).exists(entry, entry.?fieldsV1[?'f:spec'][?'f:resourceClaims'].hasValue()) ||
          (object.spec.containers + object.spec.?initContainers.orValue([])).exists(one,
          one.?resources.?limits.orValue({}).exists(name, name.matches('^deviceclass[.]resource[.]kubernetes[.]io/|/.*mig')))
    rules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [pods]
        operations: [CREATE]
  # When the scheduler reserves a claim for a pod: what only the allocation tells, which is what an alternative became and which other
  # pods have the claim. The scheduler reports a rejection in an Event of the pod, and retries.
  - name: reservations.manager.nvidia.com
    admissionReviewVersions: [v1]
    sideEffects: None
    failurePolicy: Ignore
    timeoutSeconds: 5
    clientConfig:
      service: {name: vgpu-webhook, namespace: vgpu-manager}
    namespaceSelector: *not-the-system
    matchConditions:
      - name: for-one-more-pod
        expression: object.?status.reservedFor.orValue([]).size() > oldObject.?status.reservedFor.orValue([]).size()
      - name: left-something-open
        expression: object.?status.reservedFor.orValue([]).size() > 1 || object.spec.devices.?requests.orValue([]).exists(r, has(r.firstAvailable))
      - name: has-our-gpus
        expression: object.?status.allocation.devices.results.orValue([]).exists(r, r.driver == 'manager.nvidia.com')
    rules:
      - apiGroups: [resource.k8s.io]
        apiVersions: [v1]
        resources: [resourceclaims/status]
        operations: [UPDATE]
  # Budgets hold only if every claim is asked about. So these entries are for namespaces with a budget alone: without the webhook, no
  # claim is created there, and none elsewhere waits for it. The two entries never match the same namespace.
  - name: memory-budget.manager.nvidia.com
    admissionReviewVersions: [v1]
    sideEffects: NoneOnDryRun
    failurePolicy: Fail
    timeoutSeconds: 15
    clientConfig: &budgets
      service: {name: vgpu-webhook, namespace: vgpu-manager}
    namespaceSelector: &memory-budget
      matchExpressions:
        - {key: kubernetes.io/metadata.name, operator: NotIn, values: [kube-system, vgpu-manager]}
        - {key: manager.nvidia.com/webhook, operator: NotIn, values: ["off"]}
        - {key: manager.nvidia.com/gpu-memory-budget, operator: Exists}
    rules: &new-claims
      - apiGroups: [resource.k8s.io]
        apiVersions: [v1]
        resources: [resourceclaims, resourceclaimtemplates]
        operations: [CREATE]
  - name: cores-budget.manager.nvidia.com
    admissionReviewVersions: [v1]
    sideEffects: NoneOnDryRun
    failurePolicy: Fail
    timeoutSeconds: 15
    clientConfig: *budgets
    namespaceSelector: &only-cores-budget
      matchExpressions:
        - {key: kubernetes.io/metadata.name, operator: NotIn, values: [kube-system, vgpu-manager]}
        - {key: manager.nvidia.com/webhook, operator: NotIn, values: ["off"]}
        - {key: manager.nvidia.com/gpu-memory-budget, operator: DoesNotExist}
        - {key: manager.nvidia.com/gpu-cores-budget, operator: Exists}
    rules: *new-claims
  # Only warns. Warnings about a controller's pods go to the controller, where the author of the workload does not see them.
  - name: workloads.manager.nvidia.com
    admissionReviewVersions: [v1]
    sideEffects: None
    failurePolicy: Ignore
    timeoutSeconds: 5
    clientConfig:
      service: {name: vgpu-webhook, namespace: vgpu-manager}
    namespaceSelector: *not-the-system
    matchConditions:
      - name: has-no-controller
        expression: "!object.metadata.?ownerReferences.orValue([]).exists(owner, owner.?controller.orValue(false))"
      - name: has-new-spec
        expression: request.operation == 'CREATE' || object.spec != oldObject.spec
      - name: has-claims
        expression: object.spec.?jobTemplate.orValue(object).spec.?template.spec.resourceClaims.orValue([]).size() > 0
    rules:
      - {apiGroups: [apps], apiVersions: [v1], resources: [daemonsets, deployments, replicasets, statefulsets], operations: [CREATE, UPDATE]}
      - {apiGroups: [batch], apiVersions: [v1], resources: [cronjobs, jobs], operations: [CREATE, UPDATE]}
      - {apiGroups: [""], apiVersions: [v1], resources: [replicationcontrollers], operations: [CREATE, UPDATE]}
  # For pods that components/old-names has converted: rejects one that has lost its claims, and enforces ResourceQuotas.
  - name: old-names-quota.manager.nvidia.com
    admissionReviewVersions: [v1]
    sideEffects: NoneOnDryRun
    failurePolicy: Fail
    timeoutSeconds: 15
    clientConfig:
      service: {name: vgpu-webhook, namespace: vgpu-manager}
    namespaceSelector: *not-the-system
    matchConditions:
      # Another webhook may have dropped either of the two.
      - name: was-converted
        expression: >-
          'manager.nvidia.com/old-names' in object.metadata.?labels.orValue({}) ||
          'manager.nvidia.com/old-names' in object.metadata.?annotations.orValue({})
    rules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [pods]
        operations: [CREATE]
  # The claims of pods with a scheduling gate are charged when the scheduler allocates them. A tenant can make any claim look like
  # one of those, so every allocation of our GPUs is validated. Other status updates, such as a deallocation, never match.
  - name: memory-budget.allocations.manager.nvidia.com
    admissionReviewVersions: [v1]
    sideEffects: NoneOnDryRun
    failurePolicy: Fail
    timeoutSeconds: 15
    clientConfig: *budgets
    namespaceSelector: *memory-budget
    matchConditions: &allocates-our-gpus
      - name: was-not-allocated
        expression: "!oldObject.?status.allocation.hasValue()"
      - name: has-our-gpus
        expression: >-
          object.?status.allocation.devices.results.orValue([]).exists(r,
          r.driver == 'manager.nvidia.com' && r.device != 'hotplug' && !r.?adminAccess.orValue(false))
    rules: &claim-status
      - apiGroups: [resource.k8s.io]
        apiVersions: [v1]
        resources: [resourceclaims/status]
        operations: [UPDATE]
  - name: cores-budget.allocations.manager.nvidia.com
    admissionReviewVersions: [v1]
    sideEffects: NoneOnDryRun
    failurePolicy: Fail
    timeoutSeconds: 15
    clientConfig: *budgets
    namespaceSelector: *only-cores-budget
    matchConditions: *allocates-our-gpus
    rules: *claim-status
  # Only warns, about annotations, labels and resources that resemble ours. Objects without such a key do not wait for it.
  - name: metadata.manager.nvidia.com
    admissionReviewVersions: [v1]
    sideEffects: None
    failurePolicy: Ignore
    timeoutSeconds: 5
    clientConfig:
      service: {name: vgpu-webhook, namespace: vgpu-manager}
    namespaceSelector: *not-the-system
    matchConditions:
      # The controller of a mirror pod is its node. kubelet logs the warnings.
      - name: has-no-controller
        expression: >-
          !object.metadata.?ownerReferences.orValue([]).exists(owner, owner.?controller.orValue(false) && owner.kind != 'Node')
      - name: is-new-or-changed
        expression: >-
          request.operation == 'CREATE' || object.spec != oldObject.spec ||
          object.metadata.?annotations != oldObject.metadata.?annotations || object.metadata.?labels != oldObject.metadata.?labels
      # The second clause matches misspelt resources, and GPU resources of a pod that bypasses the scheduler.
      - name: has-a-key-like-ours
        expression: >-
          [object, object.spec, object.spec.?jobTemplate.orValue(object),
          object.spec.?jobTemplate.orValue(object).spec.?template.orValue(object)].exists(one,
          [one.?metadata.?annotations.orValue({}), one.?metadata.?labels.orValue({})].exists(keys, keys.exists(key,
          (key.matches('(?i)manager[.]nv|(nvidia|compute|vgpu).*pol|vgpu.?comp|nvidia.*(max.*mem|mem.*max)') ||
          key.matches('^nvidia[.]com/(gpumem|gpucores|vgpu-(memory|cores|number))')) &&
          !key.startsWith('manager.nvidia.com/old-names') && !key.startsWith('manager.nvidia.com/short-form') &&
          key != 'manager.nvidia.com/packing'))) ||
          [object.spec.?jobTemplate.orValue(object).spec.?template.orValue(object)].exists(pod,
          (pod.spec.?containers.orValue([]) + pod.spec.?initContainers.orValue([])).exists(container,
          container.?resources.?limits.orValue({}).exists(name,
          name.matches('(?i)(nv|idia|vgpu|manager).*/[vgpu._-]*(me|max|vram|co|num)') && !name.startsWith('manager.nvidia.com/') ||
          request.operation == 'CREATE' && has(pod.spec.nodeName) && name.contains('nvidia.com/'))))
    rules:
      - {apiGroups: [resource.k8s.io], apiVersions: [v1], resources: [resourceclaims, resourceclaimtemplates], operations: [CREATE, UPDATE]}
      - {apiGroups: [apps], apiVersions: [v1], resources: [daemonsets, deployments, replicasets, statefulsets], operations: [CREATE, UPDATE]}
      - {apiGroups: [batch], apiVersions: [v1], resources: [cronjobs, jobs], operations: [CREATE, UPDATE]}
      - {apiGroups: [""], apiVersions: [v1], resources: [pods, replicationcontrollers], operations: [CREATE, UPDATE]}
  # For pods that were converted from the short form: rejects one that has lost its claims, and enforces ResourceQuotas.
  - name: short-form-quota.manager.nvidia.com
    admissionReviewVersions: [v1]
    sideEffects: NoneOnDryRun
    failurePolicy: Fail
    timeoutSeconds: 15
    clientConfig:
      service: {name: vgpu-webhook, namespace: vgpu-manager}
    namespaceSelector: *not-the-system
    matchConditions:
      # Another webhook may have dropped either of the two.
      - name: was-converted
        expression: >-
          'manager.nvidia.com/short-form' in object.metadata.?labels.orValue({}) ||
          'manager.nvidia.com/short-form' in object.metadata.?annotations.orValue({})
    rules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [pods]
        operations: [CREATE]
  # For the claims that the policy vgpu-manager-quota-claims exempts: rejects one that a ResourceQuota does not count through its pod.
  - name: claim-quota.manager.nvidia.com
    admissionReviewVersions: [v1]
    sideEffects: None
    failurePolicy: Fail
    timeoutSeconds: 15
    clientConfig:
      service: {name: vgpu-webhook, namespace: vgpu-manager}
    namespaceSelector:
      matchExpressions:
        - {key: kubernetes.io/metadata.name, operator: NotIn, values: [kube-system, vgpu-manager]}
        - {key: manager.nvidia.com/webhook, operator: NotIn, values: ["off"]}
    objectSelector:
      matchExpressions:
        - {key: velero.io/exclude-from-backup, operator: Exists}
    matchConditions:
      - name: is-generated
        expression: >-
          request.userInfo.username in ['system:serviceaccount:kube-system:resource-claim-controller', 'system:kube-controller-manager']
      - name: has-converted-requests
        expression: >-
          [object.spec.?devices.?requests.orValue([])].exists(requests, (requests.all(r, r.name.matches('^vgpu(-[0-9]+)?$')) ||
          'manager.nvidia.com/request-annotations' in object.metadata.?annotations.orValue({})) &&
          requests.exists(r, (has(r.exactly) ? [r.exactly] : r.?firstAvailable.orValue([])).exists(one,
          one.deviceClassName in ['vgpu-manager', 'vgpu-memory-only', 'mig-manager'])))
    rules:
      - {apiGroups: [resource.k8s.io], apiVersions: [v1], resources: [resourceclaims], operations: [CREATE]}
