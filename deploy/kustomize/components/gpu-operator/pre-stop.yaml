# Deprecated: the preStop hook of release 4d309e48. No container uses it, and this object is not rendered. It remains for overlays
# that patch or copy it. An exec hook fails when the container toolkit restarts containerd during a driver upgrade.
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
