"""The command-line options of all services, with their defaults. Each is also an environment variable VGPU_<NAME>."""

from __future__ import annotations

import argparse
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from vgpu_daemon.run import EXIT_USAGE, BadUsage, leave

_SHORTEST_S, _LONGEST_S = 0.01, 600.0
ENV_PREFIX = "VGPU_"
_DESCRIPTION = "Each option can also be set by the environment variable in its square brackets; the command line has priority."


@dataclass(frozen=True, slots=True)
class Option:
    """One option: its name with dashes, its default and what it means."""

    name: str
    default: str
    meaning: str

    @property
    def env(self) -> str:
        return ENV_PREFIX + self.name.replace("-", "_").upper()


MANAGER_DIR = Option(
    "manager-dir", "/etc/vgpu-manager", "directory of the claims' state and the enforcement library, as this process sees it"
)
HOST_MANAGER_DIR = Option("host-manager-dir", "/etc/vgpu-manager", "--manager-dir as the container runtime sees it")
RUN_DIR = Option(
    "run-dir", "/run/vgpu-manager", "directory of the sockets between the vGPU processes, and of their debug sockets"
)
KUBELET_DIR = Option("kubelet-dir", "/var/lib/kubelet", "kubelet's root directory; it needs the same path here and on the host")
CONTAINER_LOGS = Option(
    "container-logs",
    "/var/log/containers",
    "directory in which kubelet has a link to the log of each container, with its names",
)
CDI_DIR = Option("cdi-dir", "/var/run/cdi", "directory where the container runtime looks for CDI files")
NRI_SOCKET = Option("nri-socket", "/var/run/nri/nri.sock", "NRI socket of the container runtime")
DRIVER_ROOT = Option("driver-root", "/", "root directory of the NVIDIA driver's files, as this process sees it")
HOST_DRIVER_ROOT = Option("host-driver-root", "", "--driver-root as the container runtime sees it; empty: the same path")
DEV_ROOT = Option("dev-root", "/dev", "directory of the GPUs' device nodes, as this process sees it")
HOST_DEV_ROOT = Option("host-dev-root", "", "--dev-root as the container runtime sees it; empty: the same path")
TOOLKIT_DIR = Option(
    "toolkit-dir",
    "",
    "directory of the NVIDIA Container Toolkit's nvidia-cdi-hook, with the same path here and on the host; empty: search below "
    "the driver root; `none`: run no hooks",
)
SHARE_DRIVER_CAPABILITIES = Option(
    "share-driver-capabilities",
    "compute,utility,video,graphics,opencl",
    "parts of the driver that containers with a share get: `all`, or a comma-separated list of `compute`, `utility`, `video`, "
    "`graphics`, `opencl`, `display`; the limits cover only CUDA",
)
PROC_ROOT = Option("proc-root", "/proc", "the host's /proc, as this process sees it")
CGROUP_ROOT = Option("cgroup-root", "/sys/fs/cgroup", "the host's /sys/fs/cgroup, as this process sees it")
MPS_DIR = Option("mps-dir", "/mps", "directory of CUDA's Multi-Process Service; device-plugin and the clients need the same path")
CLAIMS_FROM = Option(
    "claims-from",
    "api",
    "where ResourceClaims are read: `api` for the API server, or a directory of manifests whose status has the allocation",
)
RUNTIME_HANDLERS = Option(
    "runtime-handlers",
    ",nvidia*",
    "handlers of the container runtime (see RuntimeClass) that a vGPU container may use: patterns, separated by commas; "
    "an empty pattern means the default handler",
)
ALLOW_PRIVILEGED = Option(
    "allow-privileged", "false", "`true` or `false`: whether containers that are privileged or have CAP_SYS_ADMIN may use a vGPU"
)
COMPUTE_POLICIES = Option(
    "compute-policies",
    "fixed,balance",
    "compute policies that claims may choose, separated by commas: `fixed`, `balance`, `none` (no compute limit)",
)
NODE_NAME = Option("node-name", "", "name of this node's Node object; empty: the host name")
POD_UID = Option(
    "pod-uid",
    "",
    "uid of the pod of this process; it becomes part of the socket names for kubelet, so that two pods can run during an update; "
    "empty: names without a uid",
)
GPUS = Option(
    "gpus",
    "all",
    "GPUs that this node offers: `all`, or minor numbers (the N of /dev/nvidiaN) and UUIDs, separated by commas; "
    "another GPU stack may then offer the others",
)
DEVICE_PLUGIN_GPUS = Option(
    "device-plugin-gpus",
    "none",
    "those of --gpus that pods get as `nvidia.com/gpu` from device-plugin: `none`, `all`, or minor numbers and UUIDs, separated "
    "by commas; dra-plugin offers the others; both services need the same value",
)
GPU_POLL = Option("gpu-poll", "10", "seconds between two checks of the GPUs; three checks without an error remove a taint")
USAGE_POLL = Option("usage-poll", "5", "seconds between two looks at what the GPUs are used for")
VIRTUAL_MEMORY = Option(
    "virtual-memory",
    "false",
    "`true` or `false`: read inside the containers how much memory they use that is not on the GPU; this needs the capability "
    "SYS_PTRACE",
)
SHARED_LOADS = Option(
    "shared-loads",
    "",
    "directory in which the enforcement library finds who computes on the GPUs (feature gate SharedSMUtilizationWatcher); "
    "empty: it asks the driver itself",
)
ADDITIONAL_XIDS_TO_IGNORE = Option(
    "additional-xids-to-ignore",
    "",
    "XID error codes that do not taint a GPU, separated by commas; 13,31,43,45,68,109 never do",
)
DEVICE_CORES_RATIO = Option(
    "device-cores-ratio", "100", "percent of a GPU's compute that all its claims may get together; above 100: oversubscribed"
)
DEVICE_MEMORY_RATIO = Option(
    "device-memory-ratio", "100", "percent of a GPU's memory that all its claims may get together; above 100: oversubscribed"
)
DEVICE_KIND_WITHOUT_COUNTERS = Option(
    "device-kind-without-counters",
    "vgpu",
    "how GPUs are offered before Kubernetes 1.36.2, or without shared counters (feature gate DRAPartitionableDevices): "
    "`vgpu` as shares, `gpu` as whole GPUs",
)
FEATURE_GATES = Option(
    "feature-gates",
    "",
    "features to turn on or off, such as `NRISupport=false,DevicePluginClientMode=false`; others keep their default",
)
REQUIRE_NRI = Option(
    "require-nri",
    "false",
    "`true` or `false`: while nri-plugin is away, refuse new claims with shares instead of preparing them without NRI",
)
LABELS = Option(
    "labels",
    "off",
    "where the node's labels about its GPUs are written: `off`, `node` for the API server, or the path of a file that "
    "node-feature-discovery reads",
)
WEBHOOK_LISTEN = Option("webhook-listen", ":9443", "HOST:PORT on which the API server asks the webhook, over HTTPS")
CERTIFICATE_DIR = Option(
    "certificate-dir",
    "",
    "directory with the webhook's certificate `tls.crt`, its key `tls.key`, and `ca.crt` if the webhook is to have the API "
    "server trust it; empty: the webhook makes its own certificate",
)
WEBHOOK_NAMESPACE = Option(
    "webhook-namespace", "vgpu-manager", "namespace of the webhook's Service, and of the Secret with its own certificate"
)
OLD_MEMORY_UNIT = Option(
    "old-memory-unit",
    "1",
    "MiB that 1 means in `nvidia.com/vgpu-memory` and `nvidia.com/gpumem`, as deviceMemoryFactor or memoryFactor said",
)
LARGER_GPUS_MAY_COME = Option(
    "larger-gpus-may-come",
    "false",
    "`true` or `false`: warn of a claim that no GPU of the cluster can serve, instead of refusing it; for a cluster whose "
    "autoscaler brings GPUs that no node has yet",
)
HOST_ROOT = Option("host-root", "", "deprecated and ignored: the host's mounts are read below --proc-root")
LIBRARY_VERSION = Option(
    "library-version", "", "deprecated and ignored: the enforcement library is always libvgpu-control.so in --manager-dir"
)
HTTP_LISTEN = Option("http-listen", "", "HOST:PORT for /livez, /readyz and /metrics; empty: only on the debug socket")


