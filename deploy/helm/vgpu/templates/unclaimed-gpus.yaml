{{- /* Generated from deploy/kustomize/base by `make chart`. Do not edit. */}}
{{- if and (not .Values.devicePluginOnly) (semverCompare ">=1.36.0-0" .Capabilities.KubeVersion.Version) }}
# With NVIDIA's runtime class alone, a pod would get GPUs that no claim counts. nri-plugin removes those, but after a reboot a pod
# can start before it. So such a pod is kept off our nodes. On other nodes it runs as before: docs/operate/security.md.
#
# This object only tells the policy below which nodes are ours, and no pod can use it. The parameter is not the DaemonSet itself,
# because the API server never restarts its watch of such a kind once the last policy for it has been deleted. It always watches
# RuntimeClasses. Source: k8s.io/apiserver, pkg/admission/plugin/policy/generic/policy_source.go.
apiVersion: node.k8s.io/v1
kind: RuntimeClass
metadata:
  name: vgpu-manager-pool
  labels:
    app.kubernetes.io/name: vgpu-manager
    app.kubernetes.io/part-of: vgpu-manager
    {{- include "vgpu.labels" . | nindent 4 }}
handler: not-a-runtime
scheduling:
  # dra-plugin's nodeSelector.
  nodeSelector: {{- include "vgpu.nodeSelector" (list . .Values.draPlugin.nodeSelector) | nindent 8 }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata:
  name: vgpu-manager-unclaimed-gpus
  labels:
    app.kubernetes.io/name: vgpu-manager
    app.kubernetes.io/part-of: vgpu-manager
    {{- include "vgpu.labels" . | nindent 4 }}
spec:
  # Every new pod is evaluated, so an error in the policy must not reject it.
  failurePolicy: Ignore
  # A webhook may add the class.
  reinvocationPolicy: IfNeeded
  paramKind: {apiVersion: node.k8s.io/v1, kind: RuntimeClass}
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], resources: [pods], operations: [CREATE, UPDATE]}
    namespaceSelector:
      matchExpressions:
        - {key: kubernetes.io/metadata.name, operator: NotIn, values: [kube-system, {{ quote .Release.Namespace }}]}
        - {key: manager.nvidia.com/trusted, operator: NotIn, values: ["true"]}
  matchConditions:
    # The API server evaluates all conditions, so this is the only one. The GPU Operator also has nvidia-cdi and nvidia-legacy.
    # A manifest that is applied again has the original affinity, which is immutable.
    - name: has-the-class-or-a-cdi-annotation
      expression: >-
        (object.spec.?runtimeClassName.orValue('') == '{{ .Values.runtimeClassName | default "nvidia" }}' || object.spec.?runtimeClassName.orValue('').startsWith('nvidia') ||
        object.metadata.?annotations.orValue({}).exists(key, key.contains('cdi.k8s.io/'))) && (request.operation == 'CREATE' ||
        'vgpu-manager/no-gpu-request' in oldObject.metadata.?annotations.orValue({}) && object.spec.?affinity != oldObject.spec.?affinity)
  variables:
    - {name: pod, expression: dyn(object)}
    - name: containers
      expression: variables.pod.spec.containers + variables.pod.spec.?initContainers.orValue([])
    # The GPU Operator's NRI plugin and CRI-O add the CDI devices in these annotations, whatever the environment says.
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
    # nri-plugin exempts the same containers.
    - name: isAgent
      expression: >-
        variables.containers.exists(container, container.?securityContext.?privileged.orValue(false)) ||
        variables.pod.spec.?volumes.orValue([]).exists(volume,
        volume.?hostPath.?path.orValue('').matches('/(pod-resources|device-plugins)(/kubelet[.]sock)?/?$'))
    # Such a pod has no other node. kubelet would reject it in an endless loop, or it would stall its DaemonSet's rollout everywhere.
    - name: isPinned
      expression: >-
        variables.pod.spec.?nodeName.orValue('') != '' ||
        variables.pod.metadata.?ownerReferences.orValue([]).exists(owner, owner.kind == 'DaemonSet')
    # A node is not ours if it meets all requirements of one entry. A requirement is a key, an operator and its values.
    - name: otherNodes
      expression: >-
        dyn(params).scheduling.?nodeSelector.orValue({}).map(key, string(key)).sort()
        .map(key, [[key, 'NotIn', string(dyn(params).scheduling.nodeSelector[key])]]) + {{ include "vgpu.nodesOutsideAffinity" . }}
    # The pod's own terms in the same form, and then those of the stored pod. A patch cannot contain a part of the object itself.
    - name: ownNodes
      expression: >-
        (request.operation == 'UPDATE' ? [variables.pod, dyn(oldObject)] : [variables.pod]).map(pod,
        pod.spec.?affinity.?nodeAffinity.?requiredDuringSchedulingIgnoredDuringExecution.?nodeSelectorTerms.orValue([{}])
        .map(term, [term.?matchExpressions.orValue([]), term.?matchFields.orValue([])].map(list, list.map(one,
        [string(one.key), string(one.operator)] + one.?values.orValue([]).map(value, string(value)))).flatten()))
    - name: allowedNodes
      expression: variables.ownNodes[0].map(own, variables.otherNodes.map(other, own + other)).flatten()
    # An update gets the terms only if that restores them. The API server reports any other change.
    - name: needsTerms
      expression: >-
        request.operation == 'UPDATE' ?
        variables.allowedNodes.size() == variables.ownNodes[1].size() &&
        variables.allowedNodes.all(i, term, sets.equivalent(term, variables.ownNodes[1][i])) :
        variables.wouldGetGpus && !variables.requestsGpus && !variables.isAgent && !variables.isPinned &&
        variables.allowedNodes.size() > 0 && !('vgpu-manager/no-gpu-request' in object.metadata.?annotations.orValue({}))
    - name: terms
      expression: >-
        variables.allowedNodes.map(term, term.map(parts,
        {'key': dyn(parts[0]), 'operator': dyn(parts[1]), 'values': dyn(parts.slice(2, parts.size()))}))
        .map(all, {'matchExpressions': all.filter(one, one.key != 'metadata.name'), 'matchFields': all.filter(one, one.key == 'metadata.name')})
  mutations:
    - patchType: JSONPatch
      jsonPatch:
        expression: >-
          !variables.needsTerms ? [] :
          (has(object.metadata.annotations) ? [] : [JSONPatch{op: 'add', path: '/metadata/annotations', value: {}}]) +
          (has(object.spec.affinity) ? [] : [JSONPatch{op: 'add', path: '/spec/affinity', value: {}}]) +
          (object.spec.?affinity.?nodeAffinity.hasValue() ? [] : [JSONPatch{op: 'add', path: '/spec/affinity/nodeAffinity', value: {}}]) + [
          JSONPatch{op: 'add', path: '/spec/affinity/nodeAffinity/requiredDuringSchedulingIgnoredDuringExecution',
          value: {'nodeSelectorTerms': variables.terms}},
          JSONPatch{op: 'add', path: '/metadata/annotations/vgpu-manager~1no-gpu-request',
          value: 'kept off the nodes that share GPUs; to run there, add `manager.nvidia.com/memory: 4Gi` to resources.limits, ' +
          'or mount the hostPath /var/lib/kubelet/pod-resources to only monitor the GPUs'}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata:
  name: vgpu-manager-unclaimed-gpus
  labels:
    app.kubernetes.io/name: vgpu-manager
    app.kubernetes.io/part-of: vgpu-manager
    {{- include "vgpu.labels" . | nindent 4 }}
spec:
  policyName: vgpu-manager-unclaimed-gpus
  paramRef: {name: vgpu-manager-pool, parameterNotFoundAction: Allow}
{{- end }}
