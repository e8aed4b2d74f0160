apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: vgpu-monitor
  namespace: vgpu-manager
spec:
  template:
    spec:
      containers:
        - name: monitor
          env:
            - {name: VGPU_KUBELET_DIR, value: /var/lib/kubelet}
