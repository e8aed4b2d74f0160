# How a cluster with NVIDIA's device plugin forbids GPUs in a namespace.
apiVersion: v1
kind: Namespace
metadata: {name: team-c}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: no-gpus}
spec:
  matchConstraints:
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: team-c}
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], resources: [pods], operations: [CREATE]}
  validations:
    - expression: "!object.spec.containers.exists(c, c.?resources.?limits.orValue({}).exists(name, name.contains('nvidia.com/')))"
      message: no GPUs here
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: no-gpus}
spec:
  policyName: no-gpus
  validationActions: [Deny]
