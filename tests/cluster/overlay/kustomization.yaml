# What the tests install: the playground, with the GPUs polled every second. The tests start many pods on one node, and
# expect prompt usage updates.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../../playground
patches:
  - target: {kind: DaemonSet, name: vgpu-manager}
    patch: |
      kind: DaemonSet
      apiVersion: apps/v1
      metadata: {name: vgpu-manager}
      spec:
        template:
          spec:
            containers:
              - name: dra-plugin
                env: [{name: VGPU_GPU_POLL, value: "1"}, {name: VGPU_USAGE_WRITES_PER_MINUTE, value: "600"}]
  - target: {kind: DaemonSet, name: vgpu-monitor}
    patch: |
      kind: DaemonSet
      apiVersion: apps/v1
      metadata: {name: vgpu-monitor}
      spec: {template: {spec: {containers: [{name: monitor, env: [{name: VGPU_USAGE_POLL, value: "1"}]}]}}}
