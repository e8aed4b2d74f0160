"""A share on cgroup v2 with systemd and AppArmor, under runc and crun."""

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from vgpu_simulator.node.manifests import GIB, Manifest, Share
from vgpu_simulator.pods import ContainerSpec, Pod
from vgpu_testkit.containerd.vgpu_node import Slice, VgpuNode, until
from vgpu_testkit.host.device_access import ALLOWED, DENIED, open_error
from vgpu_testkit.library.managed_memory import managed_memory
from vgpu_testkit.vm import gpus, guest, services
from vgpu_testkit.vm.services import Service

pytestmark = pytest.mark.vm

HALF = Slice(memory_bytes=8 * GIB, cores_percent=50)


async def run_share(node: VgpuNode, gpu: int, *, has_host_users: bool = True, **asked: Any) -> tuple[Manifest, Pod, str]:
    claim = await node.prepare(Share(request="gpu", device=f"vgpu-{gpu}"), name=f"share-{gpu}")
    pod = await services.run_pod(node.cri, f"tenant-{gpu}", has_host_users=has_host_users)
    return claim, pod, await node.cri.run_container(pod, node.spec(claim, **asked))


def proc(pid: int, name: str) -> str:
    return Path(f"/proc/{pid}/{name}").read_text().strip()


async def test_confined_container_in_a_systemd_scope_has_its_limits_and_registers(node: VgpuNode) -> None:
    claim, pod, container = await run_share(node, 0, run_as_user=1000, readonly_rootfs=True, no_new_privileges=True)
    pid = (await node.cri.status(container)).pid
    at_start = node.recorded_pids(claim, pod)

    (await node.load_library(container)).output_of("the library")

    assert proc(pid, "cgroup").startswith(f"0::{pod.spec.cgroup_parent}/cri-containerd-{container}.scope")
    assert proc(pid, "attr/current").startswith("cri-containerd.apparmor.d")
    assert await node.slices(container) == {0: HALF}
    assert pid in at_start
    assert set(node.recorded_pids(claim, pod)) > set(at_start)


async def test_pod_with_a_user_namespace_has_its_limits_and_leaks_no_mount(node: VgpuNode) -> None:
    *_, neighbour = await run_share(node, 1)
    before = await node.mount_points(neighbour)

    *_, container = await run_share(node, 2, has_host_users=False)

    assert proc((await node.cri.status(container)).pid, "uid_map").split() == ["0", "1048576", "65536"]
    assert [line for line in proc(1, "mountinfo").splitlines() if "vgpu-manager" in line] == []
    assert await node.mount_points(neighbour) == before
    assert (await node.slices(neighbour), await node.slices(container)) == ({1: HALF}, {2: HALF})
    assert await open_error(node.cri, container, "/dev/nvidia2") == ALLOWED
    (await node.load_library(container)).output_of("the library")


async def test_daemon_reload_keeps_the_device_rules(node: VgpuNode) -> None:
    *_, container = await run_share(node, 3)
    guest.run("mknod", f"/proc/{(await node.cri.status(container)).pid}/root/dev/nvidia7", "c", "195", "7")
    expected = {"nvidia3": ALLOWED, "nvidiactl": ALLOWED, "nvidia-uvm": ALLOWED, "nvidia7": DENIED}

    guest.run("systemctl", "daemon-reload")

    assert {name: await open_error(node.cri, container, f"/dev/{name}") for name in expected} == expected


async def test_static_program_exceeds_its_share_without_driver_memory_limits(node: VgpuNode) -> None:
    *_, container = await run_share(node, 6, mounts=(gpus.ALLOCATE,))

    assert await node.cri.sh(container, f"allocate /dev/nvidia6 {9 * GIB}") == "granted\n"


async def test_monitor_reads_a_pod_with_another_apparmor_profile_or_reports_that_it_cannot(
    node: VgpuNode, specs: dict[str, ContainerSpec]
) -> None:
    *_, container = await run_share(node, 4, apparmor_unconfined=True)
    pid = (await node.cri.status(container)).pid
    node.stack.node.update_nvml(
        lambda state: state["gpus"][4].update(processes=[{"pid": pid, "used_mib": 1024, "sm_percent": 5}])
    )

    async def usage_with(text: str, spec: ContainerSpec) -> str:
        async def is_shown() -> bool:
            return text in (await monitor.answer("/usage"))[1]

        monitor = await services.start(node.cri, await services.run_pod(node.cri, "monitor", has_host_pids=True), spec)
        await monitor.ready()
        await until(is_shown, f"the monitor shows {text}")
        _, usage = await monitor.answer("/usage")
        await node.cri.stop(monitor.container_id, grace_s=20)
        return usage

    confined = replace(specs["monitor"], apparmor_unconfined=False)
    with managed_memory(Path(f"/proc/{pid}/root"), gpu=4, used_bytes=1234567):
        assert "1234567" not in await usage_with(f"permission denied for container {container[:12]}", confined)
        assert "permission denied" not in await usage_with("1234567", specs["monitor"])


async def test_services_stop_cleanly_also_where_signals_are_denied(
    node: VgpuNode, containerd: guest.SystemdContainerd, running: list[Service]
) -> None:
    signalled = await node.cri.exec(running[0].container_id, "/bin/kill", "-CONT", str(running[0].supervisor))

    for service in running:
        await node.cri.stop(service.container_id, grace_s=20)

    assert ("Permission denied" in signalled.stderr) == (containerd.runtime == "crun")
    assert [(await node.cri.status(service.container_id)).exit_code for service in running] == [0, 0, 0]
