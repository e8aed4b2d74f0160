apiVersion: v1
kind: ConfigMap
metadata:
  name: vgpu-node-paths
  annotations:
    config.kubernetes.io/local-config: "true"
data:
  kubeletDir: /var/snap/microk8s/common/var/lib/kubelet
