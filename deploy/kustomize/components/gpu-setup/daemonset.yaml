apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: vgpu-manager
  namespace: vgpu-manager
spec:
  template:
    spec:
      containers:
        - name: dra-plugin
          env:
            - {name: VGPU_GPU_SETUP_DIR, value: /run/vgpu-manager/gpu-setup}
          volumeMounts:
            # Read-only: dra-plugin can connect to the socket, but not change the journal.
            - {name: gpu-setup, mountPath: /run/vgpu-manager/gpu-setup, readOnly: true}
      volumes:
        - name: gpu-setup
          hostPath: {path: /run/vgpu-manager/gpu-setup, type: DirectoryOrCreate}
