"""Node hints beside DeviceTaintRules, such as those by which preemption holds GPUs, and under GKE's name for the scheduler."""

import pytest
from structlog.testing import capture_logs

from vgpu_kube.scheduling import holds
from vgpu_testkit.webhook import api_server
from vgpu_testkit.webhook.hints import DRIVER, MOST

GROUP = "/apis/resource.k8s.io/v1"


@pytest.fixture(autouse=True)
def _cluster_has_rules(monkeypatch):
    monkeypatch.setitem(api_server._RESOURCES, GROUP, (*api_server._RESOURCES[GROUP], "devicetaintrules"))


def _put_rule(site, **selector):
    spec = {"deviceSelector": {"driver": DRIVER, **selector}, "taint": {"key": holds.KEY, "effect": "NoSchedule"}}
    site.server.put("devicetaintrules", {"metadata": {"name": "vgpu-preemption-1"}, "spec": spec})


async def test_hint_moves_off_a_held_gpu_and_the_gpu_is_used_again_after_the_hold(site):
    assert await site.queue("first", MOST) == "a"

    _put_rule(site, pool="a", device="vgpu-0")
    assert await site.hint("first") == "b"

    site.server.delete("devicetaintrules", "vgpu-preemption-1")
    assert await site.queue("second", MOST) == "a"


async def test_rule_without_a_pool_withdraws_the_hints_for_all_nodes(site):
    assert [await site.queue("first", MOST), await site.queue("second", MOST)] == ["a", "b"]

    _put_rule(site)

    assert [await site.hint("first"), await site.hint("second")] == ["", ""]


async def test_hints_wait_for_the_permission_to_read_rules(site):
    site.leader.cancel()
    site.server.failures["list devicetaintrules"] = 403

    with capture_logs() as logs:
        await site.start()
        assert await site.queue("pod") == ""
        await site.bench.time.advance(30)
        site.server.failures.clear()
        await site.bench.time.advance(30)

    assert await site.hint("pod") == "a"
    assert [entry["resource"] for entry in logs if entry["event"] == "node hints wait for a resource"] == ["devicetaintrules"]


async def test_pod_with_the_scheduler_name_of_gke_gets_a_hint(site):
    assert await site.queue("pod", schedulerName="gke.io/optimize-utilization-scheduler") == "a"