def parse(
    prog: str, options: Sequence[Option], argv: Sequence[str], environ: Mapping[str, str], more_help: str = ""
) -> dict[str, str]:
    """The value of each option by its name: from the command line, else from the environment, else the default.

    An unknown argument ends the process with exit code 2 and prints the usage. `more_help` ends the answer to `--help`, with its
    lines as they are.
    """
    parser = argparse.ArgumentParser(prog=prog, description=_DESCRIPTION, exit_on_error=False, allow_abbrev=False)
    if more_help:
        parser.epilog, parser.formatter_class = more_help.replace("%", "%%"), argparse.RawDescriptionHelpFormatter
    for option in options:
        default = environ.get(option.env, option.default)
        shown = f" [{option.env}; default {option.default}]" if option.default else f" [{option.env}]"
        parser.add_argument(f"--{option.name}", default=default, help=(option.meaning + shown).replace("%", "%%"))
    try:
        known, unknown = parser.parse_known_args(argv)
    except argparse.ArgumentError as exc:
        parser.print_usage()
        print(f"{prog}: {exc}")  # noqa: T201 - the usage is for the person at the terminal
        leave(EXIT_USAGE)
    if unknown:
        parser.print_usage()
        print(f"{prog}: unknown argument {unknown[0]}")  # noqa: T201 - the usage is for the person at the terminal
        leave(EXIT_USAGE)
    return {option.name: getattr(known, option.name.replace("-", "_")) for option in options}


