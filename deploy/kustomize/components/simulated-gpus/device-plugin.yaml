apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: vgpu-device-plugin
  namespace: vgpu-manager
spec:
  template:
    spec:
      runtimeClassName: null
      containers:
        - name: device-plugin
          env:
            - {name: NVIDIA_DRIVER_ROOT, value: /var/lib/vgpu-simulator}
            - {name: NVIDIA_DEV_ROOT, value: /var/lib/vgpu-simulator}
            - {name: VGPU_PROC_ROOT, value: /driver-root/proc}
            - {name: NVIDIA_VISIBLE_DEVICES, value: void}
          volumeMounts:
            - {mountPath: /driver-root/usr, $patch: delete}
            - {mountPath: /host-icd/etc/OpenCL, $patch: delete}
            - {mountPath: /host-icd/etc/vulkan, $patch: delete}
            - {mountPath: /dev, $patch: delete}
            - {name: simulator, mountPath: /driver-root, readOnly: true}
      volumes:
        - {name: driver-usr, $patch: delete}
        - {name: driver-opencl, $patch: delete}
        - {name: driver-vulkan, $patch: delete}
        - {name: dev, $patch: delete}
        - name: simulator
          hostPath: {path: /var/lib/vgpu-simulator, type: DirectoryOrCreate}
