apiVersion: v1
kind: ConfigMap
metadata:
  name: vgpu-node-paths
  annotations:
    config.kubernetes.io/local-config: "true"
data:
  managerDir: /var/lib/vgpu-manager
