# The library's image has had three names, and its copy in a release has a fourth. An overlay may override any of them. kustomize's
# `images` matches only the name that a field has, so these objects carry the others. They are never rendered.
#
# After all overlays, kustomize updates references to renamed objects. The installer's image is such a reference, and moves along
#
#   vgpu-library-set:unset -> the name of alias1 -> the name of alias2 -> the name of alias3
#
# An overridden name is not the original name of the next alias, so the chain ends there.
# The kind is APIService because namePrefix and nameSuffix skip that kind.
apiVersion: apiregistration.k8s.io/alias1
kind: APIService
metadata:
  name: vgpu-library-set:unset
  namespace: vgpu-manager
  annotations: {config.kubernetes.io/local-config: "true"}
---
apiVersion: apiregistration.k8s.io/alias2
kind: APIService
metadata:
  name: coldzerofear/vgpu-manager-dra:v1.0.0
  namespace: vgpu-manager
  annotations: {config.kubernetes.io/local-config: "true"}
---
apiVersion: apiregistration.k8s.io/alias3
kind: APIService
metadata:
  name: ghcr.io/coldzerofear/vgpu-manager-dra-driver:latest
  namespace: vgpu-manager
  annotations: {config.kubernetes.io/local-config: "true"}
