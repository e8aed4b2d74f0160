"""The guest of run.sh as a GPU node, first under crun and then under runc."""

import os
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest

from vgpu_simulator.containerd.cri import Cri
from vgpu_simulator.kubelet.kubelet import Kubelet
from vgpu_simulator.node.daemons import Stack
from vgpu_simulator.node.folders import Node
from vgpu_simulator.pods import ContainerSpec
from vgpu_testkit.containerd import vgpu_node
from vgpu_testkit.containerd.vgpu_node import VgpuNode
from vgpu_testkit.vm import gpus, guest, services
from vgpu_testkit.vm.services import Service

_NATIVE = Path(__file__).parents[2] / "build/native"  # built on the host


@pytest.fixture(scope="session")
def host() -> Node:
    if "VGPU_IN_TEST_VM" not in os.environ:
        pytest.fail("these tests overwrite system directories and run in a virtual machine only: run make test-vm")
    node = guest.install_node(_NATIVE)
    if not guest.has_selinux():  # the policy forbids modules from 9p, and its tests need none
        gpus.load_module()
        for index in (5, 6):  # the others behave as without a driver
            gpus.gpu(node, index).register()
    return node


@pytest.fixture(scope="session")
def specs(host: Node) -> dict[str, ContainerSpec]:
    return services.daemonset_containers()


@pytest.fixture(scope="session", params=["crun", "runc"])
def containerd(request: pytest.FixtureRequest, host: Node) -> Iterator[guest.SystemdContainerd]:
    with services.running_runtime(daemon := guest.SystemdContainerd(request.param), _NATIVE):
        yield daemon


@pytest.fixture(scope="session")
def running() -> list[Service]:
    """The services. Tests share them, because they start slowly under emulation."""
    return []


@pytest.fixture
async def node(
    host: Node, containerd: guest.SystemdContainerd, specs: dict[str, ContainerSpec], running: list[Service]
) -> AsyncIterator[VgpuNode]:
    """The node with its services ready. Pods and claims stay until the runtime changes, so tests must leave each other room."""
    async with Cri(containerd.socket) as cri:
        await _ensure_services(cri, running, specs)
    async with Cri(containerd.socket) as cri, Kubelet(host.kubelet_dir) as kubelet:
        stack = Stack(node=host, dra=running[0], nri=running[1], registry=running[2])
        opened = VgpuNode(stack=stack, containerd=containerd, kubelet=kubelet, cri=cri, manifests=services.MANIFESTS)
        await opened.settle()
        await kubelet.registered(vgpu_node.DRIVER)
        yield opened


async def _ensure_services(cri: Cri, running: list[Service], specs: dict[str, ContainerSpec]) -> None:
    """Starts the services, or replaces those that the previous test ran with other settings."""
    if not running or any(service.has_ended for service in running):
        await cri.wipe()
        pod = await services.run_our_pod(cri, "vgpu-manager")
        running[:] = [await services.start(cri, pod, specs[name]) for name in ("dra-plugin", "nri-plugin", "registry")]
    for index, service in enumerate(running):
        if service.spec != specs[service.name]:
            await cri.stop(service.container_id, grace_s=20)
            pod = await services.run_our_pod(cri, "vgpu-manager")
            running[index] = await services.start(cri, pod, specs[service.name])
