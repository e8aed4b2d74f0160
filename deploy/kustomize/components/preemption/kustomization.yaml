# The controller deletes GPU pods of lower priority for a pod that waits: docs/operate/preemption.md.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - ../../controller
resources:
  - admission.yaml
  - rbac.yaml
patches:
  - path: deployment.yaml
    target: {kind: Deployment, name: vgpu-controller}
