# The controller. These objects are rendered only if a component with one of its jobs includes ../controller. kustomize rejects a
# resource that two components add, but both can remove an annotation.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: vgpu-controller
  namespace: vgpu-manager
  labels:
    app.kubernetes.io/component: controller
  annotations: {config.kubernetes.io/local-config: "true"}
spec:
  # No pod needs it in order to run, and a new one continues from the cluster's state.
  replicas: 1
  selector:
    matchLabels: &selector
      app.kubernetes.io/name: vgpu-manager
      app.kubernetes.io/component: controller
  template:
    metadata:
      labels: *selector
    spec:
      serviceAccountName: vgpu-controller
      enableServiceLinks: false
      priorityClassName: system-cluster-critical
      nodeSelector: {kubernetes.io/os: linux}
      # GPU nodes come and go, so it prefers the others. Further replicas stand by, and spread as those of the webhook do.
      affinity:
        nodeAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              preference:
                matchExpressions:
                  - {key: manager.nvidia.com/vgpu, operator: DoesNotExist}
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
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: *selector
          matchLabelKeys: [pod-template-hash]
      securityContext:
        runAsNonRoot: true
        runAsUser: 61873
        runAsGroup: 61873
        fsGroup: 61873
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: controller
          image: vgpu-webhook:0.13.0
          imagePullPolicy: IfNotPresent
          command: [python, -m, vgpu_daemon.keeper, vgpu_controller]
          env:
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - {name: VGPU_HTTP_LISTEN, value: "$(POD_IP):9407"}
            - name: VGPU_CONTROLLER_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
          ports:
            - {name: http-controller, containerPort: 9407}
          startupProbe:
            httpGet: {path: /livez, port: 9407}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /livez, port: 9407}
            periodSeconds: 20
            timeoutSeconds: 5
            failureThreshold: 3
          readinessProbe:
            httpGet: {path: /readyz, port: 9407}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 2
          resources:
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
            - {name: run, mountPath: /run/vgpu-manager}
      volumes:
        - name: run
          emptyDir: {medium: Memory, sizeLimit: 1Mi}
---
# The sync wave lets the controller exit before Argo CD deletes its account: components/preemption/kustomization.yaml.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: vgpu-controller
  namespace: vgpu-manager
  annotations: {config.kubernetes.io/local-config: "true", argocd.argoproj.io/sync-wave: "-1"}
---
# Leader election. Each job's component adds the permissions of that job.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: vgpu-controller
  namespace: vgpu-manager
  annotations: {config.kubernetes.io/local-config: "true", argocd.argoproj.io/sync-wave: "-1"}
rules:
  - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [create]}
  - {apiGroups: [coordination.k8s.io], resources: [leases], resourceNames: [vgpu-controller], verbs: [get, update]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: vgpu-controller
  namespace: vgpu-manager
  annotations: {config.kubernetes.io/local-config: "true", argocd.argoproj.io/sync-wave: "-1"}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: vgpu-controller}
subjects:
  - {kind: ServiceAccount, name: vgpu-controller, namespace: vgpu-manager}
