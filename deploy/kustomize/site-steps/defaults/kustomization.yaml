# Step 2 of components/site: gives each omitted setting the value `unset`, because a replacement fails without its source.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - settings.yaml
patches:
  - target: {name: unknown-site-settings}
    patch: |
      - {op: remove, path: /data/apiVersion}
      - {op: remove, path: /data/kind}
      - {op: remove, path: /data/metadata}
      - {op: copy, from: /data, path: /metadata/annotations}
      - op: add
        path: /known
        value:
          imageRegistry: unset
          imageTag: unset
          imagePullSecrets: unset
          driverRoot: unset
          kubeletDir: unset
          managerDir: unset
          runtimeClassName: unset
          nodeSelector: unset
          tolerations: unset
  - target: {name: unknown-site-settings, annotationSelector: imageRegistry}
    patch: "- {op: move, from: /data/imageRegistry, path: /known/imageRegistry}"
  - target: {name: unknown-site-settings, annotationSelector: imageTag}
    patch: "- {op: move, from: /data/imageTag, path: /known/imageTag}"
  - target: {name: unknown-site-settings, annotationSelector: imagePullSecrets}
    patch: "- {op: move, from: /data/imagePullSecrets, path: /known/imagePullSecrets}"
  - target: {name: unknown-site-settings, annotationSelector: driverRoot}
    patch: "- {op: move, from: /data/driverRoot, path: /known/driverRoot}"
  - target: {name: unknown-site-settings, annotationSelector: kubeletDir}
    patch: "- {op: move, from: /data/kubeletDir, path: /known/kubeletDir}"
  - target: {name: unknown-site-settings, annotationSelector: managerDir}
    patch: "- {op: move, from: /data/managerDir, path: /known/managerDir}"
  - target: {name: unknown-site-settings, annotationSelector: runtimeClassName}
    patch: "- {op: move, from: /data/runtimeClassName, path: /known/runtimeClassName}"
  - target: {name: unknown-site-settings, annotationSelector: nodeSelector}
    patch: "- {op: move, from: /data/nodeSelector, path: /known/nodeSelector}"
  - target: {name: unknown-site-settings, annotationSelector: tolerations}
    patch: "- {op: move, from: /data/tolerations, path: /known/tolerations}"
replacements:
  - source: {name: unknown-site-settings, fieldPath: known}
    targets:
      - select: {kind: ConfigMap, name: vgpu-node-paths}
        fieldPaths: [data, invalid-site-setting.0]
        options: {create: true}
