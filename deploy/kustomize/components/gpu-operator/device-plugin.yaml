apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: vgpu-device-plugin
  namespace: vgpu-manager
spec:
  template:
    spec:
      nodeSelector:
        nvidia.com/gpu.deploy.client: "true"
      containers:
        - name: device-plugin
          env:
            - {name: CONTAINER_DRIVER_ROOT, value: /run/nvidia/driver}
            - {name: NVIDIA_DRIVER_ROOT, value: /run/nvidia/driver}
            - {name: NVIDIA_DEV_ROOT, value: /run/nvidia/driver}
            - {name: VGPU_TOOLKIT_DIR, value: /usr/local/nvidia/toolkit}
          volumeMounts:
            - {mountPath: /driver-root/usr, $patch: delete}
            - {mountPath: /host-icd/etc/OpenCL, $patch: delete}
            - {mountPath: /host-icd/etc/vulkan, $patch: delete}
            - {mountPath: /dev, $patch: delete}
            - {name: operator-run, mountPath: /run/nvidia, readOnly: true, mountPropagation: HostToContainer}
            - {name: operator-toolkit, mountPath: /usr/local/nvidia, readOnly: true}
      volumes:
        - {name: driver-usr, $patch: delete}
        - {name: driver-opencl, $patch: delete}
        - {name: driver-vulkan, $patch: delete}
        - {name: dev, $patch: delete}
        - name: operator-run
          hostPath: {path: /run/nvidia, type: DirectoryOrCreate}
        - name: operator-toolkit
          hostPath: {path: /usr/local/nvidia, type: DirectoryOrCreate}
