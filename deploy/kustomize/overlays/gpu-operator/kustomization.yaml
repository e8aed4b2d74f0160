# overlays/production for nodes whose driver runs in the GPU Operator's driver container. See docs/operate/gpu-operator.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../production
components:
  - ../../components/gpu-operator
  - ../../order/platform
