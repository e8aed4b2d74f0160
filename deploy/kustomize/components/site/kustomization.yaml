# Applies the SiteSettings among your overlay's resources to all our pods: see docs/operate/install.md. List it last.
#
# kustomize has no conditions, except that a patch can select objects by their annotations. So the steps temporarily replace the
# annotations of our objects with the settings, and `KEY!=unset` selects them if the user has set KEY. The steps are separate
# components because each component runs its patches before its replacements.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - marker.yaml
components:
  - ../../site-steps/read
  - ../../site-steps/defaults
  - ../../site-steps/validate
  - ../../site-steps/attach
  - ../../site-steps/pods
  - ../driver-root
  - ../kubelet-dir
  - ../manager-dir
patches:
  - target: {annotationSelector: vgpu-site}
    patch: |
      - {op: move, from: /savedAnnotations, path: /metadata/annotations}
      - {op: remove, path: /site}
