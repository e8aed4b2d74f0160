# Restores the name of the quota that base/quota-name.yaml renames. It is part of components/webhook, which the copies of
# overlays/production without a quota of their own contain. If an overlay has both, its own quota stays in force under another
# name.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target: {kind: ResourceQuota, name: vgpu-manager-critical-pods, annotationSelector: "!manager.nvidia.com/renamed"}
    patch: |
      - {op: replace, path: /metadata/name, value: vgpu-manager-overlay-pods}
  - target: {kind: ResourceQuota, annotationSelector: manager.nvidia.com/renamed}
    patch: |
      - {op: replace, path: /metadata/name, value: vgpu-manager-critical-pods}
      - {op: remove, path: /metadata/annotations/manager.nvidia.com~1renamed}
