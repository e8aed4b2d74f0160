apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: vgpu-mps
  namespace: vgpu-manager
spec:
  template:
    spec:
      nodeSelector:
        nvidia.com/gpu.deploy.client: "true"
      containers:
        - name: mps
          env:
            - {name: VGPU_DRIVER_ROOT, value: /run/nvidia/driver}
          volumeMounts:
            - {mountPath: /driver-root/usr, $patch: delete}
            - {name: operator-run, mountPath: /run/nvidia, readOnly: true, mountPropagation: HostToContainer}
      volumes:
        - {name: driver-usr, $patch: delete}
        - name: operator-run
          hostPath: {path: /run/nvidia, type: DirectoryOrCreate}
