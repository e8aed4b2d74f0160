"""What the monitor is told by its command line and environment."""

from pathlib import Path

import pytest

from vgpu_daemon.run import BadUsage
from vgpu_monitor.config import parse_config


def test_without_flags_the_standard_paths_of_a_node_are_used() -> None:
    config = parse_config([], {"VGPU_NODE_NAME": "node-a"})

    assert (config.node, config.poll_s, config.http_listen) == ("node-a", 5.0, "")
    assert config.directories == (
        Path("/etc/vgpu-manager"),
        Path("/run/vgpu-manager/monitor"),
        Path("/var/lib/kubelet/pod-resources"),
        Path("/var/log/containers"),
    )


@pytest.mark.parametrize("argument", ["--usage-poll=0", "--node-name=Node A", "--manager-dir=here"])
def test_a_malformed_value_is_rejected_by_the_name_of_its_option(argument: str) -> None:
    with pytest.raises(BadUsage, match=argument.partition("=")[0].removeprefix("--").replace("-", "[ -]")):
        parse_config([argument], {})
