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
          volumeMounts:
            - {mountPath: /driver-root/usr, $patch: delete}
            - {name: driver-root, mountPath: /driver-root, readOnly: true, mountPropagation: HostToContainer}
      volumes:
        - {name: driver-usr, $patch: delete}
        - name: driver-root
          hostPath: {path: driverRoot, type: DirectoryOrCreate}
