{{- /* The DRA driver's pod on each GPU node. deploy/kustomize/base/daemonset.yaml explains its fields. */}}
{{- if not .Values.devicePluginOnly }}
{{- $services := dict "dra-plugin" .Values.draPlugin "nri-plugin" .Values.nriPlugin "nri-plugin-spare" .Values.nriPlugin "registry" .Values.registry }}
{{ include "vgpu.withExtras" (list . "vgpu.node" $services) }}
{{- end }}

{{- define "vgpu.node" }}
{{- $own := .Values.draPlugin }}
{{- $enabled := include "vgpu.enabled" . | fromYaml }}
{{- $driver := include "vgpu.driver" . }}
{{- $kubeletDir := include "vgpu.kubeletDir" . }}
{{- $managerDir := include "vgpu.managerDir" . }}
{{- $nri := not (get $enabled "without-nri") }}
{{- $privileged := get $enabled "without-nvidia-runtime" }}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: vgpu-manager
  namespace: {{ quote .Release.Namespace }}
  labels:
    app.kubernetes.io/name: vgpu-manager
    app.kubernetes.io/part-of: vgpu-manager
    {{- include "vgpu.labels" . | nindent 4 }}
    {{- include "vgpu.startupLabel" . }}
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: vgpu-manager
      app.kubernetes.io/component: node
  updateStrategy:
    {{- with include "vgpu.updateStrategy" ($own.updateStrategy | default .Values.updateStrategy) }} {{ . }}
    {{- else }}
    type: RollingUpdate
    rollingUpdate: {maxSurge: 10%, maxUnavailable: 0}
    {{- end }}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: vgpu-manager
        app.kubernetes.io/component: node
        app.kubernetes.io/part-of: vgpu-manager
        {{- include "vgpu.labels" . | nindent 8 }}
      annotations:
        kubectl.kubernetes.io/default-container: dra-plugin
        cluster-autoscaler.kubernetes.io/enable-ds-eviction: "false"
    spec:
      serviceAccountName: vgpu-manager
      automountServiceAccountToken: false
      enableServiceLinks: false
      {{- with include "vgpu.imagePullSecrets" . }}
      {{ . }}
      {{- end }}
      nodeSelector:
        {{- include "vgpu.gpuNodeSelector" (list . $own.nodeSelector) | nindent 8 }}
      {{- with $own.affinity | default .Values.affinity }}
      affinity: {{- toYaml . | nindent 8 }}
      {{- end }}
      tolerations:
        {{- with include "vgpu.tolerations" (list $own .Values) }} {{ include "vgpu.withDaemonSetTolerations" (list $ .) }}
        {{- else }}
        - {key: nvidia.com/gpu, operator: Exists, effect: NoSchedule}
        - {key: CriticalAddonsOnly, operator: Exists}
        - {{ include "vgpu.holdToleration" . }}
        {{- include "vgpu.daemonSetTolerations" . }}
        {{- end }}
      priorityClassName: {{ $own.priorityClassName | default .Values.priorityClassName | default "system-node-critical" | quote }}
      {{- with include "vgpu.runtimeClass" (list . $privileged) }}
      runtimeClassName: {{ quote . }}
      {{- end }}
      hostPID: true
      terminationGracePeriodSeconds: {{ if eq $driver "operator" }}285{{ else }}30{{ end }}
      securityContext:
        runAsUser: 0
        runAsGroup: 0
        seccompProfile: {type: RuntimeDefault}
        seLinuxOptions: {type: spc_t, level: s0}
      containers:
        - name: dra-plugin
          image: {{ include "vgpu.image" (list . "vgpu-dra-plugin") | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          {{- if get $enabled "gpu-hotplug" }}
          command: [python, -m, vgpu_daemon.keeper, vgpu_dra, "--feature-gates=$(VGPU_FEATURE_GATES),GPUHotplug=true"]
          {{- end }}
          env:
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - {name: VGPU_HTTP_LISTEN, value: "$(POD_IP):9401"}
            - name: VGPU_NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            - name: VGPU_POD_UID
              valueFrom: {fieldRef: {fieldPath: metadata.uid}}
            {{- if eq $driver "operator" }}
            - {name: VGPU_DRIVER_ROOT, value: /run/nvidia/driver}
            - {name: VGPU_HOST_DRIVER_ROOT, value: /run/nvidia/driver}
            - {name: VGPU_DEV_ROOT, value: /run/nvidia/driver/dev}
            - {name: VGPU_HOST_DEV_ROOT, value: /run/nvidia/driver/dev}
            - {name: VGPU_TOOLKIT_DIR, value: /usr/local/nvidia/toolkit}
            - {name: VGPU_EVICT_FOR_DRIVER_UPGRADE, value: "true"}
            {{- else if eq $driver "simulator" }}
            - {name: VGPU_DRIVER_ROOT, value: /driver-root}
            - {name: VGPU_HOST_DRIVER_ROOT, value: /var/lib/vgpu-simulator}
            - {name: VGPU_DEV_ROOT, value: /driver-root/dev}
            - {name: VGPU_HOST_DEV_ROOT, value: /var/lib/vgpu-simulator/dev}
            - {name: VGPU_PROC_ROOT, value: /host-proc}
            {{- else }}
            - {name: VGPU_DRIVER_ROOT, value: /driver-root}
            - {name: VGPU_HOST_DRIVER_ROOT, value: {{ include "vgpu.driverRoot" . | default "/" }}}
            {{- end }}
            - {name: NRI_SUPPORT, value: {{ quote $nri }}}
            - {name: CLIENT_MODE, value: {{ not (get $enabled "cgroup-mode") | quote }}}
            - {name: SHARED_LOADS, value: {{ get $enabled "shared-loads" | quote }}}
            - {name: OPTIONAL_GATES, value: "{{ if get $enabled "driver-memory-limits" }}DriverMemoryLimits=true{{ end }}"}
            - {name: EXTRA_FEATURE_GATES, value: {{ include "vgpu.featureGates" . | quote }}}
            - name: VGPU_FEATURE_GATES
              value: "NRISupport=$(NRI_SUPPORT),DevicePluginClientMode=$(CLIENT_MODE),SharedSMUtilizationWatcher=$(SHARED_LOADS),$(OPTIONAL_GATES),$(EXTRA_FEATURE_GATES)"
            - {name: VGPU_REQUIRE_NRI, value: {{ not (get $enabled "eager-claims") | quote }}}
            - {name: NVIDIA_VISIBLE_DEVICES, value: {{ if or $privileged (eq $driver "simulator") }}void{{ else }}all{{ end }}}
            - {name: NVIDIA_DRIVER_CAPABILITIES, value: utility}
            - {name: VGPU_CONFIG_DIR, value: /pool-config}
            {{- if get $enabled "library-set" }}
            - {name: VGPU_LIBRARY, value: external}
            {{- end }}
            {{- if get $enabled "gpu-setup" }}
            - {name: VGPU_GPU_SETUP_DIR, value: /run/vgpu-manager/gpu-setup}
            {{- end }}
            {{- if get $enabled "device-plugin" }}
            - {name: VGPU_DEVICE_PLUGIN_GPUS, value: {{ quote .Values.devicePlugin.gpus }}}
            {{- end }}
            {{- if $enabled.mps }}
            - {name: VGPU_HOST_MPS_DIR, value: /run/nvidia/mps}
            {{- end }}
            {{- if get $enabled "startup-taint" }}
            - {name: VGPU_REMOVE_STARTUP_TAINT, value: "true"}
            {{- end }}
            {{- if get $enabled "public-metrics" }}
            - {name: VGPU_PUBLIC_METRICS, value: "true"}
            {{- end }}
            {{- if get $enabled "stop-overruns" }}
            - {name: VGPU_STOP_OVERRUNS, value: "true"}
            {{- end }}
            {{- if $enabled.borrowing }}
            - {name: VGPU_BORROWING, value: "true"}
            {{- end }}
            {{- if get $enabled "compute-only-shares" }}
            - {name: VGPU_SHARE_DRIVER_CAPABILITIES, value: "compute,utility"}
            {{- end }}
            {{- if ne $kubeletDir "/var/lib/kubelet" }}
            - {name: VGPU_KUBELET_DIR, value: {{ $kubeletDir }}}
            {{- end }}
            {{- if ne $managerDir "/etc/vgpu-manager" }}
            - {name: VGPU_HOST_MANAGER_DIR, value: {{ $managerDir }}}
            {{- end }}
          ports:
            - {name: http-dra, containerPort: 9401}
          {{- include "vgpu.probes" 9401 | nindent 10 }}
          {{- if $enabled.resources }}
          resources:
            requests: {cpu: 20m, memory: "0"}
            limits: {memory: 512Mi}
          {{- end }}
          terminationMessagePath: /run/termination-log
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            readOnlyRootFilesystem: true
            {{- if $privileged }}
            privileged: true
            {{- else }}
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
              add: [KILL{{ if get $enabled "gpu-hotplug" }}, MKNOD{{ end }}]
            {{- end }}
          volumeMounts:
            - {name: manager, mountPath: /etc/vgpu-manager}
            - {name: partitions, mountPath: /run/vgpu-manager/partitions}
            - {name: registrations, mountPath: /run/vgpu-manager/registrations}
            - {name: debug, mountPath: /run/vgpu-manager/debug}
            - {name: registry, mountPath: /run/vgpu-manager/registry}
            - {name: monitor, mountPath: /run/vgpu-manager/monitor, readOnly: true}
            - {name: kubelet-plugin, mountPath: {{ $kubeletDir }}/plugins/manager.nvidia.com}
            - {name: kubelet-registration, mountPath: {{ $kubeletDir }}/plugins_registry}
            - {name: kubelet-pod-resources, mountPath: {{ $kubeletDir }}/pod-resources, readOnly: true}
            - {name: cdi, mountPath: /var/run/cdi}
            {{- if get $enabled "gpu-setup" }}
            - {name: gpu-setup, mountPath: /run/vgpu-manager/gpu-setup, readOnly: true}
            {{- end }}
            {{- if $enabled.mps }}
            - {name: mps, mountPath: /mps}
            {{- end }}
            - {name: api-access, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
            - {name: pool-config, mountPath: /pool-config, readOnly: true}
            {{- if or (get $enabled "driver-memory-limits") (get $enabled "stop-overruns") $enabled.borrowing }}
            - {name: cgroup, mountPath: /sys/fs/cgroup}
            {{- else }}
            - {name: cgroup, mountPath: /sys/fs/cgroup, readOnly: true, recursiveReadOnly: IfPossible}
            {{- end }}
            {{- if eq $driver "operator" }}
            - {name: operator-run, mountPath: /run/nvidia, readOnly: true, mountPropagation: HostToContainer}
            - {name: operator-toolkit, mountPath: /usr/local/nvidia, readOnly: true}
            {{- else if eq $driver "simulator" }}
            - {name: simulator, mountPath: /driver-root, readOnly: true}
            - {name: host-proc, mountPath: /host-proc, readOnly: true}
            - {name: simulator-proc, mountPath: /host-proc/driver, readOnly: true}
            {{- else if eq $driver "directory" }}
            - {name: driver-root, mountPath: /driver-root, readOnly: true, mountPropagation: HostToContainer}
            - {name: dev, mountPath: /dev, readOnly: true, recursiveReadOnly: IfPossible}
            {{- else }}
            - {name: driver-usr, mountPath: /driver-root/usr, readOnly: true, mountPropagation: HostToContainer}
            - {name: dev, mountPath: /dev, readOnly: true, recursiveReadOnly: IfPossible}
            {{- if not $enabled.talos }}
            - {name: driver-opencl, mountPath: /host-icd/etc/OpenCL, readOnly: true}
            {{- end }}
            - {name: driver-vulkan, mountPath: /host-icd/etc/vulkan, readOnly: true}
            {{- end }}
        {{- if $nri }}
        - name: nri-plugin
          image: {{ include "vgpu.image" (list . "vgpu-nri-plugin") | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          env:
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - {name: VGPU_HTTP_LISTEN, value: "$(POD_IP):9402"}
            - {name: NVIDIA_VISIBLE_DEVICES, value: void}
            - name: VGPU_RUNTIME_POD_UID
              valueFrom: {fieldRef: {fieldPath: metadata.uid}}
          ports:
            - {name: http-nri, containerPort: 9402}
          {{- include "vgpu.probes" 9402 | nindent 10 }}
          {{- if $enabled.resources }}
          resources:
            requests: {cpu: 8m, memory: "0"}
            limits: {memory: 256Mi}
          {{- end }}
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: nri-run, mountPath: /run/vgpu-manager}
            - {name: partitions, mountPath: /run/vgpu-manager/partitions, readOnly: true}
            - {name: debug, mountPath: /run/vgpu-manager/debug}
            - {name: nri, mountPath: /var/run/nri, readOnly: true}
        - name: nri-plugin-spare
          image: {{ include "vgpu.image" (list . "vgpu-nri-plugin") | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          env:
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - {name: VGPU_HTTP_LISTEN, value: "$(POD_IP):9404"}
            - {name: NVIDIA_VISIBLE_DEVICES, value: void}
            - name: VGPU_RUNTIME_POD_UID
              valueFrom: {fieldRef: {fieldPath: metadata.uid}}
          ports:
            - {name: http-nri-spare, containerPort: 9404}
          {{- include "vgpu.probes" 9404 | nindent 10 }}
          {{- if $enabled.resources }}
          resources:
            requests: {cpu: 2m, memory: "0"}
            limits: {memory: 256Mi}
          {{- end }}
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: nri-run, mountPath: /run/vgpu-manager}
            - {name: partitions, mountPath: /run/vgpu-manager/partitions, readOnly: true}
            - {name: debug, mountPath: /run/vgpu-manager/debug}
            - {name: nri, mountPath: /var/run/nri, readOnly: true}
        {{- end }}
        - name: registry
          image: {{ include "vgpu.image" (list . "vgpu-registry") | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          env:
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - {name: VGPU_HTTP_LISTEN, value: "$(POD_IP):9403"}
            - {name: NVIDIA_VISIBLE_DEVICES, value: void}
          ports:
            - {name: http-registry, containerPort: 9403}
          {{- include "vgpu.probes" 9403 | nindent 10 }}
          {{- if $enabled.resources }}
          resources:
            requests: {cpu: 10m, memory: "0"}
            limits: {memory: 256Mi}
          {{- end }}
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            runAsUser: 61871
            runAsGroup: 0
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: manager, mountPath: /etc/vgpu-manager, readOnly: true}
            - {name: registrations, mountPath: /run/vgpu-manager/registrations, readOnly: true}
            - {name: registry, mountPath: /run/vgpu-manager/registry}
            - {name: cgroup, mountPath: /sys/fs/cgroup, readOnly: true}
      volumes:
        - {name: manager, hostPath: {path: {{ $managerDir }}, type: DirectoryOrCreate}}
        - {name: partitions, hostPath: {path: /run/vgpu-manager/partitions, type: DirectoryOrCreate}}
        - {name: registrations, hostPath: {path: /run/vgpu-manager/registrations, type: DirectoryOrCreate}}
        - {name: registry, hostPath: {path: /run/vgpu-manager/registry, type: DirectoryOrCreate}}
        - {name: debug, hostPath: {path: /run/vgpu-manager/debug, type: DirectoryOrCreate}}
        - {name: monitor, hostPath: {path: /run/vgpu-manager/monitor, type: DirectoryOrCreate}}
        - {name: kubelet-plugin, hostPath: {path: {{ $kubeletDir }}/plugins/manager.nvidia.com, type: DirectoryOrCreate}}
        - {name: kubelet-registration, hostPath: {path: {{ $kubeletDir }}/plugins_registry, type: Directory}}
        - {name: kubelet-pod-resources, hostPath: {path: {{ $kubeletDir }}/pod-resources, type: Directory}}
        - {name: cdi, hostPath: {path: /var/run/cdi, type: DirectoryOrCreate}}
        {{- if get $enabled "gpu-setup" }}
        - {name: gpu-setup, hostPath: {path: /run/vgpu-manager/gpu-setup, type: DirectoryOrCreate}}
        {{- end }}
        {{- if $enabled.mps }}
        - {name: mps, hostPath: {path: /run/nvidia/mps, type: DirectoryOrCreate}}
        {{- end }}
        - {name: cgroup, hostPath: {path: /sys/fs/cgroup, type: Directory}}
        - {name: pool-config, configMap: {name: vgpu-dra-plugin, optional: true}}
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
        {{- if $nri }}
        - {name: nri, hostPath: {path: /var/run/nri, type: Directory}}
        - {name: nri-run, hostPath: {path: /run/vgpu-manager/nri, type: DirectoryOrCreate}}
        {{- end }}
        {{- if eq $driver "operator" }}
        - {name: operator-run, hostPath: {path: /run/nvidia, type: DirectoryOrCreate}}
        - {name: operator-toolkit, hostPath: {path: /usr/local/nvidia, type: DirectoryOrCreate}}
        {{- else if eq $driver "simulator" }}
        - {name: simulator, hostPath: {path: /var/lib/vgpu-simulator, type: DirectoryOrCreate}}
        - {name: host-proc, hostPath: {path: /proc, type: Directory}}
        - {name: simulator-proc, hostPath: {path: /var/lib/vgpu-simulator/proc/driver, type: DirectoryOrCreate}}
        {{- else if eq $driver "directory" }}
        - {name: driver-root, hostPath: {path: {{ include "vgpu.driverRoot" . }}, type: DirectoryOrCreate}}
        - {name: dev, hostPath: {path: /dev, type: Directory}}
        {{- else }}
        - {name: driver-usr, hostPath: {path: /usr, type: Directory}}
        - {name: dev, hostPath: {path: /dev, type: Directory}}
        {{- if not $enabled.talos }}
        - {name: driver-opencl, hostPath: {path: /etc/OpenCL, type: DirectoryOrCreate}}
        {{- end }}
        - {name: driver-vulkan, hostPath: {path: /etc/vulkan, type: DirectoryOrCreate}}
        {{- end }}
{{- end }}
