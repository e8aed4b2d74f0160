# The control daemons of CUDA's Multi-Process Service (MPS), for claims that configure MPS (docs/use/sharing.md) and for a
# configuration of device-plugin that has `sharing.mps`. If you use components/device-plugin, list this component after it.
#
# The daemons have a DaemonSet of their own, because all programs that use MPS end with the daemon that serves them. So an update
# replaces a pod only when you delete it: drain the node first.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - ../../order/check
  - ../../order/before-startup-taint
resources:
  - mps.yaml
  - scc.yaml
  - uninstall.yaml
patches:
  - path: daemonset.yaml
    target: {kind: DaemonSet, name: vgpu-manager}
  - path: device-plugin.yaml
    target: {kind: DaemonSet, name: vgpu-device-plugin}
