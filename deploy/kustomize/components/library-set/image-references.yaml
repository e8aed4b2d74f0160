# Tells kustomize that the names in image-aliases.yaml are images, and that the installer's image refers to them.
images:
  - {kind: APIService, version: alias1, path: metadata/name}
  - {kind: APIService, version: alias2, path: metadata/name}
  - {kind: APIService, version: alias3, path: metadata/name}
nameReference:
  - kind: APIService
    version: alias1
    fieldSpecs: [{kind: DaemonSet, path: spec/template/spec/initContainers/image}]
  - kind: APIService
    version: alias2
    fieldSpecs: [{kind: DaemonSet, path: spec/template/spec/initContainers/image}]
  - kind: APIService
    version: alias3
    fieldSpecs: [{kind: DaemonSet, path: spec/template/spec/initContainers/image}]
