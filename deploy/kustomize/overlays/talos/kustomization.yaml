# overlays/production for Talos Linux. See docs/operate/talos.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../production
components:
  - ../../components/talos
  - ../../order/platform
