# The monitor, which says what each container has been given of the GPUs, and what it uses: docs/operate/monitoring.md. It has a
# DaemonSet of its own, so that the rest of the stack does not depend on it.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - ../../order/check
  - ../../order/before-startup-taint
resources:
  - daemonset.yaml
  - scc.yaml
