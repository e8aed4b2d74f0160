"""Confined tenants under Debian's SELinux policy, with the shipped security contexts."""

import os
import shutil
import signal
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
from grpclib.exceptions import GRPCError

from vgpu_simulator.kubelet.values import KubeletRefusal
from vgpu_simulator.node.daemons import kept_by
from vgpu_simulator.node.manifests import Manifest, Share, whole
from vgpu_simulator.pods import ContainerSpec, ContainerState, Pod
from vgpu_testkit.containerd.vgpu_node import VgpuNode, until
from vgpu_testkit.dra.extensions import HOTPLUG, extend
from vgpu_testkit.host.device_access import ALLOWED, open_error
from vgpu_testkit.node import external_library
from vgpu_testkit.reach import deployed
from vgpu_testkit.vm import guest, services
from vgpu_testkit.vm.services import Service

pytestmark = pytest.mark.vm

MANAGER = Path("/etc/vgpu-manager")
LIBRARY = MANAGER / "skeleton/builtin/libvgpu-control.so"
EXTERNAL = MANAGER / "libvgpu-control.so"
SHARED = "system_u:object_r:container_file_t:s0"
HOST = "system_u:object_r:etc_t:s0"
FILL = "echo fill | cuda-shell"  # prints how many MiB one process can allocate
CUDA = {"env": {"VGPU_MOCK_CONTEXT_MIB": "0"}}  # so that all of the limit is free
RESTRICTED: dict[str, Any] = {"run_as_user": 1000680000, "drop_capabilities": ("ALL",), "no_new_privileges": True}


def label(path: Path) -> str:
    return os.getxattr(path, "security.selinux", follow_symlinks=False).decode().rstrip("\0")


def labels_below(directory: Path) -> set[str]:
    return {label(path) for path in directory.rglob("*") if not path.name.startswith(".new-")}


def domain(pid: int | None) -> str:
    return Path(f"/proc/{pid}/attr/current").read_text().rstrip("\0\n").removeprefix("system_u:system_r:")


def conmons_of(pod: Pod, container: str) -> set[int]:
    procs = Path(f"/sys/fs/cgroup{pod.spec.cgroup_parent}/crio-conmon-{container}.scope/cgroup.procs")
    return set(map(int, procs.read_text().split())) if procs.exists() else set()


async def share(node: VgpuNode, gpu: int, memory: str = "2Gi") -> Manifest:
    asked = Share(request="gpu", device=f"vgpu-{gpu}", memory=memory, cores="10")
    return await node.prepare(asked, name=f"share-{asked.share_id}")


async def tenant_pod(node: VgpuNode, number: int) -> Pod:
    return await services.run_pod(node.cri, f"tenant-{number}", selinux_level=f"s0:c{number},c900")


def tenant(node: VgpuNode, claim: Manifest, **asked: Any) -> ContainerSpec:
    """A container as under OpenShift's restricted SCC."""
    return node.spec(claim, **{**CUDA, **RESTRICTED, **asked})


def filling(node: VgpuNode, claim: Manifest, **asked: Any) -> ContainerSpec:
    """A tenant whose command allocates all that it can."""
    return tenant(node, claim, command=("/bin/sh", "-c", f"{FILL} 2>/dev/null; exec sleep 1000000"), **asked)


async def first_line(node: VgpuNode, pod: Pod, spec: ContainerSpec) -> str:
    await until(lambda: node.cri.log_of(pod, spec), "the container prints a line")
    return node.cri.log_of(pod, spec).splitlines()[0].split(" F ", 1)[1]


async def exit_code(node: VgpuNode, container: str) -> int:
    async def has_exited() -> bool:
        return (await node.cri.status(container)).state is ContainerState.EXITED

    await until(has_exited, "the container exits")
    return (await node.cri.status(container)).exit_code


async def reason_of_taint(service: Service, *, is_expected: bool = True) -> str:
    """The text that dra-plugin publishes with the taint limits-not-kept. The guest has no API server."""

    async def has_settled() -> bool:
        return (await service.metrics())["vgpu_dra_shares_unavailable"] == is_expected

    await until(has_settled, "dra-plugin has checked the node")
    return str((await service.debug("state"))["limits_fault"])


