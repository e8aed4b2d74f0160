apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: vgpu-monitor
  namespace: vgpu-manager
spec:
  template:
    spec:
      containers:
        - name: monitor
          env:
            - {name: VGPU_VIRTUAL_MEMORY, value: "true"}
          securityContext:
            # The runtime's default profile allows access to /proc/<pid>/root only for processes with the same profile.
            appArmorProfile: {type: Unconfined}
            capabilities:
              add: [SYS_PTRACE]
