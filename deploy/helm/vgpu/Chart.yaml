apiVersion: v2
name: vgpu
description: A Kubernetes DRA driver and device plugin that share NVIDIA GPUs between pods
type: application
version: 0.13.0
appVersion: 0.13.0
# For the device plugin, whose mounts use recursiveReadOnly. templates/_validate.tpl requires 1.34 for the DRA driver.
# "-0" admits vendor suffixes such as -eks-113cf36, which are pre-releases in SemVer.
kubeVersion: ">=1.30.0-0"
keywords: [gpu, nvidia, dra, device-plugin]
annotations:
  # A release writes its default for image.registry here too, so that global.imageRegistry can replace only that.
  manager.nvidia.com/image-registry: ""