def absolute_path(given: Mapping[str, str], option: Option) -> Path:
    """The path that the option names.

    Raises:
        BadUsage: it does not begin at the root.
    """
    path = Path(given[option.name])
    if not path.is_absolute():
        raise BadUsage(f"--{option.name} is {given[option.name]!r}; expected an absolute path")
    return path


def seconds(given: Mapping[str, str], option: Option) -> float:
    """The time between two looks at something.

    Raises:
        BadUsage: it is no number, or one that makes no sense.
    """
    text = given[option.name]
    try:
        found = float(text)
    except ValueError:
        found = 0.0
    if not _SHORTEST_S <= found <= _LONGEST_S:
        raise BadUsage(f"--{option.name} is {text!r}; expected {_SHORTEST_S:g} to {_LONGEST_S:g} seconds")
    return found


def flag(given: Mapping[str, str], option: Option) -> bool:
    """Whether the option is `true`.

    Raises:
        BadUsage: it is neither `true` nor `false`.
    """
    return choice(given, option, ("true", "false")) == "true"


def patterns(given: Mapping[str, str], option: Option) -> tuple[str, ...]:
    """The patterns that the option lists with commas. One of them may be empty.

    Raises:
        BadUsage: a pattern holds white space.
    """
    found = tuple(given[option.name].split(","))
    if any(one.split() != [one] for one in found if one):
        raise BadUsage(f"--{option.name} is {given[option.name]!r}; expected patterns joined by commas, without spaces")
    return found


def choice(given: Mapping[str, str], option: Option, words: Sequence[str]) -> str:
    """The one of `words` that the option says.

    Raises:
        BadUsage: it says another one.
    """
    if given[option.name] not in words:
        raise BadUsage(f"--{option.name} is {given[option.name]!r}; expected {' or '.join(words)}")
    return given[option.name]
