# Part of each overlay that includes a platform's component.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - marker.yaml
