# Kubernetes keeps an allocated claim only by a finalizer, which the role `edit` can remove. Without its claim, a running pod keeps
# its GPU, but the scheduler, quotas and budgets no longer count it.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: vgpu-manager-claim-protection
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
spec:
  policyName: vgpu-manager-claim-protection
  validationActions: [Deny]
