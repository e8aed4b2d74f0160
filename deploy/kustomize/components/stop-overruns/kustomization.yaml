# Experimental. dra-plugin kills a container that exceeds its share and keeps other shares from their memory. It needs cgroup v2,
# and mounts the node's cgroups writable. Overruns are reported without this component too.
#
# See docs/operate/overruns.md.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - path: daemonset.yaml
