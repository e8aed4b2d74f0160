apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: vgpu-simulator
  namespace: vgpu-manager
  labels:
    app.kubernetes.io/name: vgpu-simulator
    app.kubernetes.io/part-of: vgpu-manager
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: vgpu-simulator
      app.kubernetes.io/component: simulator
  template:
    metadata:
      labels:
        app.kubernetes.io/name: vgpu-simulator
        app.kubernetes.io/component: simulator
        app.kubernetes.io/part-of: vgpu-manager
      annotations:
        kubectl.kubernetes.io/default-container: driver
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      nodeSelector:
        manager.nvidia.com/vgpu: "true"
      # Covers whatever an overlay lets the other pods tolerate.
      tolerations:
        - {operator: Exists}
      terminationGracePeriodSeconds: 5
      securityContext:
        runAsUser: 0
        runAsGroup: 0
        seccompProfile: {type: RuntimeDefault}
        seLinuxOptions: {type: spc_t, level: s0}
      initContainers:
        - name: driver
          image: vgpu-simulator:0.13.0
          imagePullPolicy: IfNotPresent
          env:
            # A model's name, or /models/KEY for a key of the ConfigMap vgpu-simulator-models.
            - {name: GPU_MODEL, value: h100-80gb}
            - {name: GPU_COUNT, value: "8"}
            # How many of them are in MIG mode.
            - {name: MIG_GPU_COUNT, value: "0"}
            # static: each of those has a small and a large device. empty: they have no instances, for dynamic MIG.
            - {name: MIG_LAYOUT, value: static}
            - name: NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            - {name: NVIDIA_VISIBLE_DEVICES, value: void}
          resources:
            requests: {cpu: 1m, memory: "0"}
            limits: {memory: 256Mi}
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
              add: [MKNOD]
          volumeMounts:
            - {name: simulator, mountPath: /driver-root}
            - {name: models, mountPath: /models, readOnly: true}
      containers:
        # A DaemonSet's pod cannot complete. It is Ready once the files are installed.
        - name: idle
          image: vgpu-simulator:0.13.0
          imagePullPolicy: IfNotPresent
          env:
            - {name: NVIDIA_VISIBLE_DEVICES, value: void}
          command: [sh, -c, "trap 'exit 0' TERM; sleep infinity & wait"]
          resources:
            requests: {cpu: 1m, memory: "0"}
            limits: {memory: 256Mi}
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
      volumes:
        # Not below /run, which many nodes mount with noexec.
        - name: simulator
          hostPath: {path: /var/lib/vgpu-simulator, type: DirectoryOrCreate}
        - name: models
          configMap: {name: vgpu-simulator-models, optional: true}
