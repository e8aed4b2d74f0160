# At an uninstall, states what happens to running GPU pods. It only warns, so it cannot block an uninstall.
# The chart has a hook instead, which stops only if such pods exist.
# Its name lacks the prefix vgpu-manager-: `kubectl vgpu doctor` expects such policies to deny.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: vgpu-uninstall-warning
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      # kubectl deletes this object before this policy, and the DaemonSet after it.
      - apiGroups: [rbac.authorization.k8s.io]
        apiVersions: [v1]
        resources: [clusterrolebindings]
        resourceNames: [vgpu-manager]
        operations: [DELETE]
  validations:
    - expression: "false"
      message: >-
        the DRA driver manager.nvidia.com is being uninstalled. Pods that still have its GPUs keep running with their limits.
        Until you reinstall it, they stay Terminating when deleted, and a container with a share cannot restart.
        To find their claims, run: kubectl get resourceclaims --all-namespaces
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: vgpu-uninstall-warning
spec:
  policyName: vgpu-uninstall-warning
  validationActions: [Warn]
