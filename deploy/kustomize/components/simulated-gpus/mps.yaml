apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: vgpu-mps
  namespace: vgpu-manager
spec:
  template:
    spec:
      runtimeClassName: null
      containers:
        - name: mps
          env:
            - {name: NVIDIA_VISIBLE_DEVICES, value: void}
          volumeMounts:
            - {mountPath: /driver-root/usr, $patch: delete}
            # Writable, because the simulated driver keeps the compute mode in a file.
            - {name: simulator, mountPath: /driver-root}
      volumes:
        - {name: driver-usr, $patch: delete}
        - name: simulator
          hostPath: {path: /var/lib/vgpu-simulator, type: DirectoryOrCreate}
