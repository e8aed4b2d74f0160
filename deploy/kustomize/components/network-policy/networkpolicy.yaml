apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: vgpu-manager
  namespace: vgpu-manager
spec:
  podSelector:
    matchExpressions:
      - {key: app.kubernetes.io/name, operator: In, values: [vgpu-manager, vgpu-device-plugin]}
  policyTypes: [Ingress]
  ingress:
    - from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: monitoring
      ports:
        - {protocol: TCP, port: http-dra}
        - {protocol: TCP, port: http-nri}
        - {protocol: TCP, port: http-nri-spare}
        - {protocol: TCP, port: http-registry}
        - {protocol: TCP, port: http-device}
        - {protocol: TCP, port: http-monitor}
        - {protocol: TCP, port: http-webhook}
        - {protocol: TCP, port: http-controller}
    # The API server asks the webhook, from an address that is different in each cluster.
    - ports:
        - {protocol: TCP, port: reviews}
