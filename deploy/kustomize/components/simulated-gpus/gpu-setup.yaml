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
            - {mountPath: /driver-root/usr, $patch: delete}
            # Writable, because the simulated driver keeps its MIG instances in files.
            - {name: simulator, mountPath: /driver-root}
            - {name: host-proc, mountPath: /host-proc, readOnly: true}
            - {name: simulator-proc, mountPath: /host-proc/driver}
      volumes:
        - {name: driver-usr, $patch: delete}
        - name: simulator
          hostPath: {path: /var/lib/vgpu-simulator, type: DirectoryOrCreate}
        - name: host-proc
          hostPath: {path: /proc, type: Directory}
        - name: simulator-proc
          hostPath: {path: /var/lib/vgpu-simulator/proc/driver, type: DirectoryOrCreate}
