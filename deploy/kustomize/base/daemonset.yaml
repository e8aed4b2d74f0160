apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: vgpu-manager
  namespace: vgpu-manager
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: vgpu-manager
      app.kubernetes.io/component: node
  # During an update the new pod starts beside the old one, and takes over when that has exited. It is Ready only if it finds no
  # fault that would harm the node. Otherwise the old pod keeps serving, and the update stops: docs/dev/handover.md.
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
  template:
    metadata:
      labels:
        app.kubernetes.io/name: vgpu-manager
        app.kubernetes.io/component: node
      annotations:
        kubectl.kubernetes.io/default-container: dra-plugin
        # Cluster Autoscaler would evict this pod together with the GPU pods, which need it in order to terminate.
        cluster-autoscaler.kubernetes.io/enable-ds-eviction: "false"
    spec:
      serviceAccountName: vgpu-manager
      automountServiceAccountToken: false
      enableServiceLinks: false
      nodeSelector:
        # Label only nodes whose container runtime has NRI turned on: on others the pod waits for /var/run/nri for ever. For nodes
        # without NRI use components/without-nri.
        manager.nvidia.com/vgpu: "true"
      # dra-plugin reads the GPUs through NVML, for which its device cgroup must allow /dev/nvidia*. NVIDIA's container runtime
      # allows that without a privileged container. For nodes without that runtime use components/without-nvidia-runtime.
      runtimeClassName: nvidia
      # Otherwise an update during a preemption or an autoscaler's drain would remove this pod from the node, without a successor.
      tolerations:
        - {key: status-taint.cluster-autoscaler.kubernetes.io/vgpu-preemption, operator: Exists}
        - {key: karpenter.sh/disrupted, operator: Exists}
        - {key: ToBeDeletedByClusterAutoscaler, operator: Exists}
      # registry needs the PIDs of processes in other containers. In a PID namespace of its own the kernel would tell it 0
      # instead. dra-plugin gets host PIDs from the container runtime, and looks them up in the host's /proc.
      hostPID: true
      # dra-plugin needs the longest to end: up to 12 s.
      terminationGracePeriodSeconds: 30
      securityContext:
        # All sockets and directories below belong to root. Each container drops the capabilities of root that it does not need.
        runAsUser: 0
        runAsGroup: 0
        seccompProfile: {type: RuntimeDefault}
        # SELinux denies host paths to the default type, container_t. Without a level, the runtime would pick MCS categories, and
        # the files that this pod creates for other pods could inherit them. Ignored on nodes without SELinux.
        seLinuxOptions: {type: spc_t, level: s0}
      containers:
        - name: dra-plugin
          image: vgpu-dra-plugin:0.13.0
          imagePullPolicy: IfNotPresent
          env:
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - {name: VGPU_HTTP_LISTEN, value: "$(POD_IP):9401"}
            - name: VGPU_NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            # For the names of this pod's sockets for kubelet. Two pods need different ones if the second does not get those of the
            # first, as after a crash.
            - name: VGPU_POD_UID
              valueFrom: {fieldRef: {fieldPath: metadata.uid}}
            # If the NVIDIA driver is not in the host's /usr, use components/gpu-operator or components/driver-root.
            - {name: VGPU_DRIVER_ROOT, value: /driver-root}
            - {name: VGPU_HOST_DRIVER_ROOT, value: /}
            # components/without-nri, cgroup-mode, shared-loads and driver-memory-limits each set one of these four.
            - {name: NRI_SUPPORT, value: "true"}
            - {name: CLIENT_MODE, value: "true"}
            - {name: SHARED_LOADS, value: "false"}
            - {name: OPTIONAL_GATES, value: ""}
            # For your overlay, such as DynamicMIG=true. No component sets it.
            - {name: EXTRA_FEATURE_GATES, value: ""}
            - name: VGPU_FEATURE_GATES
              value: "NRISupport=$(NRI_SUPPORT),DevicePluginClientMode=$(CLIENT_MODE),SharedSMUtilizationWatcher=$(SHARED_LOADS),$(OPTIONAL_GATES),$(EXTRA_FEATURE_GATES)"
            # New claims wait while nri-plugin is away. components/eager-claims changes this.
            - {name: VGPU_REQUIRE_NRI, value: "true"}
            # Makes NVIDIA's container runtime add the device nodes of all GPUs. The driver's libraries are read from
            # VGPU_DRIVER_ROOT.
            - {name: NVIDIA_VISIBLE_DEVICES, value: all}
            - {name: NVIDIA_DRIVER_CAPABILITIES, value: utility}
            - {name: VGPU_CONFIG_DIR, value: /pool-config}
          ports:
            - {name: http-dra, containerPort: 9401}
          startupProbe:
            httpGet: {path: /livez, port: 9401}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /livez, port: 9401}
            periodSeconds: 20
            timeoutSeconds: 5
            failureThreshold: 3
          readinessProbe:
            httpGet: {path: /readyz, port: 9401}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 2
          # Not the default path: that is in /dev, which is mounted read-only here, and the container would not start.
          terminationMessagePath: /run/termination-log
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
              # To stop a container of any user that got GPUs without a request while nri-plugin was not connected.
              add: [KILL]
          volumeMounts:
            - {name: manager, mountPath: /etc/vgpu-manager}
            - {name: partitions, mountPath: /run/vgpu-manager/partitions}
            - {name: registrations, mountPath: /run/vgpu-manager/registrations}
            - {name: debug, mountPath: /run/vgpu-manager/debug}
            # Not read by dra-plugin. It lets registry write there.
            - {name: registry, mountPath: /run/vgpu-manager/registry}
            # The monitor's socket, for the usage that dra-plugin writes to the claims. Empty without components/monitor.
            - {name: monitor, mountPath: /run/vgpu-manager/monitor, readOnly: true}
            # kubelet connects to the socket paths that dra-plugin tells it, so they must be the same here and on the host.
            - {name: kubelet-plugin, mountPath: /var/lib/kubelet/plugins/manager.nvidia.com}
            - {name: kubelet-registration, mountPath: /var/lib/kubelet/plugins_registry}
            # The socket on which kubelet says which devices it has given to a container.
            - {name: kubelet-pod-resources, mountPath: /var/lib/kubelet/pod-resources, readOnly: true}
            - {name: cdi, mountPath: /var/run/cdi}
            # A separate file system below it stays writable: Kubernetes has no recursive read-only mount with propagation.
            - {name: driver-usr, mountPath: /driver-root/usr, readOnly: true, mountPropagation: HostToContainer}
            # Recursive, because much is mounted below these two, such as /dev/shm and each controller of cgroup v1.
            - {name: dev, mountPath: /dev, readOnly: true, recursiveReadOnly: IfPossible}
            - {name: cgroup, mountPath: /sys/fs/cgroup, readOnly: true, recursiveReadOnly: IfPossible}
            - {name: api-access, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
            # The driver's ICD files. The rest of /etc contains the node's secrets.
            - {name: driver-opencl, mountPath: /host-icd/etc/OpenCL, readOnly: true}
            - {name: driver-vulkan, mountPath: /host-icd/etc/vulkan, readOnly: true}
            - {name: pool-config, mountPath: /pool-config, readOnly: true}
        - name: nri-plugin
          image: vgpu-nri-plugin:0.13.0
          imagePullPolicy: IfNotPresent
          env:
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - {name: VGPU_HTTP_LISTEN, value: "$(POD_IP):9402"}
            - {name: NVIDIA_VISIBLE_DEVICES, value: void}
            # nri-plugin serves only the runtime that runs this pod. Docker's containerd can take the same NRI socket.
            - name: VGPU_RUNTIME_POD_UID
              valueFrom: {fieldRef: {fieldPath: metadata.uid}}
          ports:
            - {name: http-nri, containerPort: 9402}
          startupProbe:
            httpGet: {path: /livez, port: 9402}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /livez, port: 9402}
            periodSeconds: 20
            timeoutSeconds: 5
            failureThreshold: 3
          readinessProbe:
            httpGet: {path: /readyz, port: 9402}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 2
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
          volumeMounts:
            # A run directory of its own, with its lock. It does not contain registrations/, which nri-plugin must not use.
            - {name: nri-run, mountPath: /run/vgpu-manager}
            # Read-only: nri-plugin can connect to the socket, but not replace it.
            - {name: partitions, mountPath: /run/vgpu-manager/partitions, readOnly: true}
            - {name: debug, mountPath: /run/vgpu-manager/debug}
            - {name: nri, mountPath: /var/run/nri, readOnly: true}
        # The same program again. One of the two serves the container runtime, and the other goes on with its connection when it
        # ends: after a restart alone, nri-plugin would have to connect again. Then containerd 2 starts no container on the node
        # until all those have ended that are being stopped.
        - name: nri-plugin-spare
          image: vgpu-nri-plugin:0.13.0
          imagePullPolicy: IfNotPresent
          env:
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - {name: VGPU_HTTP_LISTEN, value: "$(POD_IP):9404"}
            - {name: NVIDIA_VISIBLE_DEVICES, value: void}
            - name: VGPU_RUNTIME_POD_UID
              valueFrom: {fieldRef: {fieldPath: metadata.uid}}
          ports:
            - {name: http-nri-spare, containerPort: 9404}
          startupProbe:
            httpGet: {path: /livez, port: 9404}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /livez, port: 9404}
            periodSeconds: 20
            timeoutSeconds: 5
            failureThreshold: 3
          readinessProbe:
            httpGet: {path: /readyz, port: 9404}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 2
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: nri-run, mountPath: /run/vgpu-manager}
            - {name: partitions, mountPath: /run/vgpu-manager/partitions, readOnly: true}
            - {name: debug, mountPath: /run/vgpu-manager/debug}
            - {name: nri, mountPath: /var/run/nri, readOnly: true}
        - name: registry
          image: vgpu-registry:0.13.0
          imagePullPolicy: IfNotPresent
          env:
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - {name: VGPU_HTTP_LISTEN, value: "$(POD_IP):9403"}
            - {name: NVIDIA_VISIBLE_DEVICES, value: void}
          ports:
            - {name: http-registry, containerPort: 9403}
          startupProbe:
            httpGet: {path: /livez, port: 9403}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /livez, port: 9403}
            periodSeconds: 20
            timeoutSeconds: 5
            failureThreshold: 3
          readinessProbe:
            httpGet: {path: /readyz, port: 9403}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 2
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            # Every container with a share can send bytes to registry. So it is a user of its own, without capabilities. Its
            # group lets it read who holds a partition, and connect to dra-plugin.
            runAsUser: 61871
            runAsGroup: 0
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: manager, mountPath: /etc/vgpu-manager, readOnly: true}
            - {name: registrations, mountPath: /run/vgpu-manager/registrations, readOnly: true}
            # For its lock and its debug socket, the only files that it writes.
            - {name: registry, mountPath: /run/vgpu-manager/registry}
            - {name: cgroup, mountPath: /sys/fs/cgroup, readOnly: true}
      # All are directories. If a file or socket were mounted by itself, the container would keep the old one after it is
      # replaced.
      volumes:
        # The manager directory. It has the same path on the host and in the containers, which is the default of --manager-dir and
        # of --host-manager-dir.
        - name: manager
          hostPath: {path: /etc/vgpu-manager, type: DirectoryOrCreate}
        # One directory for each private socket of dra-plugin, so that nri-plugin and registry only reach their own.
        - name: partitions
          hostPath: {path: /run/vgpu-manager/partitions, type: DirectoryOrCreate}
        - name: registrations
          hostPath: {path: /run/vgpu-manager/registrations, type: DirectoryOrCreate}
        # With the locks of nri-plugin and registry. They are on the host, because both pods of an update use them.
        - name: nri-run
          hostPath: {path: /run/vgpu-manager/nri, type: DirectoryOrCreate}
        - name: registry
          hostPath: {path: /run/vgpu-manager/registry, type: DirectoryOrCreate}
        - name: debug
          hostPath: {path: /run/vgpu-manager/debug, type: DirectoryOrCreate}
        - name: monitor
          hostPath: {path: /run/vgpu-manager/monitor, type: DirectoryOrCreate}
        # Only this driver's directory, so that dra-plugin cannot reach the sockets of other drivers.
        - name: kubelet-plugin
          hostPath: {path: /var/lib/kubelet/plugins/manager.nvidia.com, type: DirectoryOrCreate}
        # If the pod waits for these two volumes, kubelet has another root directory: use components/kubelet-dir.
        - name: kubelet-registration
          hostPath: {path: /var/lib/kubelet/plugins_registry, type: Directory}
        - name: kubelet-pod-resources
          hostPath: {path: /var/lib/kubelet/pod-resources, type: Directory}
        - name: cdi
          hostPath: {path: /var/run/cdi, type: DirectoryOrCreate}
        # Not created if it is missing: an empty directory would hide that the runtime has NRI turned off.
        - name: nri
          hostPath: {path: /var/run/nri, type: Directory}
        # The driver's files are in /usr on all hosts where /lib and /lib64 are links into it.
        - name: driver-usr
          hostPath: {path: /usr, type: Directory}
        # The host's /dev, so that dra-plugin sees device nodes that are made after its container.
        - name: dev
          hostPath: {path: /dev, type: Directory}
        - name: cgroup
          hostPath: {path: /sys/fs/cgroup, type: Directory}
        # The access to the API server that Kubernetes would otherwise mount into all three containers.
        - name: api-access
          projected:
            defaultMode: 0400
            sources:
              - serviceAccountToken: {path: token, expirationSeconds: 3607}
              - configMap:
                  name: kube-root-ca.crt
                  items: [{key: ca.crt, path: ca.crt}]
              - downwardAPI:
                  items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]
        - name: driver-opencl
          hostPath: {path: /etc/OpenCL, type: DirectoryOrCreate}
        - name: driver-vulkan
          hostPath: {path: /etc/vulkan, type: DirectoryOrCreate}
        # Named configurations: docs/operate/node-pools.md.
        - name: pool-config
          configMap: {name: vgpu-dra-plugin, optional: true}
