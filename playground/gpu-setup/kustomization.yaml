# components/gpu-setup for an overlay of the playground.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - ../../deploy/kustomize/components/gpu-setup
patches:
  - path: simulated-driver.yaml
