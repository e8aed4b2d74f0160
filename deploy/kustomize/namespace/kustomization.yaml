# The namespace of the node stack, for base and for overlays/device-plugin-only.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - namespace.yaml
  - resourcequota.yaml
configurations:
  - references.yaml
