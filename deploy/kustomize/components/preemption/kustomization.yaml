# The controller deletes GPU pods of lower priority for a pod that waits: docs/operate/preemption.md.
#
# A controller that stops removes its taints, and needs its permissions for that. Argo CD deletes the highest sync wave first, so they
# are in a lower wave than the Deployment. If the Deployment stays for autoscaling, PruneLast keeps them until it is updated.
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
  # Deleting the namespace deletes the controller's account.
  - target: {kind: Namespace, name: vgpu-manager}
    patch: '{apiVersion: v1, kind: Namespace, metadata: {name: vgpu-manager, annotations: {argocd.argoproj.io/sync-wave: "-1"}}}'
