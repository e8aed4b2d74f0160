apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: vgpu-monitor
  namespace: vgpu-manager
  labels:
    app.kubernetes.io/name: vgpu-manager
    app.kubernetes.io/part-of: vgpu-manager
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: vgpu-manager
      app.kubernetes.io/component: monitor
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      maxUnavailable: 10%  # of the nodes, and at least one
  template:
    metadata:
      labels:
        app.kubernetes.io/name: vgpu-manager
        app.kubernetes.io/component: monitor
        app.kubernetes.io/part-of: vgpu-manager
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      nodeSelector:
        manager.nvidia.com/vgpu: "true"
      # NVML opens /dev/nvidia*, which the device cgroup must allow. NVIDIA's container runtime does that without a privileged
      # container.
      runtimeClassName: nvidia
      # NVML tells the PIDs of processes, and the host's /proc tells their containers.
      hostPID: true
      tolerations:
        - {key: nvidia.com/gpu, operator: Exists, effect: NoSchedule}
        - {key: status-taint.cluster-autoscaler.kubernetes.io/vgpu-preemption, operator: Exists}
        - {key: karpenter.sh/disrupted, operator: Exists}
        - {key: ToBeDeletedByClusterAutoscaler, operator: Exists}
      terminationGracePeriodSeconds: 5
      securityContext:
        # The records of claims belong to root. All capabilities of root are dropped.
        runAsUser: 0
        runAsGroup: 0
        seccompProfile: {type: RuntimeDefault}
        seLinuxOptions: {type: spc_t, level: s0}
      containers:
        - name: monitor
          image: vgpu-monitor:0.13.0
          imagePullPolicy: IfNotPresent
          env:
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - {name: VGPU_HTTP_LISTEN, value: "$(POD_IP):9405"}
            - name: VGPU_POD_UID
              valueFrom: {fieldRef: {fieldPath: metadata.uid}}
            - name: VGPU_NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            - {name: VGPU_DRIVER_ROOT, value: /driver-root}
            # Makes NVIDIA's container runtime add the device nodes of all GPUs.
            - {name: NVIDIA_VISIBLE_DEVICES, value: all}
            - {name: NVIDIA_DRIVER_CAPABILITIES, value: utility}
          ports:
            - {name: http-monitor, containerPort: 9405}
          startupProbe:
            httpGet: {path: /livez, port: 9405}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /livez, port: 9405}
            periodSeconds: 20
            timeoutSeconds: 5
            failureThreshold: 3
          readinessProbe:
            httpGet: {path: /readyz, port: 9405}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 2
          resources:
            requests: {cpu: 10m, memory: "0"}
            limits: {memory: 256Mi}
          # Not the default path: that is in /dev, which is mounted read-only here, and the container would not start.
          terminationMessagePath: /run/termination-log
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: manager, mountPath: /etc/vgpu-manager, readOnly: true}
            # The health of the GPUs, if device-plugin gives them away.
            - {name: device-plugin, mountPath: /run/vgpu-manager/device-plugin, readOnly: true}
            # For its debug socket and its usage history.
            - {name: run, mountPath: /run/vgpu-manager/monitor}
            # The socket on which kubelet says which devices it has given to containers.
            - {name: kubelet-pod-resources, mountPath: /var/lib/kubelet/pod-resources, readOnly: true}
            # Links with the names of the containers. The logs themselves are elsewhere.
            - {name: container-logs, mountPath: /var/log/containers, readOnly: true}
            - {name: driver-usr, mountPath: /driver-root/usr, readOnly: true, mountPropagation: HostToContainer}
            - {name: dev, mountPath: /dev, readOnly: true, recursiveReadOnly: IfPossible}
      volumes:
        - name: manager
          hostPath: {path: /etc/vgpu-manager, type: DirectoryOrCreate}
        - name: device-plugin
          hostPath: {path: /run/vgpu-manager/device-plugin, type: DirectoryOrCreate}
        - name: run
          hostPath: {path: /run/vgpu-manager/monitor, type: DirectoryOrCreate}
        - name: kubelet-pod-resources
          hostPath: {path: /var/lib/kubelet/pod-resources, type: Directory}
        - name: container-logs
          hostPath: {path: /var/log/containers, type: DirectoryOrCreate}
        - name: driver-usr
          hostPath: {path: /usr, type: Directory}
        - name: dev
          hostPath: {path: /dev, type: Directory}
