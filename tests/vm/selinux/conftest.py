"""The guest with SELinux enforcing, first on containerd with runc and then on CRI-O with crun."""

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from vgpu_simulator.containerd.process import RuntimeProcess
from vgpu_simulator.node.folders import Node
from vgpu_simulator.pods import ContainerSpec
from vgpu_testkit.dra.extensions import HOTPLUG_ON
from vgpu_testkit.vm import guest, services

_NATIVE = Path(__file__).parents[3] / "build/native"


@pytest.fixture(scope="session", params=["containerd", "crio"])
def containerd(request: pytest.FixtureRequest, host: Node) -> Iterator[RuntimeProcess]:
    # The mock libcuda locks this file, which tenants may not do to a library of the host.
    guest.run("chcon", "-t", "container_file_t", str(host.nvml_library.resolve()))
    runtime = guest.SystemdCrio() if request.param == "crio" else guest.SystemdContainerd("runc")
    with services.running_runtime(runtime, _NATIVE):
        guest.restore_labels(host.manager_dir)  # as on a new node
        yield runtime


@pytest.fixture(scope="session")
def specs(specs: dict[str, ContainerSpec]) -> dict[str, ContainerSpec]:
    """With the feature gate and the capability of components/gpu-hotplug."""
    return {**specs, "dra-plugin": replace(specs["dra-plugin"], env=HOTPLUG_ON, add_capabilities=("MKNOD",))}
