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
          env:
            - {name: VGPU_HOST_MPS_DIR, value: /run/nvidia/mps}
          volumeMounts:
            # dra-plugin writes the plans of the claims' daemons here, and reads their state.
            - {name: mps, mountPath: /mps}
      volumes:
        - name: mps
          hostPath: {path: /run/nvidia/mps, type: DirectoryOrCreate}
