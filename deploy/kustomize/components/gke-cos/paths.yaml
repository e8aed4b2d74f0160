apiVersion: v1
kind: ConfigMap
metadata:
  name: vgpu-node-paths
  annotations:
    config.kubernetes.io/local-config: "true"
data:
  driverRoot: /home/kubernetes/bin/nvidia
  managerDir: /home/kubernetes/bin/vgpu-manager
