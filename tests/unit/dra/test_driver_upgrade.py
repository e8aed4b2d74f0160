"""dra-plugin evicts our tenants only for a driver upgrade. tests/cluster/test_gpu_operator.py runs it under kubelet."""

import json
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from aiohttp import test_utils, web

from vgpu_dra.driver_upgrade import policy
from vgpu_dra.driver_upgrade.hook import TenantEvictor
from vgpu_kube.connection import KubeApi, connect
from vgpu_kube.errors import ApiUnavailable
from vgpu_state.errors import NotReady
from vgpu_state.ids import NodeName
from vgpu_testkit.api.objects import too_many_requests
from vgpu_testkit.kubectl.extended import extension_claim
from vgpu_testkit.virtual_time import VirtualTime

pytestmark = pytest.mark.usefixtures("virtual_time")

Object = dict[str, Any]
LABEL = "nvidia.com/gpu.deploy.client"


def _node(label: str = "paused-for-driver-upgrade", *, is_cordoned: bool = True) -> Object:
    return {"metadata": {"name": "a", "labels": {LABEL: label}}, "spec": {"unschedulable": is_cordoned}}


def _pod(name: str = "p", *, owner: str = "ReplicaSet", phase: str = "Running", **spec: Any) -> Object:
    owners = [{"kind": owner, "controller": True}] if owner else []
    metadata = {"namespace": "n", "name": name, "uid": f"uid-{name}", "ownerReferences": owners}
    return {"metadata": metadata, "spec": spec, "status": {"phase": phase}}


def _driver(*, phase: str = "Pending", is_privileged: bool = True, **env: str) -> Object:
    variables = [{"name": name, "value": value} for name, value in ({"DRIVER_CONFIG_DIGEST": "new"} | env).items()]
    manager = {"name": "k8s-driver-manager", "env": variables, "securityContext": {"privileged": is_privileged}}
    return _pod("driver", owner="DaemonSet", phase=phase, initContainers=[manager])


def _plan(driver: Object, *tenants: Object, is_cordoned: bool = True) -> policy.EvictionPlan:
    return policy.plan_evictions(
        _node(is_cordoned=is_cordoned), pods=[driver], tenants=tenants, loaded_digest="old", companions=()
    )


@pytest.mark.parametrize(
    ("driver", "count"),
    [
        (_driver(), 1),
        (_driver(DRIVER_CONFIG_DIGEST=""), 1),
        (_driver(DRIVER_CONFIG_DIGEST="old", FORCE_REINSTALL="true"), 1),
        (_driver(DRIVER_CONFIG_DIGEST="old"), 0),
        (_driver(phase="Running"), 0),
        (_driver(is_privileged=False), 0),
    ],
)
def test_tenants_are_evicted_only_if_the_driver_will_be_unloaded(driver: Object, count: int) -> None:
    plan = _plan(driver, _pod())

    assert (len(plan.evictions), len(plan.awaited)) == (count, count)


def test_driver_without_a_digest_is_always_unloaded() -> None:
    plan = policy.plan_evictions(
        _node(), pods=[_driver(DRIVER_CONFIG_DIGEST="")], tenants=[_pod()], loaded_digest="", companions=()
    )

    assert plan.evictions == (_pod(),)


@pytest.mark.parametrize(
    ("owner", "container", "count"),
    [("DaemonSet", "k8s-driver-manager", 1), ("Job", "k8s-driver-manager", 0), ("DaemonSet", "install-cni", 0)],
)
def test_driver_manager_is_found_among_the_pods_by_its_owner_and_name(owner: str, container: str, count: int) -> None:
    pending = _pod(owner=owner, phase="Pending", initContainers=[{"name": container, "securityContext": {"privileged": True}}])

    plan = policy.plan_evictions(_node(), pods=[_pod(), pending], tenants=[_pod()], loaded_digest="old", companions=())

    assert len(plan.evictions) == count


def test_claim_with_devices_of_several_drivers_is_ours() -> None:
    results = [{"driver": "nic.example.com"}, {"driver": "manager.nvidia.com"}]

    assert policy.is_ours({"status": {"allocation": {"devices": {"results": results}}}})
    assert not policy.is_ours({"status": {}})


def test_tenant_that_selects_the_client_label_is_evicted_unless_a_daemon_set_removes_it() -> None:
    tenant = _pod(nodeSelector={LABEL: "true"})

    assert _plan(_driver(), tenant).evictions == (tenant,)


def test_node_needs_no_cordon_if_its_tenants_leave_by_themselves() -> None:
    client = _pod(owner="DaemonSet", nodeSelector={LABEL: "true"})

    assert _plan(_driver(), client, is_cordoned=False) == policy.EvictionPlan(awaited=(client,))


