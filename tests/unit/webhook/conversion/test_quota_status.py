"""ResourceQuotas on legacy resource names show the usage of converted pods."""

from structlog.testing import capture_logs

from vgpu_testkit.messages import Mentions
from vgpu_testkit.webhook.bench import Bench
from vgpu_testkit.webhook.legacy import box, pod
from vgpu_testkit.webhook.quotas import MEMORY, Replica, set_quota


async def shown(bench: Bench) -> object:
    await bench.time.advance(11)
    return bench.server.get("resourcequotas", "gpus", "lab")["status"]["used"]


async def test_status_follows_the_pods_and_is_restored_after_a_recalculation(bench: Bench, replica: Replica) -> None:
    await bench.put("pods", await replica.converted("a"))
    assert await shown(bench) == {MEMORY: "3000"}
    set_quota(bench, {MEMORY: "4k", "pods": "9"}, {MEMORY: "0", "pods": "1"})
    assert await shown(bench) == {MEMORY: "3000", "pods": "1"}

    bench.server.delete("pods", "a", "lab")

    assert await shown(bench) == {MEMORY: "0", "pods": "1"}
    assert bench.server.requests.count("update resourcequotas") == 3


async def test_status_uses_the_gpu_size_of_the_node_and_keeps_gpus_that_kubernetes_counted(
    bench: Bench, replica: Replica
) -> None:
    set_quota(bench, {"limits.nvidia.com/gpumem": "99999", "requests.nvidia.com/gpu": "9"}, {"requests.nvidia.com/gpu": "4"})
    document = await replica.converted("a", pod(box(gpumem_percentage=50)))
    document["spec"]["nodeName"] = "small"
    bench.server.failures["update resourcequotas"] = 503
    await bench.put("pods", document)
    assert await shown(bench) == {"requests.nvidia.com/gpu": "4"}

    bench.server.failures.clear()

    assert await shown(bench) == {"limits.nvidia.com/gpumem": "11277", "requests.nvidia.com/gpu": "4"}


async def test_astronomical_amounts_do_not_stop_the_status_updates(bench: Bench, replica: Replica) -> None:
    set_quota(bench, {MEMORY: "4k", "limits.nvidia.com/gpumem": "1e1002"}, {MEMORY: "1e1002"})
    await bench.put("pods", await replica.converted("a"))

    assert await shown(bench) == {MEMORY: "3000", "limits.nvidia.com/gpumem": "3000"}
    assert await replica.admit("b") == (Mentions(f"used: {MEMORY}=3000,"),)


async def test_replica_does_not_overwrite_the_estimate_of_one_that_knows_other_gpus(bench: Bench, replica: Replica) -> None:
    key = "limits.nvidia.com/gpumem"
    set_quota(bench, {key: "99999"})
    await bench.put("pods", await replica.converted("a", pod(box(gpucores=30))))
    assert await shown(bench) == {key: "81079"}

    set_quota(bench, {key: "99999"}, {key: "22554"})  # from a replica that started after the large node was removed

    assert await shown(bench) == {key: "22554"}


async def test_replicas_that_calculate_different_usage_settle_on_the_higher(bench: Bench, replica: Replica) -> None:
    key, whole = "requests.nvidia.com/gpucores", pod(box(gpumem_percentage=100))  # 100 cores, but 0 without a default count
    set_quota(bench, {key: "500"})
    await bench.start({"status": Replica(bench, "defaultGPUNum=0").status.serve()})

    with capture_logs() as logs:
        await bench.put("pods", await replica.converted("a", whole))
        await bench.time.advance(10)
        bench.server.requests.clear()
        await bench.time.advance(100)
        assert bench.server.requests.count("update resourcequotas") == 0
        await bench.time.advance(200)
        assert bench.server.requests.count("update resourcequotas") == 2  # the resync lowers it once

    assert await shown(bench) == {key: "100"}
    assert [(entry["log_level"], entry["namespace"]) for entry in logs] == [("warning", "lab")]
    bench.server.delete("pods", "a", "lab")
    assert await shown(bench) == {key: "0"}


async def test_status_is_not_written_while_the_component_is_removed(bench: Bench, replica: Replica) -> None:
    assert await shown(bench) == {MEMORY: "0"}
    replica.is_installed = False
    await bench.put("pods", await replica.converted("a"))
    assert await shown(bench) == {MEMORY: "0"}

    replica.is_installed = True

    assert await shown(bench) == {MEMORY: "3000"}


async def test_usage_that_is_too_high_is_corrected_within_five_minutes(bench: Bench, replica: Replica) -> None:
    await bench.put("pods", await replica.converted("a"))
    await bench.time.advance(2)
    set_quota(bench, {MEMORY: "4k"}, {MEMORY: "9000"})

    await bench.time.advance(300)

    assert await shown(bench) == {MEMORY: "3000"}


async def test_usage_that_is_always_reset_is_restored_every_10_s_but_follows_pods_at_once(bench: Bench, replica: Replica) -> None:
    await bench.put("pods", await replica.converted("a"))
    await bench.time.advance(2.5)
    bench.server.requests.clear()

    with capture_logs() as logs:
        for _ in range(200):
            set_quota(bench, {MEMORY: "4k"}, {MEMORY: "0"})
            await bench.time.advance(1)

    assert [bench.server.requests.count(request) for request in ("update resourcequotas", "list pods")] == [39, 39]
    assert [(entry["log_level"], entry["resource"]) for entry in logs] == [("warning", "namespaces/lab/resourcequotas")]
    await bench.put("pods", await replica.converted("b"))
    await bench.time.advance(1)
    assert bench.server.get("resourcequotas", "gpus", "lab")["status"]["used"] == {MEMORY: "6000"}
