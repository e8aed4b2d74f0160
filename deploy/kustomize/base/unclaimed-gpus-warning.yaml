# Tells the author of a pod or workload what unclaimed-gpus.yaml and nri-plugin do to it. Policies cannot share variables, so these
# are copies. The name lacks the prefix vgpu-manager-, for which `doctor` expects a denial.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: vgpu-unclaimed-gpus-warning
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], resources: [pods], operations: [CREATE]}
      - {apiGroups: [apps], apiVersions: [v1], resources: [daemonsets, deployments, statefulsets], operations: [CREATE, UPDATE]}
      - {apiGroups: [batch], apiVersions: [v1], resources: [cronjobs, jobs], operations: [CREATE, UPDATE]}
    namespaceSelector:
      matchExpressions:
        - {key: kubernetes.io/metadata.name, operator: NotIn, values: [kube-system, vgpu-manager]}
  matchConditions:
    # A warning about a controller's object would only fill that controller's log.
    - name: has-the-class-and-no-controller
      expression: >-
        [dyn(object).spec.?jobTemplate.orValue(dyn(object)).spec.?template.orValue(dyn(object))].exists(pod,
        pod.spec.?runtimeClassName.orValue('') == 'nvidia' || pod.spec.?runtimeClassName.orValue('').startsWith('nvidia') ||
        pod.?metadata.?annotations.orValue({}).exists(key, key.contains('cdi.k8s.io/'))) &&
        !object.metadata.?ownerReferences.orValue([]).exists(owner, owner.?controller.orValue(false)) &&
        (oldObject == null || dyn(object).spec != dyn(oldObject).spec)
  variables:
    - name: pod
      expression: dyn(object).spec.?jobTemplate.orValue(dyn(object)).spec.?template.orValue(dyn(object))
    - name: containers
      expression: variables.pod.spec.containers + variables.pod.spec.?initContainers.orValue([])
    - name: namesCdiDevices
      expression: >-
        variables.pod.?metadata.?annotations.orValue({}).exists(key,
        key.contains('cdi.k8s.io/') && variables.pod.metadata.annotations[key].contains('nvidia.com/'))
    - name: wouldGetGpus
      expression: >-
        variables.namesCdiDevices || has(variables.pod.spec.runtimeClassName) && !variables.containers.all(container,
        container.?env.orValue([]).exists(entry, entry.name == 'NVIDIA_VISIBLE_DEVICES' && entry.?value.orValue('') in ['void', 'none']))
    - name: requestsGpus
      expression: >-
        variables.pod.spec.?resourceClaims.orValue([]).size() > 0 || variables.containers.exists(container,
        container.?resources.?limits.orValue({}).exists(name,
        name.matches('nvidia|gpu|^deviceclass[.]') && string(container.resources.limits[name]) != '0'))
    - name: isAgent
      expression: >-
        variables.containers.exists(container, container.?securityContext.?privileged.orValue(false)) ||
        variables.pod.spec.?volumes.orValue([]).exists(volume,
        volume.?hostPath.?path.orValue('').matches('/(pod-resources|device-plugins)(/kubelet[.]sock)?/?$'))
    # nri-plugin recognizes an exporter of metrics in the same way. vgpu_state.objects.unrequested has the same advice.
    - name: monitors
      expression: >-
        variables.containers.filter(container,
        container.?env.orValue([]).exists(entry, entry.name == 'NVIDIA_DRIVER_CAPABILITIES' && entry.?value.orValue('') == 'utility'))
  validations:
    - expression: "!variables.wouldGetGpus || variables.requestsGpus || variables.isAgent || variables.monitors.size() > 0"
      message: >-
        this pod relies on NVIDIA's runtime but requests no GPU, so on the nodes that share GPUs it is not scheduled or gets none; add
        `manager.nvidia.com/memory: 4Gi` to resources.limits, or mount the hostPath /var/lib/kubelet/pod-resources if it only monitors
        the GPUs, or remove runtimeClassName if it needs no GPU
    # Also beside a share, and with one. A container with a claim or a device plugin's GPU sees what it has requested.
    - expression: >-
        variables.isAgent || variables.monitors.all(container, container.?resources.?claims.orValue([]).size() > 0 ||
        container.?resources.?limits.orValue({}).exists(name, name.startsWith('nvidia.com/')))
      messageExpression: >-
        'container ' + variables.monitors[0].name + ' seems to monitor the GPUs, but cannot see them all on the nodes that share GPUs; ' +
        'mount the hostPath /var/lib/kubelet/pod-resources into it, and request no share, which sees only its own usage: ' +
        'docs/operate/security.md#gpus-without-a-claim'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: vgpu-unclaimed-gpus-warning
spec:
  policyName: vgpu-unclaimed-gpus-warning
  validationActions: [Warn]
