apiVersion: v1
kind: ConfigMap
metadata: {name: vgpu-dra-plugin, namespace: vgpu-manager}
data:
  default: |
    mig: instances
