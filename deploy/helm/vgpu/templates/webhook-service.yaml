{{- if include "vgpu.has" (list . "webhook") }}
apiVersion: v1
kind: Service
metadata:
  name: vgpu-webhook
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "vgpu.labels" . | nindent 4 }}
spec:
  selector:
    app.kubernetes.io/name: vgpu-manager
    app.kubernetes.io/component: webhook
  ports:
    - {port: 443, targetPort: reviews}
{{- /* With one replica, it would block every drain of that replica's node. With one node it does too, and the preflight warns. */}}
{{- if gt (int .Values.webhook.replicas) 1 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: vgpu-webhook
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "vgpu.labels" . | nindent 4 }}
spec:
  minAvailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: vgpu-manager
      app.kubernetes.io/component: webhook
{{- end }}
{{- end }}
