# gpu-setup, the privileged process that reads and creates MIG instances and sets time slices. dra-plugin and the monitor then need
# no privileges for MIG. See docs/operate/mig.md. If you list components/monitor, list this component after it.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - ../../order/check
  - ../../order/before-startup-taint
resources:
  - gpu-setup.yaml
  - scc.yaml
patches:
  - path: daemonset.yaml
  - path: monitor.yaml
    target: {kind: DaemonSet, name: vgpu-monitor}
