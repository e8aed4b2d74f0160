# The configuration, in the format of NVIDIA's device plugin: a file for that one can be put here as it is. A change is taken up
# without a restart, about a minute later, when kubelet has updated the mounted file. Further keys are named configurations:
# docs/use/device-plugin.md#configure. A node that never had a valid named one uses config.yaml, so remove that key if new nodes
# must wait for their pool's configuration.
apiVersion: v1
kind: ConfigMap
metadata:
  name: vgpu-device-plugin
  namespace: vgpu-manager
data:
  config.yaml: |
    version: v1
    flags:
      migStrategy: none
      plugin:
        # Needs no container runtime of NVIDIA's. Before Kubernetes 1.29, or with CDI turned off in containerd, use envvar.
        deviceListStrategy: cdi-cri
