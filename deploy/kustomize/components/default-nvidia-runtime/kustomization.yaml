# For nodes whose default runtime is NVIDIA's, in a cluster without the runtime class `nvidia`: EKS and AKS. No container becomes
# privileged. List it after the components that add pods.
#
# Source: awslabs/amazon-eks-ami, nodeadm/internal/containerd/runtime_config_nvidia.go. Azure/AgentBaker,
# aks-node-controller/parser/templates/containerd.toml.gtpl, and components.json for the containerd 1.7 of Ubuntu 22.04.
# terraform-aws-modules/terraform-aws-eks 21.19, node_groups.tf, for the ports that it opens to the control plane.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - ../../order/before-site
patches:
  - path: daemonset.yaml
    target: {kind: DaemonSet, name: vgpu-(manager|monitor|device-plugin|mps)}
