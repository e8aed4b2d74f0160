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
      - {apiGroups: [resource.k8s.io], apiVersions: [v1], resources: [resourceclaims], operations: [UPDATE]}
  matchConditions:
    # Also without a reservation: the scheduler adds the finalizer only when it allocates the claim.
    - name: is-allocated
      expression: oldObject.?status.?allocation.?devices.?results.orValue([]).exists(result, result.driver == 'manager.nvidia.com')
    - name: removes-the-finalizer
      expression: >-
        'resource.kubernetes.io/delete-protection' in oldObject.metadata.?finalizers.orValue([]) &&
        !('resource.kubernetes.io/delete-protection' in object.metadata.?finalizers.orValue([]))
  validations:
    # Schedulers, kube-controller-manager and cluster administrators can deallocate the claim anyway.
    - expression: >-
        ['update', 'patch'].exists(verb, authorizer.group('resource.k8s.io').resource('resourceclaims').subresource('status')
        .namespace(request.namespace).name(request.name).check(verb).allowed())
      reason: Forbidden
      message: >-
        this claim is allocated a GPU, so it must keep the finalizer resource.kubernetes.io/delete-protection; delete the pods in
        its status.reservedFor, and Kubernetes removes the finalizer; to change its metadata, use kubectl apply instead of replace
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: vgpu-manager-claim-protection
spec:
  policyName: vgpu-manager-claim-protection
  validationActions: [Deny]
