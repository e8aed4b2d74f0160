"""The options of device-plugin: its own, and NVIDIA's flags and environment, which may change with the configuration file."""

import socket
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path, PurePosixPath

from vgpu_daemon import options
from vgpu_daemon.run import BadUsage
from vgpu_device.settings.command_line import describe_flags, parse_command_line
from vgpu_device.settings.parse import NamedConfigurations, Parsed, parse_named_configurations, parse_settings
from vgpu_device.settings.values import Settings
from vgpu_gpus import xids
from vgpu_gpus.driver.toolkit import ToolkitSettings, parse_toolkit_dir
from vgpu_gpus.owners import Owners, parse_owners
from vgpu_state import ids
from vgpu_state.errors import MalformedInput
from vgpu_state.ids import NodeName
from vgpu_state.layout import Layout

PROG = "vgpu-device-plugin"
OPTIONS = (
    options.MANAGER_DIR,
    options.RUN_DIR,
    options.KUBELET_DIR,
    options.CDI_DIR,
    options.TOOLKIT_DIR,
    options.PROC_ROOT,
    options.NODE_NAME,
    options.GPUS,
    options.DEVICE_PLUGIN_GPUS,
    options.GPU_POLL,
    options.ADDITIONAL_XIDS_TO_IGNORE,
    options.LABELS,
    options.MPS_DIR,
    options.HTTP_LISTEN,
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Config:
    """The configuration of device-plugin. Paths are as this process sees them.

    `parse` combines the content of `config_file` with the flags and the environment. `first` has the settings without the file.
    `labels` is where the node's labels are written: "off", "node", or the path of a file.
    """

    parse: Callable[[bytes], Parsed]
    first: Settings
    config_file: Path
    agent: Layout
    run_dir: Path
    kubelet_dir: Path
    cdi_dir: Path
    mps_dir: Path
    proc_root: Path
    node: NodeName
    owners: Owners
    gpu_poll_s: float
    xid_rules: xids.XidRules
    labels: str
    http_listen: str
    toolkit: ToolkitSettings
    named: NamedConfigurations | None  # replaces `config_file`
    skips_idle_gpus: bool

    @property
    def own_dir(self) -> Path:
        """Where this service keeps the health of the GPUs, and has its debug socket."""
        return self.run_dir / "device-plugin"

    @property
    def debug_socket(self) -> Path:
        return self.own_dir / "device.sock"

    @property
    def kubelet_sockets(self) -> Path:
        return self.kubelet_dir / "device-plugins"

    @property
    def saved_config(self) -> Path:
        """The copy of the last valid configuration. It is below the only writable directory that survives a reboot.

        Older kubelets delete everything there except directories. kubelet counts each name without a leading dot as a checkpoint.
        """
        return self.kubelet_sockets / ".vgpu" / "last-config.yaml"


def parse_config(argv: Sequence[str], environ: Mapping[str, str]) -> Config:
    """Parses the configuration. An invalid command line makes the process exit with code 2.

    Raises:
        BadUsage: a value is malformed. The message names the option.
    """
    try:
        own = parse_command_line(argv).others
        first = parse_settings(argv, environ)
        values = options.parse(PROG, OPTIONS, own, environ, describe_flags())
        return Config(
            parse=partial(parse_settings, argv, environ),
            first=first.settings,
            config_file=Path(first.config_file),
            agent=Layout(PurePosixPath(options.absolute_path(values, options.MANAGER_DIR))),
            run_dir=options.absolute_path(values, options.RUN_DIR),
            kubelet_dir=options.absolute_path(values, options.KUBELET_DIR),
            cdi_dir=options.absolute_path(values, options.CDI_DIR),
            mps_dir=options.absolute_path(values, options.MPS_DIR),
            proc_root=options.absolute_path(values, options.PROC_ROOT),
            node=ids.parse_node_name(values["node-name"] or socket.gethostname().lower()),
            owners=parse_owners(gpus=values["gpus"], device_plugin_gpus=values["device-plugin-gpus"]),
            gpu_poll_s=options.seconds(values, options.GPU_POLL),
            skips_idle_gpus=not options.is_set(options.GPU_POLL, own, environ),
            xid_rules=xids.parse_rules(environ, ignored=values["additional-xids-to-ignore"]),
            labels=_labels(values),
            http_listen=values["http-listen"],
            toolkit=parse_toolkit_dir(values["toolkit-dir"]),
            named=parse_named_configurations(argv, environ),
        )
    except MalformedInput as exc:
        raise BadUsage(str(exc)) from exc


def _labels(given: Mapping[str, str]) -> str:
    text = given[options.LABELS.name]
    if text not in ("off", "node") and not Path(text).is_absolute():
        raise MalformedInput(f"--labels is {ids.shown(text)}; expected off, node, or the absolute path of a file")
    return text
