apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: vgpu-gpu-setup
  namespace: vgpu-manager
  labels:
    app.kubernetes.io/name: vgpu-gpu-setup
    app.kubernetes.io/part-of: vgpu-manager
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: vgpu-gpu-setup
      app.kubernetes.io/component: node
  # MIG instances and their pods outlive this pod.
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      maxUnavailable: 10%
  template:
    metadata:
      labels:
        app.kubernetes.io/name: vgpu-gpu-setup
        app.kubernetes.io/component: node
        app.kubernetes.io/part-of: vgpu-manager
      annotations:
        # Cluster Autoscaler would evict this pod together with the GPU pods, which need it in order to terminate.
        cluster-autoscaler.kubernetes.io/enable-ds-eviction: "false"
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      nodeSelector:
        manager.nvidia.com/vgpu: "true"
      # The monitor needs the host PIDs of the processes on MIG devices.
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
        - name: gpu-setup
          image: vgpu-dra-plugin:0.13.0
          imagePullPolicy: IfNotPresent
          command: [python, -m, vgpu_gpu_setup]
          env:
            - {name: VGPU_DRIVER_ROOT, value: /driver-root}
            # A privileged container needs no NVIDIA runtime, whose legacy mode would hide /proc/driver/nvidia/capabilities.
            - {name: NVIDIA_VISIBLE_DEVICES, value: void}
          # There is no liveness probe: a restart cannot end a call that hangs in the driver.
          readinessProbe:
            exec: {command: [python, -m, vgpu_gpu_setup.probe]}
            periodSeconds: 10
            timeoutSeconds: 8
          resources:
            requests: {cpu: 10m, memory: "0"}
            limits: {memory: 512Mi}
          terminationMessagePolicy: FallbackToLogsOnError
          # The driver requires CAP_SYS_ADMIN and the nvidia-caps device nodes, whose numbers change with each instance.
          securityContext:
            privileged: true
            readOnlyRootFilesystem: true
          volumeMounts:
            - {name: gpu-setup, mountPath: /run/vgpu-manager/gpu-setup}
            - {name: driver-usr, mountPath: /driver-root/usr, readOnly: true, mountPropagation: HostToContainer}
      volumes:
        - name: gpu-setup
          hostPath: {path: /run/vgpu-manager/gpu-setup, type: DirectoryOrCreate}
        - name: driver-usr
          hostPath: {path: /usr, type: Directory}
