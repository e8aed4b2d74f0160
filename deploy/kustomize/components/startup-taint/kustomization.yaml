# For autoscaled node pools: dra-plugin removes the taint startup-taint.cluster-autoscaler.kubernetes.io/vgpu-manager from its node
# once the node can serve GPU pods. See docs/operate/autoscaling.md. List it after the components that add pods.
#
# It lets dra-plugin patch Nodes. admission.yaml limits that to this taint on its own node.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - ../../order/before-site
resources:
  - admission.yaml
  - marker.yaml
patches:
  - path: daemonset.yaml
  # In the existing role, so that `kubectl apply` without this component revokes the permission.
  - path: clusterrole.yaml
    target: {kind: ClusterRole, name: vgpu-manager}
  # components/site replaces the tolerations, and restores ours by this label. vgpu-library and vgpu-simulator tolerate every taint.
  - target: {kind: DaemonSet, name: vgpu-(manager|monitor|device-plugin|mps|gpu-setup)}
    patch: |
      apiVersion: apps/v1
      kind: DaemonSet
      metadata: {name: any, labels: {manager.nvidia.com/startup-taint: tolerated}}
# Unlike a patch, this appends to a list that may not exist.
replacements:
  - source: {kind: AppliedLast, name: startup-taint, fieldPath: operator}
    targets:
      - select: {kind: DaemonSet, labelSelector: manager.nvidia.com/startup-taint}
        fieldPaths: ["spec.template.spec.tolerations.[key=startup-taint.cluster-autoscaler.kubernetes.io/vgpu-manager].operator"]
        options: {create: true}
