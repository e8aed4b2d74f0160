# For a kubelet whose --root-dir is not /var/lib/kubelet. Takes the directory from the key kubeletDir of the ConfigMap
# vgpu-node-paths: see docs/reference/components.md. List it after the components that add pods or volumes.
#
# device-plugin is not changed: kubelet uses /var/lib/kubelet/device-plugins whatever its root directory is.
#
# components/site includes this component, and disables it with the annotation kubeletDir=unset.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - path: daemonset.yaml
    target: {kind: DaemonSet, name: vgpu-manager, annotationSelector: kubeletDir!=unset}
  - path: monitor.yaml
    target: {kind: DaemonSet, name: vgpu-monitor, annotationSelector: kubeletDir!=unset}
# With a delimiter, only the part before it is replaced.
replacements:
  - source: {kind: ConfigMap, name: vgpu-node-paths, fieldPath: data.kubeletDir}
    targets:
      - select: {kind: DaemonSet, name: vgpu-manager, annotationSelector: kubeletDir!=unset}
        fieldPaths:
          - spec.template.spec.containers.[name=dra-plugin].env.[name=VGPU_KUBELET_DIR].value
          - spec.template.spec.volumes.[name=kubelet-pod-resources].hostPath.path
          - spec.template.spec.containers.[name=dra-plugin].volumeMounts.[name=kubelet-pod-resources].mountPath
        options: {delimiter: /pod-resources}
      - select: {kind: DaemonSet, name: vgpu-monitor, annotationSelector: kubeletDir!=unset}
        fieldPaths:
          - spec.template.spec.containers.[name=monitor].env.[name=VGPU_KUBELET_DIR].value
          - spec.template.spec.volumes.[name=kubelet-pod-resources].hostPath.path
          - spec.template.spec.containers.[name=monitor].volumeMounts.[name=kubelet-pod-resources].mountPath
        options: {delimiter: /pod-resources}
      - select: {kind: DaemonSet, name: vgpu-manager, annotationSelector: kubeletDir!=unset}
        fieldPaths:
          - spec.template.spec.volumes.[name=kubelet-plugin].hostPath.path
          - spec.template.spec.containers.[name=dra-plugin].volumeMounts.[name=kubelet-plugin].mountPath
          - spec.template.spec.volumes.[name=kubelet-registration].hostPath.path
          - spec.template.spec.containers.[name=dra-plugin].volumeMounts.[name=kubelet-registration].mountPath
        options: {delimiter: /plugins}
      # The directories that components/without-nri keeps pods from mounting.
      - select: {kind: ValidatingAdmissionPolicy, name: vgpu-manager-volumes, annotationSelector: kubeletDir!=unset}
        fieldPaths:
          - spec.variables.[name=private].expression
        options: {delimiter: "'", index: 5}
      - select: {kind: ValidatingAdmissionPolicy, name: vgpu-manager-volumes, annotationSelector: kubeletDir!=unset}
        fieldPaths:
          - spec.variables.[name=private].expression
        options: {delimiter: "'", index: 9}
