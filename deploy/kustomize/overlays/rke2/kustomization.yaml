# overlays/production for RKE2 with the driver on the host, which needs no changes. See docs/operate/distributions.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../production
