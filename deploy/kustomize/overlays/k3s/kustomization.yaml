# overlays/production for k3s, which needs no changes. See docs/operate/distributions.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../production
