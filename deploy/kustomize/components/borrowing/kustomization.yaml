# Experimental. dra-plugin lends GPU memory that no share has reserved to containers with a maximum. To take a loan back it kills
# the borrower, so it mounts the node's cgroups writable.
#
# See docs/use/borrowing.md.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - path: daemonset.yaml
