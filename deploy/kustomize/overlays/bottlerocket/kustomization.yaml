# overlays/production for Bottlerocket. See docs/operate/distributions.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../production
components:
  - ../../components/bottlerocket
  - ../../order/platform
