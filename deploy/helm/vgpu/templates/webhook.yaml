{{- /* The admission webhook. deploy/kustomize/components/webhook explains its fields. */}}
{{- if include "vgpu.has" (list . "webhook") }}
{{ include "vgpu.withExtras" (list . "vgpu.webhook" (dict "webhook" .Values.webhook)) }}
{{- end }}

{{- define "vgpu.webhook" }}
{{- $own := .Values.webhook }}
{{- $port := include "vgpu.webhookPort" . }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: vgpu-webhook
  namespace: {{ quote .Release.Namespace }}
  labels:
    app.kubernetes.io/name: vgpu-manager
    app.kubernetes.io/component: webhook
    app.kubernetes.io/part-of: vgpu-manager
    {{- include "vgpu.labels" . | nindent 4 }}
spec:
  replicas: {{ $own.replicas }}
  selector:
    matchLabels:
      app.kubernetes.io/name: vgpu-manager
      app.kubernetes.io/component: webhook
  strategy:
    {{- with include "vgpu.updateStrategy" $own.updateStrategy }} {{ . }}
    {{- else }}
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
    {{- end }}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: vgpu-manager
        app.kubernetes.io/component: webhook
        app.kubernetes.io/part-of: vgpu-manager
        {{- include "vgpu.labels" . | nindent 8 }}
    spec:
      serviceAccountName: vgpu-webhook
      enableServiceLinks: false
      {{- with include "vgpu.imagePullSecrets" . }}
      {{ . }}
      {{- end }}
      nodeSelector: {{- merge dict ($own.nodeSelector | default dict) (dict "kubernetes.io/os" "linux") | toYaml | nindent 8 }}
      {{- include "vgpu.replicaPlacement" (list "webhook" $own.affinity) | nindent 6 }}
      tolerations:
        {{- with include "vgpu.tolerations" (list $own .Values) }} {{ . }}
        {{- else }}
        - {key: nvidia.com/gpu, operator: Exists, effect: NoSchedule}
        - {key: CriticalAddonsOnly, operator: Exists}
        - {{ include "vgpu.holdToleration" . }}
        {{- end }}
      priorityClassName: {{ $own.priorityClassName | default .Values.priorityClassName | default "system-cluster-critical" | quote }}
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 61872
        runAsGroup: 61872
        fsGroup: 61872
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: webhook
          image: {{ include "vgpu.image" (list . "vgpu-webhook") | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          env:
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - {name: VGPU_WEBHOOK_LISTEN, value: "$(POD_IP):{{ $port }}"}
            - {name: VGPU_HTTP_LISTEN, value: "$(POD_IP):9406"}
            - name: VGPU_WEBHOOK_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            {{- with .Values.webhook.gpuPolicy }}
            - {name: VGPU_GPU_POLICY, value: {{ . }}}
            {{- end }}
            {{- with (.Values.packing).nodePolicy }}
            - {name: VGPU_NODE_POLICY, value: {{ . }}}
            {{- end }}
            {{- with (.Values.packing).topologyPolicy }}
            - {name: VGPU_TOPOLOGY_POLICY, value: {{ . }}}
            {{- end }}
            {{- if include "vgpu.has" (list . "node-hints") }}
            - {name: VGPU_NODE_HINTS, value: "true"}
            {{- end }}
            {{- with include "vgpu.oldNamesSettings" . }}
            - {name: VGPU_OLD_NAMES_SETTINGS, value: {{ quote . }}}
            {{- end }}
            {{- if ($own.certManager).enabled }}
            - {name: VGPU_CERTIFICATE_DIR, value: /certificate}
            {{- end }}
          ports:
            - {name: reviews, containerPort: {{ $port }}}
            - {name: http-webhook, containerPort: 9406}
          startupProbe:
            httpGet: {path: /livez, port: 9406}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /livez, port: 9406}
            periodSeconds: 20
            timeoutSeconds: 5
            failureThreshold: 3
          readinessProbe:
            httpGet: {path: /readyz, port: 9406}
            periodSeconds: 4
            timeoutSeconds: 5
            failureThreshold: 2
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
            {{- if ($own.certManager).enabled }}
            - {name: certificate, mountPath: /certificate, readOnly: true}
            {{- end }}
      volumes:
        - {name: run, emptyDir: {medium: Memory, sizeLimit: 1Mi}}
        {{- if ($own.certManager).enabled }}
        - {name: certificate, secret: {secretName: vgpu-webhook-cert-manager}}
        {{- end }}
{{- end }}
