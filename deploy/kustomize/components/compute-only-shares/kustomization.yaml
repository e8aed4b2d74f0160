# Gives containers with a share only the driver's compute and utility files: no video, Vulkan, EGL or OptiX, which the limits of a
# share do not cover. Whole GPUs and MIG devices still get the whole driver. See docs/operate/driver.md.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - path: daemonset.yaml
