# For nodes without NVIDIA's container runtime. Makes the containers dra-plugin, monitor and device-plugin privileged, because
# nothing else lets a pod use /dev/nvidia* there. List it after the components that add pods.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - ../../order/before-site
patches:
  - path: daemonset.yaml
    target: {kind: DaemonSet, name: vgpu-manager}
  - path: monitor.yaml
    target: {kind: DaemonSet, name: vgpu-monitor}
  - path: device-plugin.yaml
    target: {kind: DaemonSet, name: vgpu-device-plugin}
  - path: mps.yaml
    target: {kind: DaemonSet, name: vgpu-mps}
  - target: {kind: SecurityContextConstraints, name: vgpu-(manager|monitor|device-plugin)-host}
    patch: |
      - {op: replace, path: /allowPrivilegedContainer, value: true}
      - {op: replace, path: /allowPrivilegeEscalation, value: true}
      - {op: replace, path: /allowedCapabilities, value: []}
      - {op: replace, path: /requiredDropCapabilities, value: []}
