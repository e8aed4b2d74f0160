apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: vgpu-monitor
  namespace: vgpu-manager
spec:
  template:
    spec:
      nodeSelector:
        nvidia.com/gpu.deploy.client: "true"
      containers:
        - name: monitor
          env:
            - {name: VGPU_DRIVER_ROOT, value: /run/nvidia/driver}
          volumeMounts:
            - {mountPath: /driver-root/usr, $patch: delete}
            - {mountPath: /dev, $patch: delete}
            - {name: operator-run, mountPath: /run/nvidia, readOnly: true, mountPropagation: HostToContainer}
      volumes:
        - {name: driver-usr, $patch: delete}
        - {name: dev, $patch: delete}
        - name: operator-run
          hostPath: {path: /run/nvidia, type: DirectoryOrCreate}
