# For nodes whose default runtime is NVIDIA's, in a cluster without the runtime class `nvidia`: EKS and AKS. No container becomes
# privileged. List it after the components that add pods.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - ../../order/before-site
patches:
  - path: daemonset.yaml
    target: {kind: DaemonSet, name: vgpu-(manager|monitor|device-plugin|mps)}
