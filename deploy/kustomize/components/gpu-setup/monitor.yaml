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
            - {name: VGPU_GPU_SETUP_DIR, value: /run/vgpu-manager/gpu-setup}
          volumeMounts:
            # Only the status file, without the socket.
            - {name: gpu-setup, mountPath: /run/vgpu-manager/gpu-setup/status, readOnly: true}
      volumes:
        - name: gpu-setup
          hostPath: {path: /run/vgpu-manager/gpu-setup/status, type: DirectoryOrCreate}
