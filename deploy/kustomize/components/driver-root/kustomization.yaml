# For a driver that is installed in a directory of its own, with its device nodes in /dev. Takes the directory from the key
# driverRoot of the ConfigMap vgpu-node-paths: docs/operate/distributions.md has an example. List it after the components that add
# pods or volumes.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - path: daemonset.yaml
    target: {kind: DaemonSet, name: vgpu-manager}
  - path: monitor.yaml
    target: {kind: DaemonSet, name: vgpu-monitor}
  - path: device-plugin.yaml
    target: {kind: DaemonSet, name: vgpu-device-plugin}
  - path: mps.yaml
    target: {kind: DaemonSet, name: vgpu-mps}
replacements:
  - source: {kind: ConfigMap, name: vgpu-node-paths, fieldPath: data.driverRoot}
    targets:
      - select: {kind: DaemonSet, name: vgpu-manager}
        fieldPaths:
          - spec.template.spec.volumes.[name=driver-root].hostPath.path
          - spec.template.spec.containers.[name=dra-plugin].env.[name=VGPU_HOST_DRIVER_ROOT].value
      - select: {kind: DaemonSet, name: vgpu-monitor}
        fieldPaths:
          - spec.template.spec.volumes.[name=driver-root].hostPath.path
      - select: {kind: DaemonSet, name: vgpu-device-plugin}
        fieldPaths:
          - spec.template.spec.volumes.[name=driver-root].hostPath.path
          - spec.template.spec.containers.[name=device-plugin].env.[name=NVIDIA_DRIVER_ROOT].value
      - select: {kind: DaemonSet, name: vgpu-mps}
        fieldPaths:
          - spec.template.spec.volumes.[name=driver-root].hostPath.path
