apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: vgpu-mps
  namespace: vgpu-manager
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: vgpu-mps
      app.kubernetes.io/component: node
  updateStrategy:
    type: OnDelete
  template:
    metadata:
      labels:
        app.kubernetes.io/name: vgpu-mps
        app.kubernetes.io/component: node
        app.kubernetes.io/part-of: vgpu-manager
      annotations:
        # Cluster Autoscaler would evict this pod together with its clients, which would lose their grace period.
        cluster-autoscaler.kubernetes.io/enable-ds-eviction: "false"
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      nodeSelector:
        manager.nvidia.com/vgpu: "true"
      runtimeClassName: nvidia
      # The daemons see the clients by the PIDs of the host.
      hostPID: true
      priorityClassName: system-node-critical
      tolerations:
        - {key: nvidia.com/gpu, operator: Exists, effect: NoSchedule}
        - {key: CriticalAddonsOnly, operator: Exists}
        - {key: status-taint.cluster-autoscaler.kubernetes.io/vgpu-preemption, operator: Exists}
        - {key: karpenter.sh/disrupted, operator: Exists}
        - {key: ToBeDeletedByClusterAutoscaler, operator: Exists}
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsUser: 0
        runAsGroup: 0
        seLinuxOptions: {type: spc_t, level: s0}
      containers:
        - name: mps
          image: vgpu-device-plugin:0.13.0
          imagePullPolicy: IfNotPresent
          command: [python, -m, vgpu_mps]
          env:
            - {name: VGPU_DRIVER_ROOT, value: /driver-root}
            - {name: NVIDIA_VISIBLE_DEVICES, value: all}
            - {name: NVIDIA_DRIVER_CAPABILITIES, value: "compute,utility"}
          # No memory limit: the MPS servers grow with their clients, and an OOM kill would terminate all of those.
          resources:
            requests: {cpu: 10m, memory: "0"}
          terminationMessagePolicy: FallbackToLogsOnError
          # Only a privileged container may set the compute mode of a GPU, and mount the shared memory so that the host and other
          # containers see it. There is no liveness probe: a restart would end all clients.
          securityContext:
            privileged: true
            readOnlyRootFilesystem: true
          volumeMounts:
            - {name: mps, mountPath: /mps, mountPropagation: Bidirectional}
            - {name: driver-usr, mountPath: /driver-root/usr, readOnly: true, mountPropagation: HostToContainer}
      volumes:
        - name: mps
          hostPath: {path: /run/nvidia/mps, type: DirectoryOrCreate}
        - name: driver-usr
          hostPath: {path: /usr, type: Directory}
