# overlays/production for AKS. See docs/operate/distributions.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../production
components:
  - ../../components/default-nvidia-runtime
  - ../../order/platform
