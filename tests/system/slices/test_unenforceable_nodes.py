"""A node on which containers could run without their limits allocates no shares and says why. Whole GPUs are unaffected."""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager

import pytest
from grpclib.exceptions import GRPCError

from vgpu_simulator.node.daemons import read_page
from vgpu_simulator.node.manifests import Manifest, whole
from vgpu_testkit.api.server import ApiServer
from vgpu_testkit.dra.bench import Container, DraBench, half_a_gpu, kubelet_claim
from vgpu_testkit.host import runtimes
from vgpu_testkit.node import external_library
from vgpu_testkit.nri.companion import NriCompanion

Condition = Callable[[DraBench], AbstractContextManager[None]]

SHARES = [f"vgpu-{minor}" for minor in range(8)]
PREPARED = half_a_gpu()
NEW = half_a_gpu("new", device="vgpu-4", uid="4f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10")
WHOLE = Manifest(name="whole", shares=(whole("all", "gpu-2"),))


def tainted(server: ApiServer) -> list[str]:
    devices = [device for resource_slice in server.slices for device in resource_slice["spec"].get("devices", [])]
    return sorted(d["name"] for d in devices if "manager.nvidia.com/limits-not-kept" in [t["key"] for t in d.get("taints", [])])


def notes(server: ApiServer) -> list[str]:
    return [event["message"] for event in server.events.of("Node") if event["reason"] == "VgpuLimitsNotKept"]


@contextmanager
def selinux(bench: DraBench) -> Iterator[None]:
    """The preload list is behind a link, so that not even root labels it. dra-plugin would replace the built-in library's."""
    preload_list = bench.node.manager_dir / "ld.so.preload"
    target = bench.node.root / "ld.so.preload"
    target.write_bytes(preload_list.read_bytes())
    preload_list.unlink()
    preload_list.symlink_to(target)
    runtimes.add_mounts(bench.host.proc_root, "1", runtimes.LABELED_ROOTFS)
    with runtimes.enforcing_selinux(bench.host.proc_root, runtimes.UNCONFINED):
        yield


@contextmanager
def noexec(bench: DraBench) -> Iterator[None]:
    table = bench.host.proc_root / "1/mountinfo"
    before = table.read_text()
    table.write_text(before.replace(" rw - ", " rw,noexec - "))
    yield
    table.write_text(before)


@contextmanager
def old_cri_o(bench: DraBench) -> Iterator[None]:
    bench.nri = NriCompanion(bench.node.run_dir, runtime_name="cri-o", runtime_version="1.35.6")
    yield
    bench.nri = NriCompanion(bench.node.run_dir)


@pytest.mark.parametrize(
    ("condition", "cause"),
    [
        (selinux, "SELinux is enforcing and containers cannot use {m}/ld.so.preload"),
        (
            noexec,
            "{m}/skeleton/builtin/libvgpu-control.so is on the noexec mount /, so pods with hostUsers: false cannot load it",
        ),
        (old_cri_o, "the container runtime is CRI-O '1.35.6', and only CRI-O 1.36 or newer"),
    ],
)
async def test_shares_are_tainted_until_the_cause_is_gone(
    idle_bench: DraBench, server: ApiServer, condition: Condition, cause: str
) -> None:
    idle_bench.dra.environment["VGPU_GPU_POLL"] = "0.05"
    idle_bench.dra.timers["vgpu_dra.preconditions.labels:_RETRY_S"] = 0.05
    if condition is selinux:
        external_library.select(idle_bench.node.manager_dir, idle_bench.dra)
    with condition(idle_bench):
        await idle_bench.start()
        await idle_bench.nri.live()

        await server.until(lambda: tainted(server) == SHARES and notes(server) != [])
        assert cause.format(m=idle_bench.node.manager_dir) in notes(server)[0]
        assert "\nvgpu_dra_shares_unavailable 1.0\n" in (await read_page(idle_bench.dra.debug_socket, "/metrics"))[1]

    await idle_bench.nri.live()
    await server.until(lambda: tainted(server) == [])


async def test_old_cri_o_is_recognized_before_nri_plugin_reports_it(idle_bench: DraBench, server: ApiServer) -> None:
    server.nodes.runtime = "cri-o://1.35.6"

    await idle_bench.start()

    await server.until(lambda: tainted(server) == SHARES and notes(server) != [])
    assert notes(server)[0].startswith("GPU shares are unavailable: the container runtime is CRI-O '1.35.6'")


@pytest.mark.parametrize(("condition", "cause"), [(selinux, "SELinux is enforcing"), (old_cri_o, "runtime is CRI-O")])
async def test_no_share_is_prepared_or_started_while_whole_gpus_are(bench: DraBench, condition: Condition, cause: str) -> None:
    for manifest in (PREPARED, NEW, WHOLE):
        manifest.write(bench.claims)
    if condition is selinux:
        external_library.select(bench.node.manager_dir, bench.dra)
    runtimes.add_mounts(bench.host.proc_root, "1", runtimes.LABELED_ROOTFS)
    runtimes.permissive_selinux(bench.host.proc_root, runtimes.UNCONFINED)
    await bench.start()
    await bench.prepare(PREPARED)

    with condition(bench):
        answers = await bench.answers(kubelet_claim(NEW), kubelet_claim(WHOLE))
        with pytest.raises(GRPCError, match=cause):
            await bench.ensure(PREPARED, Container())

    assert cause in answers[NEW.uid].error
    assert answers[WHOLE.uid].error == ""


@pytest.mark.parametrize(
    ("library", "file"),
    [("builtin", "driver/libvgpu-control.so"), ("external", "driver/libvgpu-control.so"), ("external", "registry/device-client")],
)
async def test_node_that_requires_nri_rejects_only_containers_that_inherit_noexec(
    bench: DraBench, library: str, file: str
) -> None:
    if library == "external":
        external_library.select(bench.node.manager_dir, bench.dra)
    PREPARED.write(bench.claims)
    bench.dra.environment["VGPU_REQUIRE_NRI"] = "true"
    container = Container()
    with noexec(bench):
        await bench.start()
        await bench.prepare(PREPARED)
        await bench.ensure(PREPARED, container)
    bench.run(container)
    table = bench.host.proc_root / f"{container.pid}/mountinfo"
    table.write_text(table.read_text().replace(f"/etc/vgpu-manager/{file} ro ", f"/etc/vgpu-manager/{file} ro,noexec "))

    with pytest.raises(GRPCError, match=f"/etc/vgpu-manager/{file} is mounted noexec, so the limits would not apply"):
        await bench.record_start(container)
