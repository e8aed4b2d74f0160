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
          volumeMounts:
            - {mountPath: /driver-root/usr, $patch: delete}
            - {mountPath: /host-icd/etc/OpenCL, $patch: delete}
            - {mountPath: /host-icd/etc/vulkan, $patch: delete}
            - {name: driver-root, mountPath: /driver-root, readOnly: true, mountPropagation: HostToContainer}
      volumes:
        - {name: driver-usr, $patch: delete}
        - {name: driver-opencl, $patch: delete}
        - {name: driver-vulkan, $patch: delete}
        - name: driver-root
          hostPath: {path: driverRoot, type: DirectoryOrCreate}
