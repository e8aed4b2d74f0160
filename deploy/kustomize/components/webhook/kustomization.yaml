# The admission webhook, which rejects invalid claims and pods when they are created: docs/operate/webhook.md.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - admission.yaml
  - budgets.yaml
  - deployment.yaml
  - rbac.yaml
  - service.yaml
components:
  - ../../order/before-site
  - ../../quota-name
