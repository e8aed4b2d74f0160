# Enables the feature gate GPUHotplug, for `kubectl vgpu attach` and `detach`. Requires NRI.
#
# It relies on NVIDIA's libraries skipping a GPU whose device node they cannot open: run `kubectl vgpu selftest` afterwards.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - deviceclass.yaml
patches:
  - path: daemonset.yaml
  - target: {kind: SecurityContextConstraints, name: vgpu-manager-host}
    patch: |
      - {op: add, path: /allowedCapabilities/-, value: MKNOD}
