# Step 3 of components/site: fails on an unknown key or an invalid value, with an error that names the key.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
# Merging nothing removes `data` if it is empty. Otherwise the transformer fails and prints it, because it is not an image name.
configMapGenerator:
  - name: unknown-site-settings
    behavior: merge
    options:
      annotations: {config.kubernetes.io/local-config: "true"}
transformers:
  - |
    apiVersion: builtin
    kind: PatchTransformer
    metadata: {name: isolate-unknown-settings}
    target: {name: unknown-site-settings}
    patch: "- {op: replace, path: /kind, value: UnknownSettings}"
  - |
    apiVersion: builtin
    kind: ImageTagTransformer
    metadata: {name: reject-unknown-settings}
    fieldSpecs: [{kind: UnknownSettings, path: data}]
# Each regular expression must match the YAML of its value. Otherwise kustomize fails and prints the path. The last
# alternative never matches: it is the message.
replacements:
  - source: {kind: ConfigMap, name: vgpu-node-paths}
    targets:
      - select: {kind: ConfigMap, name: vgpu-node-paths}
        fieldPaths:
          - invalid-site-setting.[imageRegistry=^[\w.-]+(:\d+)?(/[a-z0-9_.-]+)*$|$ expected HOST/PATH without a trailing slash].imageRegistry
          # Not an unquoted number: YAML reads 1.10 as 1.1.
          - invalid-site-setting.[imageTag=^("[\w.-]+"|[\w.-]*([A-Za-z_-]|\.\d+\.)[\w.-]*)$|$ expected a tag in quotes].imageTag
          - invalid-site-setting.[imagePullSecrets=^(unset$|\[\]|- name:)|$ expected a list of objects with a name].imagePullSecrets
          - invalid-site-setting.[driverRoot=^(unset|(/[\w.@+-]+)+)$|$ expected an absolute path without a trailing slash; omit it for the root directory].driverRoot
          - invalid-site-setting.[kubeletDir=^(unset|/[\w.@+/-]{0,41}[\w.@+-])$|$ expected an absolute path of at most 43 characters without a trailing slash].kubeletDir
          - invalid-site-setting.[managerDir=^(unset|(/[\w.@+-]+)+)$|$ expected an absolute path without a trailing slash].managerDir
          - invalid-site-setting.[runtimeClassName=^(""|[a-z0-9.-]+)$|$ expected a name or an empty string].runtimeClassName
          - invalid-site-setting.[nodeSelector=^(unset$|\S+:\s)|$ expected a map with at least one label].nodeSelector
          - invalid-site-setting.[tolerations=^(unset$|\[\]|- \w+:\s)|$ expected a list of tolerations].tolerations
  # A key without a value. The text `null` passes the expressions of these three.
  - {source: {name: vgpu-node-paths, fieldPath: data.imageRegistry}, targets: [{select: {kind: Nothing}}]}
  - {source: {name: vgpu-node-paths, fieldPath: data.imageTag}, targets: [{select: {kind: Nothing}}]}
  - {source: {name: vgpu-node-paths, fieldPath: data.runtimeClassName}, targets: [{select: {kind: Nothing}}]}