async def test_selinux_is_enforcing_and_each_process_has_its_domain(node: VgpuNode, running: list[Service]) -> None:
    assert guest.run("getenforce") == "Enforcing\n"
    assert domain(node.containerd.pid) == {"containerd": "dockerd_t:s0", "cri-o": "crio_t:s0"}[node.containerd.name]
    assert [domain(service.supervisor) for service in running] == ["spc_t:s0"] * 3


async def test_tenants_with_different_categories_have_their_limits_and_register(node: VgpuNode) -> None:
    for number, memory, limit in ((1, "2Gi", "2048\n"), (2, "3Gi", "3072\n")):
        claim, pod = await share(node, 0, memory), await tenant_pod(node, number)
        container = await node.cri.run_container(pod, tenant(node, claim))
        pid, at_start = (await node.cri.status(container)).pid, node.recorded_pids(claim, pod)

        assert await node.cri.sh(container, FILL) == limit

        assert domain(pid) == f"container_t:s0:c{number},c900"
        assert set(node.recorded_pids(claim, pod)) - set(at_start)
        assert await open_error(node.cri, container, "/dev/nvidia0") == ALLOWED
        conmons = conmons_of(pod, container)
        assert len(conmons) == (node.containerd.name == "cri-o")
        assert not conmons & set(node.recorded_pids(claim, pod))


async def test_labels_come_back_after_a_relabel_and_no_container_starts_without_limits(
    node: VgpuNode, running: list[Service]
) -> None:
    pods = [await tenant_pod(node, number) for number in (3, 4, 5)]
    claims = [await share(node, 1) for _ in pods]
    specs = [filling(node, claim) for claim in claims]
    old = await node.cri.run_container(pods[0], specs[0])
    assert await first_line(node, pods[0], specs[0]) == "2048"
    created = await node.cri.create_container(pods[1], specs[1])

    os.kill(dra := kept_by(running[0].supervisor), signal.SIGSTOP)
    try:
        guest.restore_labels(MANAGER)
        assert labels_below(MANAGER) == {HOST}
        without_labels = await node.cri.exec(old, "/bin/sh", "-c", FILL)
    finally:
        os.kill(dra, signal.SIGCONT)
    await node.cri.start(created)
    await node.cri.run_container(pods[2], specs[2])

    # The front has lost its label too, so CUDA fails instead of running without limits.
    assert (without_labels.exit_code, without_labels.stdout) == (1, "libcuda.so.1: failed to map segment from shared object\n")
    assert [await first_line(node, pod, spec) for pod, spec in zip(pods, specs, strict=True)] == ["2048"] * 3
    await until(lambda: labels_below(MANAGER / "claims") == labels_below(MANAGER / "skeleton") == {SHARED}, "the labels are back")
    assert await node.cri.sh(old, FILL) == "2048\n"


async def test_partition_that_is_relabeled_after_creation_is_labeled_at_the_start(node: VgpuNode) -> None:
    claim, pod = await share(node, 2), await tenant_pod(node, 6)
    container = await node.cri.create_container(pod, spec := filling(node, claim))

    guest.restore_labels(node.partition(claim, pod))
    await node.cri.start(container)

    assert await first_line(node, pod, spec) == "2048"


async def test_tenant_opens_an_attached_gpu_through_its_gate(node: VgpuNode) -> None:
    pod = await tenant_pod(node, 7)
    container = await node.cri.run_container(pod, tenant(node, await node.prepare(HOTPLUG)))
    assert await open_error(node.cri, container, "/dev/nvidia3") == "Permission denied"

    await extend(node, pod, device="vgpu-3", memory="4Gi")

    assert await open_error(node.cri, container, "/dev/nvidia3") == ALLOWED
    assert await node.cri.sh(container, FILL) == "4096\n"


