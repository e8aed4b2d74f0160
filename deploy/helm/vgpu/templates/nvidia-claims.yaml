{{- /* Generated from deploy/kustomize/components/nvidia-device-classes by `make chart`. Do not edit. */}}
{{- if include "vgpu.has" (list . "nvidia-device-classes") }}
# Rejects a claim for an alias that the webhook has not translated. Its spec is immutable, so it could never be allocated. The
# controller that creates a pod's claim retries until the webhook is back. Policies run after all mutating webhooks.
#
# The webhook itself fails open, because its configuration cannot tell which driver serves a class. This policy reads the class,
# and so has no effect once NVIDIA's driver is installed again.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: vgpu-manager-nvidia-claims
  labels:
    {{- include "vgpu.labels" . | nindent 4 }}
spec:
  failurePolicy: Ignore
  paramKind: {apiVersion: resource.k8s.io/v1, kind: DeviceClass}
  matchConstraints:
    resourceRules:
      - apiGroups: [resource.k8s.io]
        apiVersions: [v1]
        resources: [resourceclaims]
        operations: [CREATE]
  matchConditions:
    - name: is-our-alias
      expression: >-
        params.metadata.name in ['gpu.nvidia.com', 'mig.nvidia.com'] && params.spec.?selectors.orValue([]).exists(selector,
        selector.cel.expression.startsWith("device.driver == 'manager.nvidia.com' &&"))
  variables:
    - name: constraints
      expression: >-
        object.spec.?devices.?constraints.orValue([]).filter(c,
        c.?matchAttribute.orValue(c.?distinctAttribute.orValue('')).startsWith('gpu.nvidia.com/')).map(c, c.?requests.orValue([]))
    # An operand that starts like this is an error or false for each of our devices.
    - name: neverTrue
      expression: >-
        r'^\s*device[.]((attributes|capacity)\[.gpu[.]nvidia[.]com.\]([.]\w+(\s*[^\w\s(]|\s+in\b|\s*$)|\[)|' +
        r'driver\s*==\s*.gpu[.]nvidia[.]com.\s*(&&|$))'
  validations:
    # Only what is certain to fail is rejected. A selector may allow for a missing domain, and a request may have other alternatives.
    - expression: >-
        !object.spec.?devices.?requests.orValue([]).exists(r,
        (has(r.exactly) ? [dyn(r.exactly)] : r.firstAvailable.map(one, dyn(one))).all(one,
        one.deviceClassName == params.metadata.name && (
        variables.constraints.exists(named, named.size() == 0 || r.name in named || r.name + '/' + one.?name.orValue('') in named) ||
        one.?selectors.orValue([]).exists(selector, !selector.cel.expression.contains('?') &&
        selector.cel.expression.split('||').all(operand, operand.matches(variables.neverTrue))))))
      message: >-
        gpu.nvidia.com in a selector or constraint was not translated, so the claim would never be allocated; that needs a running
        components/webhook (Helm: components.webhook=true), which skips kube-system, its own namespace, and namespaces with the
        label manager.nvidia.com/webhook=off; retry, or write manager.nvidia.com: docs/migrate/from-nvidia-dra-driver.md
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: vgpu-manager-nvidia-claims
  labels:
    {{- include "vgpu.labels" . | nindent 4 }}
spec:
  policyName: vgpu-manager-nvidia-claims
  validationActions: [Deny]
  paramRef:
    selector: {}
    parameterNotFoundAction: Allow
{{- end }}
