# Part of each component that enables a job of the controller: renders the objects of base/controller.yaml.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target: {name: vgpu-controller, annotationSelector: config.kubernetes.io/local-config}
    patch: "- {op: remove, path: /metadata/annotations/config.kubernetes.io~1local-config}"
