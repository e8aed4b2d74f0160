# For k0s, whose kubelet has another root directory. See docs/operate/distributions.md. List it after the components that add pods
# or volumes.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - paths.yaml
components:
  - ../kubelet-dir
