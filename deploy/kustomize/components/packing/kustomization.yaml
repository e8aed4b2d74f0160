# Steers GPU pods onto nodes that are in use, and requests for several GPUs into one NVLink group or NUMA node:
# docs/operate/placement.md. Requires components/webhook.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - admission.yaml
  - rbac.yaml
