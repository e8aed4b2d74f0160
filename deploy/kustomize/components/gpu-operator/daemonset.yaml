apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: vgpu-manager
  namespace: vgpu-manager
spec:
  template:
    spec:
      nodeSelector:
        nvidia.com/gpu.deploy.client: "true"
      # dra-plugin waits up to 260 s for its tenants, and drains for 12 s. k8s-driver-manager waits 300 s for this pod.
      terminationGracePeriodSeconds: 285
      containers:
        - name: dra-plugin
          env:
            - {name: VGPU_DRIVER_ROOT, value: /run/nvidia/driver}
            - {name: VGPU_HOST_DRIVER_ROOT, value: /run/nvidia/driver}
            - {name: VGPU_DEV_ROOT, value: /run/nvidia/driver/dev}
            - {name: VGPU_HOST_DEV_ROOT, value: /run/nvidia/driver/dev}
            - {name: VGPU_TOOLKIT_DIR, value: /usr/local/nvidia/toolkit}
            - {name: VGPU_EVICT_FOR_DRIVER_UPGRADE, value: "true"}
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
