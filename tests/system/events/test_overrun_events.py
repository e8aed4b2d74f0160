"""An overrun, from the mock NVML through a real dra-plugin to the API server. The cgroups are plain directories."""

from vgpu_simulator import polling
from vgpu_testkit.dra.bench import Container, half_a_gpu
from vgpu_testkit.zygote.timers import OVERRUN_POLL

GREEDY = Container(pid=4_000_000)
VICTIM = Container(pod_uid="11111111-2222-4333-8444-555555555555", pid=4_000_100)
CLAIMS = {GREEDY: half_a_gpu(), VICTIM: half_a_gpu("other", uid="aaaaaaaa-8f0a-4f57-9d0e-6a6d1b2c7e10")}


async def run_both(bench, server):
    """Neither container registers, as if its image had never loaded the enforcement library."""
    bench.dra.timers[OVERRUN_POLL] = 0.02
    await bench.start()
    for container, claim in CLAIMS.items():
        server.claims.put(claim.document())
        await bench.prepare(claim)
        await bench.ensure(claim, container)
        bench.run(container)
        await bench.record_start(container)
        (bench.host.cgroup_root / container.cgroup[1:] / "cgroup.kill").touch()


def use(bench, mib):
    bench.node.update_nvml(lambda state: state["gpus"][5].update(used_mib=mib, processes=[{"pid": GREEDY.pid, "used_mib": mib}]))


def reasons(server):
    return [(event["involvedObject"]["uid"], event["reason"]) for event in server.events.of("Pod")]


def killed(bench):
    return [file.parent.name for file in bench.host.cgroup_root.rglob("cgroup.kill") if file.read_text()]


async def until_excess_is(bench, mib):
    async def is_shown():
        lines = (await bench.dra.answer("/metrics"))[1].splitlines()
        return [float(line.split()[-1]) for line in lines if line.startswith("vgpu_dra_memory_overrun_bytes{")] == [mib << 20]

    await polling.until(is_shown)


async def test_overrun_is_named_ends_and_is_named_again_after_a_restart(bench, server):
    named = [(GREEDY.pod_uid, "VgpuMemoryOverrun"), (VICTIM.pod_uid, "VgpuNeighborOverrun")]
    await run_both(bench, server)

    use(bench, 78000)
    await server.until(lambda: reasons(server) == named)
    await until_excess_is(bench, 69808)
    use(bench, 8000)
    await until_excess_is(bench, 0)

    bench.dra.kill()
    use(bench, 78000)
    await bench.start()
    await server.until(lambda: reasons(server) == named * 2)
    await until_excess_is(bench, 69808)

    assert killed(bench) == []


async def test_overrun_that_ends_during_a_restart_is_reported_as_ended(bench, server):
    await run_both(bench, server)
    use(bench, 78000)
    await server.until(lambda: len(reasons(server)) == 2)

    bench.dra.kill()
    use(bench, 8000)
    await bench.start()

    await server.until(lambda: len(reasons(server)) == 4)
    assert sorted(reasons(server)[2:]) == [(GREEDY.pod_uid, "VgpuOverrunEnded"), (VICTIM.pod_uid, "VgpuOverrunEnded")]


async def test_offender_is_stopped_where_that_is_enabled(bench, server):
    bench.dra.environment["VGPU_STOP_OVERRUNS"] = "true"
    await run_both(bench, server)

    use(bench, 78000)

    await server.until(lambda: (GREEDY.pod_uid, "VgpuOverrunStopped") in reasons(server))
    assert killed(bench) == [GREEDY.runtime_id]
