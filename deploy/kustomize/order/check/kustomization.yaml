# Part of each component that adds something that site settings or a platform must change. Fails if those have already been
# applied, because the addition would silently keep its defaults. kustomize prints the path.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - ../before-site
patches:
  - target: {kind: AppliedLast, name: platform}
    patch: "- {op: remove, path: /wrong order of components; use the overlay production and list the platform after the others}"
