# Lets Karpenter initialize our nodes, and so remove them when they are empty: docs/operate/autoscaling.md.
# Has no effect without Karpenter. It requires Kubernetes 1.36, so it is not part of components/extended-resource.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - ../../order/before-site
resources:
  - admission.yaml
