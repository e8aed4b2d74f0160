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
          volumeMounts:
            - {name: cgroup, mountPath: /sys/fs/cgroup, readOnly: true, recursiveReadOnly: IfPossible}
      volumes:
        - name: cgroup
          hostPath: {path: /sys/fs/cgroup, type: Directory}
