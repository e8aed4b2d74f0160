# The control daemons of CUDA's Multi-Process Service (MPS), for a configuration of device-plugin that has `sharing.mps`. List this
# component after components/device-plugin, or in an overlay of overlays/device-plugin-only.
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
  - path: device-plugin.yaml
