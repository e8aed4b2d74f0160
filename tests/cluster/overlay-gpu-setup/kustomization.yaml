# What the fixture `with_gpu_setup` installs: dynamic MIG, sharing settings, the device `admin` and NVIDIA's class names.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../overlay
  - pools.yaml
components:
  - ../../../playground/gpu-setup
  - ../../../deploy/kustomize/components/mps
  - ../../../deploy/kustomize/components/nvidia-device-classes
patches:
  - target: {kind: DaemonSet, name: vgpu-manager}
    patch: |
      kind: DaemonSet
      apiVersion: apps/v1
      metadata: {name: vgpu-manager}
      spec: {template: {spec: {containers: [{name: dra-plugin, env: [{name: VGPU_ADMIN_DEVICE, value: "true"}]}]}}}
