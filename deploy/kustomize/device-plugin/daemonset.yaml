apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: vgpu-device-plugin
  namespace: vgpu-manager
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: vgpu-device-plugin
      app.kubernetes.io/component: node
  # During an update the new pod registers with kubelet beside the old one, so that the node always has its GPUs.
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      maxSurge: 10%  # of the nodes, and at least one
      maxUnavailable: 0
  template:
    metadata:
      labels:
        app.kubernetes.io/name: vgpu-device-plugin
        app.kubernetes.io/component: node
    spec:
      serviceAccountName: vgpu-device-plugin
      automountServiceAccountToken: true
      enableServiceLinks: false
      nodeSelector:
        manager.nvidia.com/vgpu: "true"
      # NVML opens /dev/nvidia*, which the device cgroup must allow. NVIDIA's container runtime does that without a privileged
      # container.
      runtimeClassName: nvidia
      # Without this pod the node has no nvidia.com/gpu, so it must be the last one to be evicted.
      priorityClassName: system-node-critical
      tolerations:
        - {key: nvidia.com/gpu, operator: Exists, effect: NoSchedule}
        - {key: CriticalAddonsOnly, operator: Exists}
        - {key: status-taint.cluster-autoscaler.kubernetes.io/vgpu-preemption, operator: Exists}
        - {key: karpenter.sh/disrupted, operator: Exists}
        - {key: ToBeDeletedByClusterAutoscaler, operator: Exists}
      terminationGracePeriodSeconds: 30
      securityContext:
        # kubelet's directory, the CDI directory and the records of claims belong to root. All capabilities of root are dropped.
        runAsUser: 0
        runAsGroup: 0
        seccompProfile: {type: RuntimeDefault}
        seLinuxOptions: {type: spc_t, level: s0}
      containers:
        - name: device-plugin
          image: vgpu-device-plugin:0.13.0
          imagePullPolicy: IfNotPresent
          env:
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - {name: VGPU_HTTP_LISTEN, value: "$(POD_IP):9405"}
            - name: VGPU_NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            # The GPUs that pods get as nvidia.com/gpu: all, or some by their numbers. dra-plugin needs the same value.
            - {name: VGPU_DEVICE_PLUGIN_GPUS, value: all}
            - {name: CONFIG_FILE, value: /config/config.yaml}
            - {name: CONTAINER_DRIVER_ROOT, value: /driver-root}
            # Makes NVIDIA's container runtime add the device nodes of all GPUs.
            - {name: NVIDIA_VISIBLE_DEVICES, value: all}
            - {name: NVIDIA_DRIVER_CAPABILITIES, value: utility}
            - {name: CONFIG_FILE_SRCDIR, value: /config}
          ports:
            - {name: http-device, containerPort: 9405}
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
            - {name: config, mountPath: /config, readOnly: true}
            # Where kubelet has its socket, and gets ours.
            - {name: kubelet-device-plugins, mountPath: /var/lib/kubelet/device-plugins}
            - {name: cdi, mountPath: /var/run/cdi}
            # The claims of dra-plugin: a GPU that a claim still has is not given to a pod.
            - {name: manager, mountPath: /etc/vgpu-manager, readOnly: true}
            - {name: run, mountPath: /run/vgpu-manager/device-plugin}
            - {name: driver-usr, mountPath: /driver-root/usr, readOnly: true, mountPropagation: HostToContainer}
            - {name: dev, mountPath: /dev, readOnly: true, recursiveReadOnly: IfPossible}
            # The driver's ICD files. The rest of /etc contains the node's secrets.
            - {name: driver-opencl, mountPath: /host-icd/etc/OpenCL, readOnly: true}
            - {name: driver-vulkan, mountPath: /host-icd/etc/vulkan, readOnly: true}
      volumes:
        - name: config
          configMap: {name: vgpu-device-plugin}
        - name: kubelet-device-plugins
          hostPath: {path: /var/lib/kubelet/device-plugins, type: Directory}
        - name: cdi
          hostPath: {path: /var/run/cdi, type: DirectoryOrCreate}
        - name: manager
          hostPath: {path: /etc/vgpu-manager, type: DirectoryOrCreate}
        # The health of the GPUs, and the debug socket.
        - name: run
          hostPath: {path: /run/vgpu-manager/device-plugin, type: DirectoryOrCreate}
        - name: driver-usr
          hostPath: {path: /usr, type: Directory}
        - name: dev
          hostPath: {path: /dev, type: Directory}
        - name: driver-opencl
          hostPath: {path: /etc/OpenCL, type: DirectoryOrCreate}
        - name: driver-vulkan
          hostPath: {path: /etc/vulkan, type: DirectoryOrCreate}
