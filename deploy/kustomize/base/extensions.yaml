# A claim with an Extension configuration changes the GPU limits of a running pod, so its author must be allowed to patch that pod.
# Not `pods/resize`: the built-in role `edit` lacks it. The spec of a claim or template is immutable, so CREATE is sufficient.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: vgpu-manager-extensions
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
spec:
  policyName: vgpu-manager-companions
  validationActions: [Deny]
