# overlays/production for GKE with Container-Optimized OS. See docs/operate/distributions.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../production
components:
  - ../../components/gke-cos
  - ../../order/platform
