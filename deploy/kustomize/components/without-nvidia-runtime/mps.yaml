apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: vgpu-mps
  namespace: vgpu-manager
spec:
  template:
    spec:
      runtimeClassName: null
      containers:
        - name: mps
          env:
            - {name: NVIDIA_VISIBLE_DEVICES, value: void}
