# Fails if components/site has already been applied. kustomize prints the path.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target: {kind: AppliedLast, name: site}
    patch: "- {op: remove, path: /wrong order of components; list the component site last}"
