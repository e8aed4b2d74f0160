{{- /*
The namespace admits privileged pods, so with RBAC alone the self-test's account would be root on every node.
device-plugin alone also runs on clusters without admission policies.
*/ -}}
{{- if and .Values.selfTest.enabled (semverCompare ">=1.30.0-0" .Capabilities.KubeVersion.Version) }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: vgpu-test
  labels:
    {{- include "vgpu.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchLabels:
        kubernetes.io/metadata.name: {{ quote .Release.Namespace }}
    resourceRules:
      - {apiGroups: [batch], apiVersions: [v1], resources: [jobs], operations: [CREATE, DELETE]}
      - {apiGroups: [""], apiVersions: [v1], resources: [pods], operations: [CREATE, UPDATE]}
      - {apiGroups: [resource.k8s.io], apiVersions: [v1], resources: [resourceclaims], operations: [CREATE]}
  matchConditions:
    - name: by-the-self-test
      expression: request.userInfo.username == 'system:serviceaccount:' + request.namespace + ':vgpu-test'
  variables:
    # Lists of at most one item. `dyn` keeps the API server from checking the fields' names against all three kinds.
    - name: pods
      expression: >-
        object == null || request.resource.resource == 'resourceclaims' ? [] :
        [dyn(object).spec.?template.orValue(dyn(object))]
    - name: devices
      expression: "request.resource.resource == 'resourceclaims' ? [dyn(object).spec.?devices.orValue({})] : []"
  validations:
    # It has the verb `patch` only because the policy vgpu-manager-extensions requires that for an attach.
    - expression: request.operation != 'UPDATE'
      message: the self-test may not change pods
      reason: Forbidden
    - expression: "[object, oldObject].all(one, one == null || one.metadata.name.startsWith('vgpu-selftest-'))"
      message: the self-test may write only objects whose names start with vgpu-selftest-
      reason: Forbidden
    # With other labels, a pod could receive the requests for the webhook's Service.
    - expression: >-
        variables.pods.all(pod, pod.?metadata.?labels[?'app.kubernetes.io/name'].orValue('') in ['vgpu-selftest', 'vgpu-extension'])
      message: the self-test's pods must have the label app.kubernetes.io/name=vgpu-selftest or vgpu-extension
      reason: Forbidden
    - expression: >-
        variables.pods.all(pod, pod.spec.?serviceAccountName.orValue('default') == 'default' &&
        !pod.spec.?automountServiceAccountToken.orValue(true))
      message: the self-test's pods must use the service account default, without its token
      reason: Forbidden
    - expression: >-
        variables.pods.all(pod, ['hostPID', 'hostIPC', 'hostNetwork'].all(field, !pod.spec[?field].orValue(false)) &&
        pod.spec.?volumes.orValue([]).all(volume, has(volume.emptyDir) || has(volume.configMap) || has(volume.downwardAPI)))
      message: the self-test's pods may not use the host's namespaces, or volumes other than emptyDir, configMap and downwardAPI
      reason: Forbidden
    - expression: >-
        variables.pods.all(pod, (pod.spec.containers + pod.spec.?initContainers.orValue([])).all(one,
        !one.?securityContext.?privileged.orValue(false) && !one.?securityContext.?allowPrivilegeEscalation.orValue(true) &&
        !one.?securityContext.?capabilities.?add.hasValue() &&
        one.?securityContext.?runAsNonRoot.or(pod.spec.?securityContext.?runAsNonRoot).orValue(false) &&
        one.?ports.orValue([]).all(port, !has(port.hostPort))))
      message: the self-test's containers must run as non-root, without privileges, added capabilities or host ports
      reason: Forbidden
    - expression: >-
        variables.pods.all(pod, (pod.spec.containers + pod.spec.?initContainers.orValue([])).all(one,
        one.?env.orValue([]).all(variable, !variable.?valueFrom.?secretKeyRef.hasValue()) &&
        one.?envFrom.orValue([]).all(source, !has(source.secretRef))))
      message: the self-test's containers may not read Secrets
      reason: Forbidden
    - expression: >-
        variables.devices.all(devices, devices.?requests.orValue([]).all(r, !r.?exactly.?adminAccess.orValue(false)) &&
        devices.?config.orValue([]).all(c, c.?opaque.?parameters.?kind.orValue('') == 'GpuConfig' ||
        c.?opaque.?parameters.?pod.orValue('').startsWith('vgpu-selftest-')))
      message: the self-test's claims may not have admin access, or any configuration but a GpuConfig or an Extension of its own pod
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: vgpu-test
  labels:
    {{- include "vgpu.labels" . | nindent 4 }}
spec:
  policyName: vgpu-test
  validationActions: [Deny]
{{- end }}
{{- if include "vgpu.selfTest.hasDryRun" . }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: vgpu-test-dry-run
  labels:
    {{- include "vgpu.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], resources: [pods], operations: [CREATE]}
  matchConditions:
    - name: by-the-self-test
      expression: request.userInfo.username == 'system:serviceaccount:{{ .Release.Namespace }}:vgpu-test'
  validations:
    - expression: request.namespace == '{{ .Release.Namespace }}' || request.?dryRun.orValue(false)
      message: outside its namespace, the self-test may create pods only as a dry run
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: vgpu-test-dry-run
  labels:
    {{- include "vgpu.labels" . | nindent 4 }}
spec:
  policyName: vgpu-test-dry-run
  validationActions: [Deny]
{{- end }}
