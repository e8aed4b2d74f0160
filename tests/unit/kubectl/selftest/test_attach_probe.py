"""The real attach probe over mock drivers that treat a device node with mode 000 in different ways."""

import json
import os
import signal
import subprocess
import sys
from pathlib import Path
from typing import IO

import pytest

from vgpu_kubectl.commands.selftest.policy.attach_checks import validate_attached, validate_closed
from vgpu_simulator.node.folders import FIXTURES, Node, build_node
from vgpu_testkit.node.mapped_share import MappedShare

_LIMIT = 2 << 30
_GPUS = json.loads((FIXTURES / "h100x8.json").read_text())["gpus"]
_ATTACHED = 5
_WITHOUT_CAPABILITIES = ["setpriv", "--bounding-set=-dac_override", "--inh-caps=-dac_override"] if os.geteuid() == 0 else []


@pytest.fixture
def host(tmp_path: Path, native: Path) -> Node:
    for gpu in _GPUS:
        (tmp_path / f"nvidia{gpu['minor']}").touch(mode=0)
    return build_node(tmp_path / "node", fixture="h100x8", native=native)


def _read_until(step: str, output: IO[str]) -> str:
    log = ""
    while f'"step": "{step}"' not in log and (line := output.readline()):
        log += line
    return log


def _checks(host: Node, dev_dir: Path, **environment: str) -> list[str]:
    command = [*_WITHOUT_CAPABILITIES, sys.executable, "-m", "vgpu_selftest", str(_LIMIT), f"--attach={dev_dir}"]
    env = {**os.environ, "LD_LIBRARY_PATH": str(host.nvml_library.parent), "VGPU_MOCK_DEV_DIR": str(dev_dir), **environment}
    with subprocess.Popen(command, env=env, stdout=subprocess.PIPE, text=True, process_group=0) as probe:
        assert probe.stdout
        try:
            log = _read_until("before-attach", probe.stdout)
            (dev_dir / f"nvidia{_GPUS[_ATTACHED]['minor']}").chmod(0o666)
            log += _read_until("end", probe.stdout)
        finally:
            os.killpg(probe.pid, signal.SIGKILL)
    return [f"{check.result} {check.name}: {check.message}" for check in (validate_closed(log), *validate_attached(log, _LIMIT))]


def test_a_driver_that_skips_closed_nodes_passes(host: Node, tmp_path: Path, native: Path) -> None:
    share = MappedShare(host, native)
    share.set_limits(index=_ATTACHED, memory_bytes=_LIMIT, cores_percent=1, ceiling_percent=1)

    assert _checks(host, tmp_path, **share.environment()) == [
        "pass attach-closed: 0 of 8 GPUs can be opened, CUDA lists 0",
        "pass attach-visible: 1 of 8 GPUs can be opened, CUDA lists 1, NVML lists 1",
        "pass attach-limit: two processes allocated memory on the attached GPU, limited to 2048 MiB",
    ]


def test_a_driver_that_lists_closed_gpus_fails(host: Node, tmp_path: Path) -> None:
    assert _checks(host, tmp_path, VGPU_MOCK_CLOSED_NODE="list") == [
        "fail attach-closed: GPUs are reachable before the attach: 0 of 8 GPUs can be opened, CUDA lists 8",
        "fail attach-visible: 1 of 8 GPUs can be opened, CUDA lists 8, NVML lists 8; expected 1 of each",
    ]


def test_a_driver_that_gives_up_at_a_closed_node_fails(host: Node, tmp_path: Path) -> None:
    assert _checks(host, tmp_path, VGPU_MOCK_CLOSED_NODE="fail")[1:] == [
        "fail attach-visible: 1 of 8 GPUs can be opened, and cuInit returned CUDA_ERROR_OPERATING_SYSTEM (304)"
    ]


def test_an_nvml_that_denies_a_gpu_which_it_counts_fails(host: Node, tmp_path: Path) -> None:
    host.fail("nvmlDeviceGetHandleByIndex_v2", 4)

    assert _checks(host, tmp_path)[1:] == [
        "fail attach-visible: 1 of 8 GPUs can be opened, and nvmlDeviceGetHandleByIndex_v2 returned error 4"
    ]


def test_a_node_that_is_open_from_the_start_fails_even_if_cuda_does_not_list_it(host: Node, tmp_path: Path) -> None:
    (tmp_path / "nvidia9").touch()

    assert _checks(host, tmp_path)[0].startswith("fail attach-closed: GPUs are reachable before the attach: 1 of 9")


def test_an_attached_gpu_without_a_limit_fails(host: Node, tmp_path: Path) -> None:
    assert _checks(host, tmp_path)[2].startswith("fail attach-limit: memory-shown: cuMemGetInfo reports")


def test_a_probe_that_hangs_fails() -> None:
    checks = [validate_closed(""), *validate_attached("", _LIMIT)]

    assert [(check.name, check.result) for check in checks] == [("attach-closed", "fail"), ("attach-visible", "fail")]
