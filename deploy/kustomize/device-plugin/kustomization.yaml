# device-plugin, which gives pods their GPUs as nvidia.com/gpu. It has a DaemonSet of its own, so that it works with and without the
# rest of the stack, and each is updated alone. Choose it by components/device-plugin or by overlays/device-plugin-only.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - config.yaml
  - rbac.yaml
  - daemonset.yaml
  - scc.yaml
labels:
  - includeSelectors: false
    includeTemplates: true
    pairs:
      app.kubernetes.io/name: vgpu-device-plugin
      app.kubernetes.io/part-of: vgpu-manager
