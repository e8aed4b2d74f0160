{{- if include "vgpu.has" (list . "network-policy") }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: vgpu-manager
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "vgpu.labels" . | nindent 4 }}
spec:
  podSelector:
    matchExpressions:
      - {key: app.kubernetes.io/name, operator: In, values: [vgpu-manager, vgpu-device-plugin]}
  policyTypes: [Ingress]
  ingress:
    - from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: {{ quote .Values.networkPolicy.monitoringNamespace }}
        {{- range .Values.networkPolicy.cidrs }}
        - ipBlock: {cidr: {{ quote . }}}
        {{- end }}
      ports:
        - {protocol: TCP, port: http-dra}
        - {protocol: TCP, port: http-nri}
        - {protocol: TCP, port: http-nri-spare}
        - {protocol: TCP, port: http-registry}
        - {protocol: TCP, port: http-device}
        - {protocol: TCP, port: http-monitor}
        - {protocol: TCP, port: http-webhook}
        - {protocol: TCP, port: http-controller}
    # The API server's address differs between clusters.
    - ports:
        - {protocol: TCP, port: reviews}
{{- end }}