@pytest.mark.parametrize("digest", ["old", "new"])
def test_tenants_that_leave_by_themselves_are_awaited(digest: str) -> None:
    client, terminating = _pod(owner="DaemonSet", nodeSelector={LABEL: "true"}), _pod(owner="")
    terminating["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z"

    assert _plan(_driver(DRIVER_CONFIG_DIGEST=digest), client, terminating) == policy.EvictionPlan(awaited=(client, terminating))


@pytest.mark.parametrize(
    ("tenant", "setting"),
    [
        (_pod(owner=""), "DRAIN_USE_FORCE"),
        (_pod(volumes=[{"emptyDir": {}}]), "DRAIN_DELETE_EMPTYDIR_DATA"),
        (_pod(), "ENABLE_GPU_POD_EVICTION"),
    ],
)
def test_a_protected_tenant_stops_all_evictions_until_the_setting_allows_them(tenant: Object, setting: str) -> None:
    blocked, allowed = (_plan(_driver(**{setting: value}), tenant, _pod("q")) for value in ("false", "true"))

    assert (len(blocked.evictions), len(allowed.evictions)) == (0, 2)
    assert f"set {setting}=true" in blocked.obstacles[0]


def test_ordinary_tenant_is_not_evicted_from_an_uncordoned_node() -> None:
    plan = _plan(_driver(), _pod(), is_cordoned=False)

    assert (plan.evictions, plan.obstacles) == ((), ("evicted pods could return to this node: run `kubectl cordon a`",))


def test_pods_that_would_come_back_are_not_evicted() -> None:
    plan = _plan(_driver(), _pod(owner="DaemonSet"), is_cordoned=False)

    assert plan.evictions == ()
    assert plan.obstacles == (
        "pod n/p belongs to a DaemonSet: add nvidia.com/gpu.deploy.client=true to its nodeSelector",
        "evicted pods could return to this node: run `kubectl cordon a`",
    )


@pytest.mark.parametrize(("phase", "names"), [("Pending", ["named", "generated", "extended"]), ("Succeeded", [])])
def test_every_kind_of_claim_counts_until_the_pod_has_finished(phase: str, names: list[str]) -> None:
    entries = [{"name": "a", "resourceClaimName": "named"}, {"name": "b", "resourceClaimTemplateName": "t"}]
    pod = _pod(phase=phase, resourceClaims=entries)
    pod["status"]["resourceClaimStatuses"] = [{"name": "b", "resourceClaimName": "generated"}]
    pod["status"]["extendedResourceClaimStatus"] = {"resourceClaimName": "extended"}

    assert policy.claim_names(pod) == names


@dataclass
class Server:
    """An API server on which a claim is named after its driver. `outages` lists of pods fail first.

    `tenants` has the claims of each pod, separated by commas.
    `throttled` has the last path segment of each request that gets a 429 first. The pod "protected" has a disruption budget.
    """

    node: Object = field(default_factory=_node)
    outages: int = 0
    throttled: list[str] = field(default_factory=list)
    events: list[str] = field(default_factory=list)
    evicted: list[str] = field(default_factory=list)
    prepared: list[str] = field(default_factory=list)
    tenants: dict[str, str] = field(default_factory=lambda: {"ours": "manager.nvidia.com", "other": "nic.example.com"})

    async def respond(self, request: web.Request) -> web.Response:
        if request.url.name in self.throttled:
            self.throttled.remove(request.url.name)
            return too_many_requests(4)
        if request.path.endswith("/protected/eviction"):
            status = {"message": "Cannot evict pod", "details": {"causes": [{"reason": "DisruptionBudget"}]}}
            return web.json_response(status, status=429, headers={"Retry-After": "10"})
        return await self._serve(request)

    async def _serve(self, request: web.Request) -> web.Response:
        match request.path.split("/"):
            case [*_, "nodes", "a"]:
                return web.json_response(self.node)
            case [*_, "pods"]:
                self.outages -= 1
                pods = [
                    _pod(name, resourceClaims=[{"name": claim, "resourceClaimName": claim} for claim in claims.split(",")])
                    for name, claims in self.tenants.items()
                ]
                return web.json_response({"metadata": {}, "items": [_driver(), *pods]}, status=503 if self.outages >= 0 else 200)
            case [*_, "resourceclaims", "extension"]:
                return web.json_response(extension_claim("extension"))
            case [*_, "resourceclaims", name]:
                return web.json_response({"status": {"allocation": {"devices": {"results": [{"driver": name}]}}}})
            case [*_, name, "eviction"]:
                del self.tenants[name]
                self.evicted.append(name)
            case [*_, "events"]:
                self.events.append((await request.json())["reason"])
        return web.json_response({}, status=201)

    async def run_hook(self, folder: Path, *, timeout_s: float = 60) -> None:
        async with test_utils.RawTestServer(self.respond) as server:
            config = {
                "current-context": "c",
                "contexts": [{"name": "c", "context": {"cluster": "c"}}],
                "clusters": [{"name": "c", "cluster": {"server": f"http://127.0.0.1:{server.port}"}}],
                "users": [],
            }
            (folder / "config").write_text(json.dumps(config))
            api = KubeApi(partial(connect, folder / "config", user_agent="test"))
            try:
                departure = TenantEvictor(api, NodeName("a"), state_file=folder / "state", prepared=lambda: self.prepared)
                await departure.wait(timeout_s=timeout_s, poll_s=0.01)
            finally:
                await api.close()


async def test_only_our_tenants_are_evicted_also_after_an_outage(tmp_path: Path) -> None:
    server = Server(outages=2)

    await server.run_hook(tmp_path)

    assert (list(server.tenants), server.events) == (["other"], ["VgpuEvictedForDriverUpgrade"])


@pytest.mark.parametrize(("label", "loaded"), [("true", "old\n"), ("false", "old\n"), ("paused-for-driver-upgrade", "new\n")])
async def test_our_own_update_and_a_restart_of_the_driver_pod_evict_nothing(tmp_path: Path, label: str, loaded: str) -> None:
    server = Server(node=_node(label), prepared=["n/ours"])
    (tmp_path / "state").write_text(loaded)

    await server.run_hook(tmp_path)

    assert (list(server.tenants), server.events) == (["ours", "other"], [])


async def test_the_hook_gives_up_with_an_event(tmp_path: Path) -> None:
    server = Server(node=_node(is_cordoned=False))

    with pytest.raises(NotReady):
        await server.run_hook(tmp_path, timeout_s=0)

    assert (list(server.tenants), server.events) == (["ours", "other"], ["VgpuDriverUpgradeBlocked"])


async def test_claim_of_a_pod_that_was_deleted_without_a_grace_period_is_awaited(tmp_path: Path) -> None:
    server = Server(tenants={}, prepared=["n/left"])

    with pytest.raises(NotReady, match=r"^kubelet has not unprepared these claims: n/left$"):
        await server.run_hook(tmp_path, timeout_s=0.05)


async def test_a_companion_is_evicted_only_after_the_tenants(tmp_path: Path) -> None:
    server = Server(tenants={"companion": "extension", "target": "manager.nvidia.com"})

    await server.run_hook(tmp_path)

    assert server.evicted == ["target", "companion"]


@pytest.mark.parametrize("other_claim", ["nic.example.com", "extension"])
async def test_pod_with_our_claim_and_another_is_a_tenant(tmp_path: Path, other_claim: str) -> None:
    server = Server(tenants={"mixed": f"{other_claim},manager.nvidia.com", "ours": "manager.nvidia.com"})

    await server.run_hook(tmp_path)

    assert server.evicted == ["mixed", "ours"]


@pytest.mark.parametrize(
    ("node", "tenant"), [(_node(is_cordoned=False), "ours"), (_node(), "protected")], ids=["no cordon", "disruption budget"]
)
async def test_obstacle_is_reported_once_before_the_hook_gives_up(tmp_path: Path, node: Object, tenant: str) -> None:
    server = Server(node=node, tenants={tenant: "manager.nvidia.com"})

    with pytest.raises(NotReady):
        await server.run_hook(tmp_path, timeout_s=0.05)

    assert server.events == ["VgpuDriverUpgradeBlocked"] * 2


@pytest.mark.parametrize(("digest", "awaited"), [("old", 0), ("new", 1)])
def test_a_pending_shrink_is_awaited_only_if_the_driver_will_be_unloaded(digest: str, awaited: int) -> None:
    companion, pods = _pod(owner="Pod"), [_driver(DRIVER_CONFIG_DIGEST=digest)]
    companion["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z"

    plan = policy.plan_evictions(_node(), pods=pods, tenants=[], companions=[companion], loaded_digest="old")

    assert (len(plan.awaited), plan.evictions) == (awaited, ())


async def test_disruption_budget_delays_no_other_eviction(tmp_path: Path) -> None:
    server = Server(tenants={"protected": "manager.nvidia.com", "ours": "manager.nvidia.com"})

    with pytest.raises(NotReady, match=r"n/protected$"):
        await server.run_hook(tmp_path, timeout_s=0.05)

    assert server.evicted == ["ours"]


async def test_throttled_hook_evicts_without_reporting_an_obstacle(tmp_path: Path) -> None:
    server = Server(throttled=["a", "pods", "eviction"])

    await server.run_hook(tmp_path)

    assert (server.evicted, server.events) == (["ours"], ["VgpuEvictedForDriverUpgrade"])


async def test_throttling_delays_the_termination_by_at_most_ten_seconds(tmp_path: Path, virtual_time: VirtualTime) -> None:
    server = Server(throttled=["a"] * 11)

    with pytest.raises(ApiUnavailable, match="429"):
        await server.run_hook(tmp_path)

    assert round(virtual_time.now_s) == 8
