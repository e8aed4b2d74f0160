# For a driver that is installed in a directory of its own, with its device nodes in /dev. Takes the directory from the key
# driverRoot of the ConfigMap vgpu-node-paths: see docs/reference/components.md. List it after the components that add
# pods or volumes.
#
# components/site includes this component, and disables it with the annotation driverRoot=unset.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - path: daemonset.yaml
    target: {kind: DaemonSet, name: vgpu-manager, annotationSelector: driverRoot!=unset}
  - path: monitor.yaml
    target: {kind: DaemonSet, name: vgpu-monitor, annotationSelector: driverRoot!=unset}
  - path: device-plugin.yaml
    target: {kind: DaemonSet, name: vgpu-device-plugin, annotationSelector: driverRoot!=unset}
  - path: mps.yaml
    target: {kind: DaemonSet, name: vgpu-mps, annotationSelector: driverRoot!=unset}
  - path: gpu-setup.yaml
    target: {kind: DaemonSet, name: vgpu-gpu-setup, annotationSelector: driverRoot!=unset}
replacements:
  - source: {kind: ConfigMap, name: vgpu-node-paths, fieldPath: data.driverRoot}
    targets:
      - select: {kind: DaemonSet, name: vgpu-manager, annotationSelector: driverRoot!=unset}
        fieldPaths:
          - spec.template.spec.volumes.[name=driver-root].hostPath.path
          - spec.template.spec.containers.[name=dra-plugin].env.[name=VGPU_HOST_DRIVER_ROOT].value
      - select: {kind: DaemonSet, name: vgpu-monitor, annotationSelector: driverRoot!=unset}
        fieldPaths:
          - spec.template.spec.volumes.[name=driver-root].hostPath.path
      - select: {kind: DaemonSet, name: vgpu-device-plugin, annotationSelector: driverRoot!=unset}
        fieldPaths:
          - spec.template.spec.volumes.[name=driver-root].hostPath.path
          - spec.template.spec.containers.[name=device-plugin].env.[name=NVIDIA_DRIVER_ROOT].value
      - select: {kind: DaemonSet, name: vgpu-mps, annotationSelector: driverRoot!=unset}
        fieldPaths:
          - spec.template.spec.volumes.[name=driver-root].hostPath.path
      - select: {kind: DaemonSet, name: vgpu-gpu-setup, annotationSelector: driverRoot!=unset}
        fieldPaths:
          - spec.template.spec.volumes.[name=driver-root].hostPath.path
