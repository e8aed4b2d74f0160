# Part of each component that adds a DaemonSet which must tolerate the startup taint. Fails if components/startup-taint has already
# been applied. kustomize prints the path.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target: {kind: AppliedLast, name: startup-taint}
    patch: "- {op: remove, path: /wrong order of components; list startup-taint after those that add pods}"
