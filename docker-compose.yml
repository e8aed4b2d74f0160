# Runs the services on one GPU host without a cluster: docker compose up --build (as root). The host needs containerd with
# NRI turned on. For a cluster use deploy/kustomize.
#
# Claims come from a directory of ResourceClaim manifests whose status has the allocation. Nothing here plays the part of kubelet:
# call Prepare yourself, on the socket below /var/lib/kubelet/plugins.
#
# Mounts and capabilities are those of the DaemonSet. All mounts are directories: if a file or socket were mounted by itself, the
# container would keep the old one after it is replaced.
name: vgpu-manager

# pid: the services need the PIDs of processes in other containers. network_mode: /livez, /readyz and /metrics are on the debug
# sockets, so no network is needed. cap_drop: all but registry run as root, which owns all their files, so they need no capabilities to
# open them.
x-service: &service
  pid: host
  network_mode: none
  read_only: true
  cap_drop: [ALL]
  restart: unless-stopped
  stop_grace_period: 30s

# Directories that a fresh host does not have. Older versions of Compose ask for this word.
x-created: &created {create_host_path: true}

services:
  dra-plugin:
    <<: *service
    image: vgpu-dra-plugin:0.13.0
    build: {context: ., target: dra-plugin}
    environment:
      VGPU_CLAIMS_FROM: /etc/vgpu-claims
      VGPU_DRIVER_ROOT: /driver-root
      VGPU_HOST_DRIVER_ROOT: /
    cap_add: [KILL]
    security_opt: [no-new-privileges:true]
    # NVML opens /dev/nvidiactl and /dev/nvidia<N>. Their major number is always 195.
    device_cgroup_rules: ["c 195:* rw"]
    volumes:
      - {type: bind, source: /etc/vgpu-manager, target: /etc/vgpu-manager, bind: *created}
      - {type: bind, source: /run/vgpu-manager/partitions, target: /run/vgpu-manager/partitions, bind: *created}
      - {type: bind, source: /run/vgpu-manager/registrations, target: /run/vgpu-manager/registrations, bind: *created}
      - {type: bind, source: /run/vgpu-manager/debug, target: /run/vgpu-manager/debug, bind: *created}
      # Not read by dra-plugin. It lets registry write there.
      - {type: bind, source: /run/vgpu-manager/registry, target: /run/vgpu-manager/registry, bind: *created}
      # The monitor's socket. dra-plugin reads it only if it has an API server, to write the usage to the claims.
      - {type: bind, source: /run/vgpu-manager/monitor, target: /run/vgpu-manager/monitor, read_only: true, bind: *created}
      # The same paths here and on the host, because dra-plugin tells kubelet the paths of its sockets.
      - {type: bind, source: /var/lib/kubelet/plugins/manager.nvidia.com, target: /var/lib/kubelet/plugins/manager.nvidia.com, bind: *created}
      - {type: bind, source: /var/lib/kubelet/plugins_registry, target: /var/lib/kubelet/plugins_registry, bind: *created}
      - {type: bind, source: /var/lib/kubelet/pod-resources, target: /var/lib/kubelet/pod-resources, read_only: true, bind: *created}
      - {type: bind, source: /var/run/cdi, target: /var/run/cdi, bind: *created}
      - {type: bind, source: /usr, target: /driver-root/usr, read_only: true, bind: {propagation: rslave}}
      - {type: bind, source: /etc/OpenCL, target: /host-icd/etc/OpenCL, read_only: true, bind: *created}
      - {type: bind, source: /etc/vulkan, target: /host-icd/etc/vulkan, read_only: true, bind: *created}
      - {type: bind, source: /dev, target: /dev, read_only: true}
      - {type: bind, source: /sys/fs/cgroup, target: /sys/fs/cgroup, read_only: true}
      - {type: bind, source: "${VGPU_CLAIMS_DIR:-/etc/vgpu-claims}", target: /etc/vgpu-claims, read_only: true, bind: *created}

  monitor:
    <<: *service
    image: vgpu-monitor:0.13.0
    build: {context: ., target: monitor}
    environment:
      VGPU_DRIVER_ROOT: /driver-root
    security_opt: [no-new-privileges:true]
    device_cgroup_rules: ["c 195:* rw"]
    volumes:
      - {type: bind, source: /etc/vgpu-manager, target: /etc/vgpu-manager, read_only: true, bind: *created}
      - {type: bind, source: /run/vgpu-manager/device-plugin, target: /run/vgpu-manager/device-plugin, read_only: true, bind: *created}
      # For its socket and its usage history.
      - {type: bind, source: /run/vgpu-manager/monitor, target: /run/vgpu-manager/monitor, bind: *created}
      - {type: bind, source: /var/lib/kubelet/pod-resources, target: /var/lib/kubelet/pod-resources, read_only: true, bind: *created}
      - {type: bind, source: /var/log/containers, target: /var/log/containers, read_only: true, bind: *created}
      - {type: bind, source: /usr, target: /driver-root/usr, read_only: true, bind: {propagation: rslave}}
      - {type: bind, source: /dev, target: /dev, read_only: true}

  nri-plugin:
    <<: *service
    image: vgpu-nri-plugin:0.13.0
    build: {context: ., target: nri-plugin}
    security_opt: [no-new-privileges:true]
    volumes:
      # A run directory of its own, with its lock. It does not contain registrations/, which nri-plugin must not use.
      - {type: bind, source: /run/vgpu-manager/nri, target: /run/vgpu-manager, bind: *created}
      # Read-only: nri-plugin can connect to the socket, but not replace it.
      - {type: bind, source: /run/vgpu-manager/partitions, target: /run/vgpu-manager/partitions, read_only: true, bind: *created}
      - {type: bind, source: /run/vgpu-manager/debug, target: /run/vgpu-manager/debug, bind: *created}
      # Not created if it is missing: an empty directory would hide that containerd has NRI turned off.
      - {type: bind, source: /var/run/nri, target: /var/run/nri, read_only: true, bind: {create_host_path: false}}

  registry:
    <<: *service
    image: vgpu-registry:0.13.0
    build: {context: ., target: registry}
    # The DaemonSet says why registry is a user of its own.
    user: "61871:0"
    security_opt: [no-new-privileges:true]
    volumes:
      - {type: bind, source: /etc/vgpu-manager, target: /etc/vgpu-manager, read_only: true, bind: *created}
      - {type: bind, source: /run/vgpu-manager/registrations, target: /run/vgpu-manager/registrations, read_only: true, bind: *created}
      # For its lock and its debug socket, the only files that it writes.
      - {type: bind, source: /run/vgpu-manager/registry, target: /run/vgpu-manager/registry, bind: *created}
      - {type: bind, source: /sys/fs/cgroup, target: /sys/fs/cgroup, read_only: true}
