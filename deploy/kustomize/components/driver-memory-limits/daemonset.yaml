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
            - {name: OPTIONAL_GATES, value: DriverMemoryLimits=true}
          volumeMounts:
            # The files belong to root, so writing dmem.max needs no capability.
            - {name: cgroup, mountPath: /sys/fs/cgroup, readOnly: null, recursiveReadOnly: null}
