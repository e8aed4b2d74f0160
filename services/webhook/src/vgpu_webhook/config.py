"""The configuration of the webhook, from the command line and the environment."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from vgpu_daemon import options
from vgpu_daemon.keeper import DescriptorStore
from vgpu_daemon.run import BadUsage
from vgpu_kube.pods import container_rules
from vgpu_kube.pods.container_rules import ContainerRules
from vgpu_state.errors import MalformedInput
from vgpu_webhook.conversion.policy.settings import Settings, parse_settings
from vgpu_webhook.packing.policy.choice import GpuPolicy, NodePolicy, TopologyPolicy

PROG = "vgpu-webhook"
OPTIONS = (
    options.RUN_DIR,
    options.WEBHOOK_LISTEN,
    options.CERTIFICATE_DIR,
    options.WEBHOOK_NAMESPACE,
    options.OLD_MEMORY_UNIT,
    options.OLD_NAMES_SETTINGS,
    options.LARGER_GPUS_MAY_COME,
    options.NODE_POLICY,
    options.TOPOLOGY_POLICY,
    options.GPU_POLICY,
    options.NODE_HINTS,
    options.RUNTIME_HANDLERS,
    options.ALLOW_PRIVILEGED,
    options.HTTP_LISTEN,
)
_LARGEST_UNIT_MIB = 1024
# Nodes with other directories reject paths that the webhook does not know.
_PRIVATE_PATHS = container_rules.private_paths(
    manager_dir=options.HOST_MANAGER_DIR.default,
    cdi_dir=options.CDI_DIR.default,
    run_dir=options.RUN_DIR.default,
    kubelet_dir=options.KUBELET_DIR.default,
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Config:
    """The webhook's settings.

    `listen` is HOST:PORT for the API server, and `http_listen` for probes and metrics, or "" for none. Without a
    `certificate_dir` the webhook generates a certificate for its Service in `namespace`. Legacy resource names count memory in
    units of `old_memory_unit_mib`. `containers` has the nodes' rules for containers with shares.
    """

    run_dir: Path
    listen: str
    certificate_dir: Path | None
    namespace: str
    old_memory_unit_mib: int
    larger_gpus_may_come: bool
    containers: ContainerRules
    http_listen: str
    descriptor_store: DescriptorStore | None
    old_names: Settings
    node_policy: NodePolicy
    topology_policy: TopologyPolicy
    gpu_policy: GpuPolicy
    has_node_hints: bool

    @property
    def debug_socket(self) -> Path:
        return self.run_dir / "webhook" / "webhook.sock"


def parse_config(argv: Sequence[str], environ: Mapping[str, str]) -> Config:
    """Returns the configuration. An invalid command line exits the process with code 2.

    Raises:
        BadUsage: a value is malformed. The message names the option.
    """
    values = options.parse(PROG, OPTIONS, argv, environ)
    return Config(
        run_dir=options.absolute_path(values, options.RUN_DIR),
        listen=values[options.WEBHOOK_LISTEN.name],
        certificate_dir=options.absolute_path(values, options.CERTIFICATE_DIR) if values[options.CERTIFICATE_DIR.name] else None,
        namespace=values[options.WEBHOOK_NAMESPACE.name],
        old_memory_unit_mib=_unit(values[options.OLD_MEMORY_UNIT.name]),
        old_names=_old_names(values[options.OLD_NAMES_SETTINGS.name]),
        larger_gpus_may_come=options.flag(values, options.LARGER_GPUS_MAY_COME),
        node_policy=NodePolicy(options.choice(values, options.NODE_POLICY, tuple(NodePolicy))),
        topology_policy=TopologyPolicy(options.choice(values, options.TOPOLOGY_POLICY, tuple(TopologyPolicy))),
        gpu_policy=GpuPolicy(options.choice(values, options.GPU_POLICY, tuple(GpuPolicy))),
        has_node_hints=options.flag(values, options.NODE_HINTS),
        containers=ContainerRules(
            private_paths=_PRIVATE_PATHS,
            runtime_handlers=options.patterns(values, options.RUNTIME_HANDLERS),
            allows_privileged=options.flag(values, options.ALLOW_PRIVILEGED),
        ),
        http_listen=values[options.HTTP_LISTEN.name],
        descriptor_store=DescriptorStore.of_supervisor(environ),
    )


def _old_names(text: str) -> Settings:
    try:
        return parse_settings(text)
    except MalformedInput as exc:
        raise BadUsage(f"--{options.OLD_NAMES_SETTINGS.name}: {exc}") from exc


def _unit(text: str) -> int:
    if not text.isascii() or not text.isdigit() or len(text) > 4 or not 1 <= int(text) <= _LARGEST_UNIT_MIB:
        raise BadUsage(f"--{options.OLD_MEMORY_UNIT.name} is {text!r}; expected a number of MiB up to {_LARGEST_UNIT_MIB}")
    return int(text)
