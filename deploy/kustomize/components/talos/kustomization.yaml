# For Talos Linux, where no directory can be created in /etc. /etc/vulkan comes with NVIDIA's system extension, but /etc/OpenCL
# does not. See docs/operate/talos.md. List it after the components that add pods or volumes.
#
# Source: siderolabs/extensions, nvidia-gpu/nvidia-container-toolkit, for the kernel modules, the sysctl and the paths.
# siderolabs/talos, CHANGELOG.md, for NRI and workload isolation in 1.14.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - paths.yaml
components:
  - ../manager-dir
patches:
  - path: daemonset.yaml
    target: {kind: DaemonSet, name: vgpu-manager}
  - path: device-plugin.yaml
    target: {kind: DaemonSet, name: vgpu-device-plugin}
