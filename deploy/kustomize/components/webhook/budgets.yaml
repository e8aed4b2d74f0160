# Rejects a malformed GPU budget when it is set. Without this, the first claim of the namespace would be rejected instead.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: vgpu-manager-budgets
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [namespaces]
        operations: [CREATE, UPDATE]
  variables:
    - name: memory
      expression: object.metadata.?labels[?'manager.nvidia.com/gpu-memory-budget']
    - name: cores
      expression: object.metadata.?labels[?'manager.nvidia.com/gpu-cores-budget']
    # Other changes to the namespace are not validated.
    - name: before
      expression: "oldObject == null ? {} : oldObject.metadata.?labels.orValue({})"
  validations:
    - expression: >-
        !variables.memory.hasValue() || variables.memory == variables.before[?'manager.nvidia.com/gpu-memory-budget'] ||
        variables.memory.value() == '0' ||
        (isQuantity(variables.memory.value()) && !quantity(variables.memory.value()).isLessThan(quantity('256Mi')))
      messageExpression: >-
        'the label manager.nvidia.com/gpu-memory-budget is ' + variables.memory.value() +
        '; write an amount of memory with its unit, such as 200Gi, or 0 to allow none'
    - expression: >-
        !variables.cores.hasValue() || variables.cores == variables.before[?'manager.nvidia.com/gpu-cores-budget'] ||
        variables.cores.value().matches('^[0-9]{1,9}$')
      messageExpression: >-
        'the label manager.nvidia.com/gpu-cores-budget is ' + variables.cores.value() +
        '; write a percentage, in which one GPU has 100, such as 400 for the compute of four GPUs'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: vgpu-manager-budgets
spec:
  policyName: vgpu-manager-budgets
  validationActions: [Deny]
---
# Warns about a new key of a namespace that resembles a budget's label, but sets no budget. A binding has one action for all
# validations, so this needs a policy of its own. Its name lacks the prefix vgpu-manager-, for which `doctor` expects a denial.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: vgpu-budget-warning
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [namespaces]
        operations: [CREATE, UPDATE]
  variables:
    - name: known
      expression: "['manager.nvidia.com/gpu-memory-budget', 'manager.nvidia.com/gpu-cores-budget']"
    - name: similar
      expression: "'(?i)^manager[.]nvidia[.]com/.*(mem|core|quota)|(nvidia|vgpu|manager[.]nv).*budget|^gpu.?(mem|core).*budget'"
    - name: labels
      expression: >-
        object.metadata.?labels.orValue({}).filter(key, key.matches(variables.similar) && !(key in variables.known) &&
        (oldObject == null || oldObject.metadata.?labels[?key] != object.metadata.?labels[?key]))
    - name: annotations
      expression: >-
        object.metadata.?annotations.orValue({}).filter(key, key.matches(variables.similar) &&
        (oldObject == null || oldObject.metadata.?annotations[?key] != object.metadata.?annotations[?key]))
  validations:
    - expression: variables.labels.size() == 0
      messageExpression: >-
        'the label ' + variables.labels[0] + ' sets no GPU budget; use ' + variables.known[0] + ' or ' + variables.known[1]
    - expression: variables.annotations.size() == 0
      messageExpression: >-
        'the annotation ' + variables.annotations[0] + ' sets no GPU budget; use the label ' + variables.known[0] + ' or ' +
        variables.known[1]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: vgpu-budget-warning
spec:
  policyName: vgpu-budget-warning
  validationActions: [Warn]
