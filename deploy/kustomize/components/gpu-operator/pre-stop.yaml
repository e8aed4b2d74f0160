# The preStop hook of each container in the vgpu-manager pod. kustomization.yaml copies it there; this object is not rendered.
#
# A pod with a claim cannot terminate without dra-plugin. Before a driver upgrade, dra-plugin's hook evicts these pods and waits
# for them. Unless the operator has paused its clients, it returns at once.
#
# Until then the pods also need nri-plugin and registry. Each of those mounts one of dra-plugin's two socket directories, and
# waits for the lock on it. kubelet starts all hooks together; the pause lets dra-plugin's take the locks first.
apiVersion: manager.nvidia.com/v1
kind: ContainerLifecycle
metadata:
  name: driver-upgrade
  annotations: {config.kubernetes.io/local-config: "true"}
lifecycle:
  preStop:
    exec:
      command:
        - sh
        - -ec
        - |
          cd /run/vgpu-manager
          if [ -d partitions ] && [ -d registrations ]; then
            exec flock partitions flock registrations python -m vgpu_dra.driver_upgrade
          fi
          sleep 2
          for sockets in partitions registrations; do
            [ ! -d $sockets ] || flock --shared $sockets true
          done
