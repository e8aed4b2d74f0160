{{- /* The controller. deploy/kustomize/base/controller.yaml explains its fields. */}}
{{- if include "vgpu.controller.jobs" . }}
{{ include "vgpu.withExtras" (list . "vgpu.controller" (dict "controller" .Values.controller)) }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "vgpu.controller.metadata" . }}
  annotations: {argocd.argoproj.io/sync-wave: "-1"}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "vgpu.controller.metadata" . }}
  annotations: {argocd.argoproj.io/sync-wave: "-1"}
rules:
  - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [create]}
  - {apiGroups: [coordination.k8s.io], resources: [leases], resourceNames: [vgpu-controller], verbs: [get, update]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "vgpu.controller.metadata" . }}
  annotations: {argocd.argoproj.io/sync-wave: "-1"}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: vgpu-controller}
subjects:
  - {kind: ServiceAccount, name: vgpu-controller, namespace: {{ quote .Release.Namespace }}}
{{- end }}

{{/* The variables of the enabled jobs, as entries of `env`. The controller is installed if there are any. */}}
{{- define "vgpu.controller.jobs" }}
  {{- if include "vgpu.has" (list . "preemption") }}
            - {name: VGPU_PREEMPTION, value: "true"}
  {{- end }}
  {{- if include "vgpu.has" (list . "autoscaling") }}
            - {name: VGPU_PLACEHOLDERS, value: "true"}
    {{- with (.Values.autoscaling).gpuMemory }}
            - {name: VGPU_AUTOSCALED_GPU_MEMORY, value: {{ quote . }}}
    {{- end }}
  {{- end }}
{{- end }}

{{- define "vgpu.controller.metadata" }}
  name: vgpu-controller
  namespace: {{ quote .Release.Namespace }}
  labels:
    app.kubernetes.io/name: vgpu-manager
    app.kubernetes.io/part-of: vgpu-manager
    {{- include "vgpu.labels" . | nindent 4 }}
{{- end }}

{{- define "vgpu.controller" }}
{{- $own := .Values.controller | default dict }}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "vgpu.controller.metadata" . }}
    app.kubernetes.io/component: controller
spec:
  replicas: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: vgpu-manager
      app.kubernetes.io/component: controller
  {{- with include "vgpu.updateStrategy" $own.updateStrategy }}
  strategy: {{ . }}
  {{- end }}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: vgpu-manager
        app.kubernetes.io/component: controller
        app.kubernetes.io/part-of: vgpu-manager
        {{- include "vgpu.labels" . | nindent 8 }}
    spec:
      serviceAccountName: vgpu-controller
      enableServiceLinks: false
      {{- with include "vgpu.imagePullSecrets" . }}
      {{ . }}
      {{- end }}
      nodeSelector: {{- merge dict ($own.nodeSelector | default dict) (dict "kubernetes.io/os" "linux") | toYaml | nindent 8 }}
      {{- include "vgpu.replicaPlacement" (list "controller" $own.affinity) | nindent 6 }}
      tolerations:
        {{- with include "vgpu.tolerations" (list $own .Values) }} {{ . }}
        {{- else }}
        - {key: nvidia.com/gpu, operator: Exists, effect: NoSchedule}
        - {key: CriticalAddonsOnly, operator: Exists}
        - {{ include "vgpu.holdToleration" . }}
        {{- end }}
      priorityClassName: {{ $own.priorityClassName | default .Values.priorityClassName | default "system-cluster-critical" | quote }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 61873
        runAsGroup: 61873
        fsGroup: 61873
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: controller
          image: {{ include "vgpu.image" (list . "vgpu-webhook") | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [python, -m, vgpu_daemon.keeper, vgpu_controller]
          env:
            {{- include "vgpu.controller.jobs" . }}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - {name: VGPU_HTTP_LISTEN, value: "$(POD_IP):9407"}
            - name: VGPU_CONTROLLER_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
          ports:
            - {name: http-controller, containerPort: 9407}
          {{- include "vgpu.probes" 9407 | nindent 10 }}
          resources:
            requests: {cpu: 30m, memory: "0"}
            limits: {memory: 1Gi}
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: run, mountPath: /run/vgpu-manager}
      volumes:
        - {name: run, emptyDir: {medium: Memory, sizeLimit: 1Mi}}
{{- end }}
