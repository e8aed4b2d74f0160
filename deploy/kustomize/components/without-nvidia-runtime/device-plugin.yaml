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
            - {name: NVIDIA_VISIBLE_DEVICES, value: void}
          securityContext:
            privileged: true
            allowPrivilegeEscalation: null
            capabilities: null
