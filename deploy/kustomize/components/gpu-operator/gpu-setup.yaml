apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: vgpu-gpu-setup
  namespace: vgpu-manager
spec:
  template:
    spec:
      nodeSelector:
        nvidia.com/gpu.deploy.client: "true"
      # It serves until dra-plugin has unprepared the claims of the evicted pods.
      terminationGracePeriodSeconds: 285
      containers:
        - name: gpu-setup
          env:
            - {name: VGPU_DRIVER_ROOT, value: /run/nvidia/driver}
          volumeMounts:
            - {mountPath: /driver-root/usr, $patch: delete}
            - {name: operator-run, mountPath: /run/nvidia, readOnly: true, mountPropagation: HostToContainer}
            # dra-plugin's shutdown barrier.
            - {name: partitions, mountPath: /run/vgpu-manager/partitions, readOnly: true}
      volumes:
        - {name: driver-usr, $patch: delete}
        - name: operator-run
          hostPath: {path: /run/nvidia, type: DirectoryOrCreate}
        - name: partitions
          hostPath: {path: /run/vgpu-manager/partitions, type: DirectoryOrCreate}
