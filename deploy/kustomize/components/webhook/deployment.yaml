apiVersion: apps/v1
kind: Deployment
metadata:
  name: vgpu-webhook
  namespace: vgpu-manager
  labels: &labels
    app.kubernetes.io/name: vgpu-manager
    app.kubernetes.io/component: webhook
    app.kubernetes.io/part-of: vgpu-manager
spec:
  replicas: 2
  selector:
    matchLabels: &selector
      app.kubernetes.io/name: vgpu-manager
      app.kubernetes.io/component: webhook
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  template:
    metadata:
      labels: *labels
    spec:
      serviceAccountName: vgpu-webhook
      enableServiceLinks: false
      priorityClassName: system-cluster-critical
      nodeSelector: {kubernetes.io/os: linux}
      # It uses no GPU, so it leaves the nodes that have some to others. In a cluster that has no other nodes it may run there.
      affinity:
        nodeAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              preference:
                matchExpressions:
                  - {key: manager.nvidia.com/vgpu, operator: DoesNotExist}
        # The spread constraint alone scores only as much as that preference, so a single node without GPUs could get all replicas.
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: *selector
                matchLabelKeys: [pod-template-hash]
      tolerations:
        - {key: nvidia.com/gpu, operator: Exists, effect: NoSchedule}
        - {key: CriticalAddonsOnly, operator: Exists}
        - {key: status-taint.cluster-autoscaler.kubernetes.io/vgpu-preemption, operator: Exists}
      # Only the pods of one revision count. Otherwise a new pod avoids an old one, which is about to exit, and joins its sibling.
      # It is no requirement, because the scheduler would preempt a user's pod to meet one.
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: *selector
          matchLabelKeys: [pod-template-hash]
      # After SIGTERM it answers for ten seconds more, until the API server has gone over to the other one.
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 61872
        runAsGroup: 61872
        fsGroup: 61872
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: webhook
          image: vgpu-webhook:0.13.0
          imagePullPolicy: IfNotPresent
          env:
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - {name: VGPU_WEBHOOK_LISTEN, value: "$(POD_IP):9443"}
            - {name: VGPU_HTTP_LISTEN, value: "$(POD_IP):9406"}
            - name: VGPU_WEBHOOK_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
          ports:
            - {name: reviews, containerPort: 9443}
            - {name: http-webhook, containerPort: 9406}
          startupProbe:
            httpGet: {path: /livez, port: 9406}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /livez, port: 9406}
            periodSeconds: 20
            timeoutSeconds: 5
            failureThreshold: 3
          readinessProbe:
            httpGet: {path: /readyz, port: 9406}
            # After a restart it reads the whole cluster, which takes about a minute on 5000 nodes. The other one answers meanwhile.
            periodSeconds: 4
            timeoutSeconds: 5
            failureThreshold: 2
          resources:
            # Each claim of the cluster takes a few KiB of memory.
            # See components/resources. On cgroup v2, kubelet gives a pod with less CPU the lowest weight.
            requests: {cpu: 30m, memory: "0"}
            limits: {memory: 1Gi}
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
          volumeMounts:
            # For its debug socket, the only file that it makes.
            - {name: run, mountPath: /run/vgpu-manager}
      volumes:
        - name: run
          emptyDir: {medium: Memory, sizeLimit: 1Mi}
