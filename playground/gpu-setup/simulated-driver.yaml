# Like ../simulated-driver.yaml, but writable: gpu-setup marks its MIG instances there.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: vgpu-gpu-setup
  namespace: vgpu-manager
spec:
  template:
    spec:
      containers:
        - name: gpu-setup
          env:
            - {name: VGPU_PROC_ROOT, value: /host-proc}
          volumeMounts:
            - {name: host-proc, mountPath: /host-proc}
      volumes:
        - name: host-proc
          hostPath: {path: /proc, type: Directory}
