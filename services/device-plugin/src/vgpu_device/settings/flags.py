"""NVIDIA's settings by all their names: on the command line, in the environment and in the configuration file.

Source: k8s-device-plugin, cmd/nvidia-device-plugin/main.go for the flags, and api/config/v1/flags.go for the keys;
cmd/config-manager/main.go for the flags of named configurations.
"""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class Flag:
    """One setting. `names` are those on the command line, `variables` those in the environment, `key` is the one in the file.

    `is_switch` means that the name alone sets it to true, and `is_list` that it may have several values. `instead` is set for a
    setting that has no effect here, and has the reason or the alternative.
    """

    names: tuple[str, ...]
    variables: tuple[str, ...]
    key: str = ""
    default: str = ""
    meaning: str = ""
    is_switch: bool = False
    is_list: bool = False
    instead: str = ""


CONFIG_FILE = Flag(
    names=("config-file",),
    variables=("CONFIG_FILE",),
    meaning="NVIDIA's configuration file, in YAML or JSON. It is reloaded whenever its content changes",
)
CONFIG_DIR = Flag(
    names=("config-file-srcdir",),
    variables=("CONFIG_FILE_SRCDIR",),
    meaning="directory of named configurations; ignored if --config-file is set to anything but `config.yaml` in it",
)
NODE_LABEL = Flag(
    names=("node-label",),
    variables=("NODE_LABEL",),
    default="nvidia.com/device-plugin.config",
    meaning="node label that selects a named configuration",
)
DEFAULT_CONFIG = Flag(
    names=("default-config",),
    variables=("DEFAULT_CONFIG",),
    meaning="named configuration for nodes without the label",
)
FALLBACK_STRATEGIES = Flag(
    names=("fallback-strategies",),
    variables=("FALLBACK_STRATEGIES",),
    default="named,single",
    meaning="what to try, in order, without the label and --default-config: `named`, `single`, `empty`",
    is_list=True,
)
MIG_STRATEGY = Flag(
    names=("mig-strategy",),
    variables=("MIG_STRATEGY",),
    key="flags.migStrategy",
    default="none",
    meaning="how MIG devices are advertised: `none`, `single` as nvidia.com/gpu, `mixed` as one resource per profile",
)
FAIL_ON_INIT_ERROR = Flag(
    names=("fail-on-init-error",),
    variables=("FAIL_ON_INIT_ERROR",),
    key="flags.failOnInitError",
    default="true",
    meaning="whether to exit if initialization fails, instead of waiting",
    is_switch=True,
)
DRIVER_ROOT = Flag(
    names=("driver-root", "nvidia-driver-root"),
    variables=("NVIDIA_DRIVER_ROOT",),
    key="flags.nvidiaDriverRoot",
    default="/",
    meaning="root directory of the NVIDIA driver's files on the host",
)
DEV_ROOT = Flag(
    names=("dev-root", "nvidia-dev-root"),
    variables=("NVIDIA_DEV_ROOT",),
    key="flags.nvidiaDevRoot",
    meaning="directory on the host that has the GPUs' device nodes in `dev`; empty: the driver's root",
)
CONTAINER_DRIVER_ROOT = Flag(
    names=("driver-root-ctr-path", "container-driver-root"),
    variables=("DRIVER_ROOT_CTR_PATH", "CONTAINER_DRIVER_ROOT"),
    key="flags.plugin.containerDriverRoot",
    default="/driver-root",
    meaning="the driver's root as this process sees it",
)
PASS_DEVICE_SPECS = Flag(
    names=("pass-device-specs",),
    variables=("PASS_DEVICE_SPECS",),
    key="flags.plugin.passDeviceSpecs",
    default="false",
    meaning="whether to also pass the device nodes to kubelet",
    is_switch=True,
)
DEVICE_LIST_STRATEGY = Flag(
    names=("device-list-strategy",),
    variables=("DEVICE_LIST_STRATEGY",),
    key="flags.plugin.deviceListStrategy",
    default="envvar",
    is_list=True,
    meaning=(
        "how GPUs are passed to a container: a comma-separated list of `envvar`, `volume-mounts`, `cdi-annotations`, `cdi-cri`"
    ),
)
DEVICE_ID_STRATEGY = Flag(
    names=("device-id-strategy",),
    variables=("DEVICE_ID_STRATEGY",),
    key="flags.plugin.deviceIDStrategy",
    default="uuid",
    meaning="how GPUs are identified to the container runtime: `uuid` or `index`",
)
GDRCOPY = Flag(
    names=("gdrcopy-enabled",),
    variables=("GDRCOPY_ENABLED",),
    key="flags.gdrcopyEnabled",
    default="false",
    meaning="whether containers get GDRCopy",
    is_switch=True,
)
GDS = Flag(
    names=("gds-enabled",),
    variables=("GDS_ENABLED",),
    key="flags.gdsEnabled",
    default="false",
    meaning="whether containers get GPUDirect Storage",
    is_switch=True,
)
MOFED = Flag(
    names=("mofed-enabled",),
    variables=("MOFED_ENABLED",),
    key="flags.mofedEnabled",
    default="false",
    meaning="whether containers get the devices of Mellanox OFED",
    is_switch=True,
)
CDI_ANNOTATION_PREFIX = Flag(
    names=("cdi-annotation-prefix",),
    variables=("CDI_ANNOTATION_PREFIX",),
    key="flags.plugin.cdiAnnotationPrefix",
    default="cdi.k8s.io/",
    meaning="annotation prefix for `cdi-annotations`",
)
SHARED_POLICY = Flag(
    names=("shared-devices-allocation-policy",),
    variables=("SHARED_DEVICES_ALLOCATION_POLICY",),
    key="flags.plugin.sharedDevicesAllocationPolicy",
    default="distributed",
    meaning="whether a container's replicas are spread over many GPUs or few: `distributed` or `packed`",
)
MPS_ROOT = Flag(
    names=("mps-root",),
    variables=("MPS_ROOT",),
    key="flags.mpsRoot",
    meaning="host directory for MPS files; required for MPS sharing",
)
IMEX_CHANNELS = Flag(
    names=("imex-channel-ids",),
    variables=("IMEX_CHANNEL_IDS",),
    key="imex.channelIDs",
    meaning="IMEX channels that containers get: 0 or none",
    is_list=True,
)
IMEX_REQUIRED = Flag(
    names=("imex-required",),
    variables=("IMEX_REQUIRED",),
    key="imex.required",
    default="false",
    meaning="whether a missing IMEX channel is an error",
    is_switch=True,
)
CDI_DISABLE_HOOKS = Flag(
    names=("cdi-disable-hooks",),
    variables=("CDI_DISABLE_HOOKS",),
    meaning="NVIDIA Container Toolkit hooks to disable, such as `enable-cuda-compat`, or `all`",
    is_list=True,
)
_WITHOUT_MEANING = (
    Flag(
        names=("device-discovery-strategy",),
        variables=("DEVICE_DISCOVERY_STRATEGY",),
        key="flags.deviceDiscoveryStrategy",
        default="auto",
        instead="GPUs are always discovered through NVML",
    ),
    Flag(
        names=("nvidia-cdi-hook-path", "nvidia-ctk-path"),
        variables=("NVIDIA_CDI_HOOK_PATH", "NVIDIA_CTK_PATH"),
        key="flags.plugin.nvidiaCTKPath",
        default="/usr/bin/nvidia-ctk",
        instead="set VGPU_TOOLKIT_DIR to the directory of nvidia-cdi-hook",
    ),
    Flag(
        names=("cdi-feature-flags",),
        variables=("CDI_FEATURE_FLAGS",),
        instead="the CDI spec is not generated by NVIDIA's library",
    ),
    Flag(
        names=("kubelet-socket",),
        variables=("KUBELET_SOCKET",),
        default="/var/lib/kubelet/device-plugins/kubelet.sock",
        instead="set VGPU_KUBELET_DIR to kubelet's root directory",
    ),
)
FLAGS = (
    CONFIG_FILE,
    CONFIG_DIR,
    NODE_LABEL,
    DEFAULT_CONFIG,
    FALLBACK_STRATEGIES,
    MIG_STRATEGY,
    FAIL_ON_INIT_ERROR,
    DRIVER_ROOT,
    DEV_ROOT,
    CONTAINER_DRIVER_ROOT,
    PASS_DEVICE_SPECS,
    DEVICE_LIST_STRATEGY,
    DEVICE_ID_STRATEGY,
    GDRCOPY,
    GDS,
    MOFED,
    CDI_ANNOTATION_PREFIX,
    SHARED_POLICY,
    MPS_ROOT,
    IMEX_CHANNELS,
    IMEX_REQUIRED,
    CDI_DISABLE_HOOKS,
    *_WITHOUT_MEANING,
)
