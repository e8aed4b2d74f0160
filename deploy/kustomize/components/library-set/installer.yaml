apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: vgpu-library
  namespace: vgpu-manager
  labels:
    app.kubernetes.io/name: vgpu-library
    app.kubernetes.io/part-of: vgpu-manager
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: vgpu-library
      app.kubernetes.io/component: library
  # The installed files outlive the pod, so replacing it interrupts nothing.
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      maxUnavailable: 10%
  template:
    metadata:
      labels:
        app.kubernetes.io/name: vgpu-library
        app.kubernetes.io/component: library
        app.kubernetes.io/part-of: vgpu-manager
    spec:
      # Only for the account's imagePullSecrets: the pod gets no token.
      serviceAccountName: vgpu-manager
      automountServiceAccountToken: false
      enableServiceLinks: false
      priorityClassName: system-node-critical
      nodeSelector:
        manager.nvidia.com/vgpu: "true"
      # Covers whatever an overlay lets vgpu-manager tolerate.
      tolerations:
        - {operator: Exists}
      terminationGracePeriodSeconds: 5
      securityContext:
        runAsUser: 0
        runAsGroup: 0
        seccompProfile: {type: RuntimeDefault}
        seLinuxOptions: {type: spc_t, level: s0}
      initContainers:
        - name: library-set
          image: ghcr.io/coldzerofear/vgpu-manager-dra-driver:latest
          imagePullPolicy: IfNotPresent
          env:
            - {name: NVIDIA_VISIBLE_DEVICES, value: void}
          # `sh` has no path, because upstream's image has it in /busybox.
          command:
            - sh
            - -euc
            - |
              for folder in /installed /library-set; do
                if [ -d "$folder" ]; then exec cp -RLf "$folder/." /staged; fi
              done
              echo "this image has neither /installed nor /library-set; see docs/operate/enforcement-library.md" >&2
              exit 1
          resources:
            requests: {cpu: 1m, memory: "0"}
            limits: {memory: 256Mi}
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: staged, mountPath: /staged}
        - name: install
          image: vgpu-dra-plugin:0.13.0
          imagePullPolicy: IfNotPresent
          env:
            - {name: NVIDIA_VISIBLE_DEVICES, value: void}
            # Selects one library if the image has several.
            - name: VGPU_LIBRARY_VERSION
              valueFrom: {configMapKeyRef: {name: vgpu-library-set, key: version, optional: true}}
          command: [python, -m, vgpu_dra.library.install, /staged, /etc/vgpu-manager]
          resources:
            requests: {cpu: 1m, memory: "0"}
            limits: {memory: 256Mi}
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: staged, mountPath: /staged, readOnly: true}
            - {name: manager, mountPath: /etc/vgpu-manager}
            # Hides the claims, which only dra-plugin may write.
            - {name: no-claims, mountPath: /etc/vgpu-manager/claims, readOnly: true}
      containers:
        # A DaemonSet's pod cannot complete. It is Ready once the library is installed.
        - name: idle
          image: vgpu-dra-plugin:0.13.0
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
        - name: manager
          hostPath: {path: /etc/vgpu-manager, type: DirectoryOrCreate}
        - name: staged
          emptyDir: {}
        - name: no-claims
          emptyDir: {}
