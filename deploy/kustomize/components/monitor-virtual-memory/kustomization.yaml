# Lets the monitor also say how much memory containers use that is not on the GPU. It reads this inside the containers, for which it needs
# the capability SYS_PTRACE. That makes it as strong as root on the node: read docs/operate/security.md first.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - path: daemonset.yaml
  - target: {kind: SecurityContextConstraints, name: vgpu-monitor-host}
    patch: |
      - {op: add, path: /allowedCapabilities/-, value: SYS_PTRACE}