async def test_files_of_the_installer_inherit_the_label(node: VgpuNode) -> None:
    external_library.install(MANAGER)
    # The start of a container labels these files too.
    await node.cri.run_container(await tenant_pod(node, 8), tenant(node, await share(node, 2)))
    spec = deployed.library_set(Path("/"), 1)
    staged = next(Path(mount.host_path) for mount in spec.mounts if mount.container_path == "/staged")
    for name in ("libvgpu-control.so", "ld.so.preload", "registry/device-client"):
        (staged / name).parent.mkdir(exist_ok=True)
        (staged / name).write_bytes((MANAGER / name).read_bytes() + b"\n")
    pod = await services.run_our_pod(node.cri, "installer", "components/library-set/installer.yaml")

    await node.cri.run_container(pod, services.with_python(spec, *spec.command[1:]))

    await until(lambda: f"installed {EXTERNAL}" in node.cri.log_of(pod, spec), "the library is installed")
    assert label(EXTERNAL) == SHARED


@pytest.fixture
async def foreign_library(node: VgpuNode) -> AsyncIterator[None]:
    """Only its owner may relabel a file, because dra-plugin lacks CAP_FOWNER."""
    shutil.chown(LIBRARY, 1000)
    yield
    shutil.chown(LIBRARY, 0)


@pytest.mark.usefixtures("foreign_library")
async def test_no_share_starts_while_the_library_cannot_be_labeled(node: VgpuNode, running: list[Service]) -> None:
    claims, pods = [await share(node, 4) for _ in range(2)], [await tenant_pod(node, number) for number in (9, 10)]
    created = await node.cri.create_container(pods[0], early := filling(node, claims[0]))

    guest.restore_labels(LIBRARY)

    advice = "chcon -R -t container_file_t -l s0 /etc/vgpu-manager"
    assert await reason_of_taint(running[0]) == (
        f"GPU shares are unavailable: SELinux is enforcing and containers cannot use {LIBRARY} (label {HOST}), which shares "
        f"need; dra-plugin cannot relabel it (Operation not permitted): run on this node: {advice}; see "
        "docs/operate/runtimes.md#selinux"
    )
    with pytest.raises(KubeletRefusal, match="SELinux is enforcing"):
        await share(node, 4)
    with pytest.raises(GRPCError, match="SELinux is enforcing"):
        await node.cri.create_container(pods[1], filling(node, claims[1]))
    await assert_does_not_run(node, pods[0], early, created, reason="SELinux is enforcing")
    await node.prepare(whole("all", "gpu-7"))

    guest.run(*advice.split())

    await reason_of_taint(running[0], is_expected=False)
    await node.cri.run_container(pods[1], late := filling(node, claims[1], attempt=1))
    assert await first_line(node, pods[1], late) == "2048"


async def test_container_that_is_rejected_at_its_start_does_not_run(node: VgpuNode) -> None:
    claim, pod = await share(node, 4), await tenant_pod(node, 11)
    spec = filling(node, claim, add_capabilities=("SYS_ADMIN",), drop_capabilities=(), run_as_user=0)

    await assert_does_not_run(node, pod, spec, await node.cri.create_container(pod, spec), reason="SYS_ADMIN")


async def assert_does_not_run(node: VgpuNode, pod: Pod, spec: ContainerSpec, container: str, *, reason: str) -> None:
    """containerd fails the start. CRI-O reports success, and the container exits at its start hook."""
    if node.containerd.name == "cri-o":
        await node.cri.start(container)
    else:
        with pytest.raises(GRPCError, match=reason):
            await node.cri.start(container)
    assert await exit_code(node, container) != 0
    assert "stdout" not in node.cri.log_of(pod, spec)
    assert reason in node.stack.dra.log.read_text()


async def test_dra_plugin_with_categories_publishes_no_shares(node: VgpuNode, running: list[Service]) -> None:
    """CRI-O ignores the options of a pod with hostPID."""
    await node.cri.stop(running[0].container_id, grace_s=20)
    pod = await services.run_our_pod(node.cri, "vgpu-manager", selinux_level="s0:c20,c21")

    dra = await services.start(node.cri, pod, running[0].spec)
    await dra.ready()

    if node.containerd.name == "cri-o":
        assert (domain(dra.supervisor), await reason_of_taint(dra, is_expected=False)) == ("spc_t:s0", "None")
    else:
        assert "its label system_u:system_r:spc_t:s0:c20,c21 has categories; set seLinuxOptions" in await reason_of_taint(dra)
