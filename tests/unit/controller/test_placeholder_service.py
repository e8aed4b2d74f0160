"""The placeholders' job on an in-memory API server, in virtual time."""

import asyncio
import json
from contextlib import suppress
from datetime import timedelta

import pytest
from structlog.testing import capture_logs

from vgpu_controller.placeholders import service
from vgpu_kube.scheduling import holds
from vgpu_state.units import GIB
from vgpu_testkit.api.store import StatusError
from vgpu_testkit.autoscaling.topology import mounting, near, volume, volume_claim
from vgpu_testkit.autoscaling.world import GPU_TAINT, OURS, POOL, STARTUP, TYPE, ZONE
from vgpu_testkit.dra.values import h100
from vgpu_testkit.kubectl.documents import CLASSES
from vgpu_testkit.kubectl.scheduling import claim_for, l4, pod_for, published, share
from vgpu_testkit.webhook import api_server

_MORE_RESOURCES = {
    "/api/v1": ("configmaps", "events"),
    "/apis/apps/v1": ("daemonsets",),
    "/apis/karpenter.sh/v1": ("nodepools",),
    "/apis/resource.k8s.io/v1": ("devicetaintrules",),
    "/apis/storage.k8s.io/v1": ("storageclasses",),
}
_STORE = {"metadata": {"namespace": "ours", "name": "vgpu-placeholders"}}


class _Server(api_server.ApiServer):
    """Adds the discovery of Karpenter, and merge patches. Each write takes `write_s`."""

    def __init__(self, time):
        super().__init__()
        self.write_s, self._time = 0, time
        self.has_karpenter = True

    async def call_api(self, path, method, **arguments):
        if method != "GET":
            await self._time.advance(self.write_s)
        return await super().call_api(path, method, **arguments)

    def _respond(self, path, method, query_params, body):
        if path == "/apis/karpenter.sh/v1":
            if not self.has_karpenter:
                raise StatusError(404, "NotFound", "the server could not find the requested resource")
            return api_server._Response(200, {"kind": "APIResourceList"})
        return super()._respond(path, method, query_params, body)

    def _access(self, verb, target, body):
        if verb != "patch":
            return super()._access(verb, target, body)
        stored = self._store.get(target)
        return self.put(target.resource, stored | {part: stored.get(part, {}) | fields for part, fields in body.items()})


class _Site:
    """A cluster with Karpenter, whose dra-plugin has the GPU Operator's label in its nodeSelector."""

    def __init__(self, time):
        self.server, self.advance, self._job = _Server(time), time.advance, None
        for device_class in CLASSES:
            self.server.put("deviceclasses", device_class)
        template = {"spec": {"nodeSelector": OURS | {"nvidia.com/gpu.deploy.client": "true"}}}
        self.server.put("daemonsets", {"metadata": {"namespace": "ours", "name": "vgpu-manager"}, "spec": {"template": template}})
        self.server.put("configmaps", _STORE)
        spec = {"nodeName": "system", "containers": [{"image": "controller:1"}]}
        self.server.put("pods", {"metadata": {"namespace": "ours", "name": "controller"}, "spec": spec})
        self.add_pool()

    def add_pool(self, *taints):
        requirements = [{"key": TYPE, "operator": "In", "values": ["g6.4xlarge", "p5.4xlarge"]}]
        template = {"metadata": {"labels": OURS}, "spec": {"requirements": requirements, "taints": list(taints)}}
        self.server.put("nodepools", {"metadata": {"name": "gpus"}, "spec": {"template": template}})

    async def start(self):
        """Starts the job, after stopping an earlier one, and returns when it has planned for the waiting pods."""
        await self.stop()
        self._job = asyncio.create_task(
            service.serve(self.server.client(), namespace="ours", own_pod="controller", gpu_bytes=80 * GIB)
        )
        await self.advance(8)

    async def stop(self):
        if self._job:
            self._job.cancel()
            with suppress(asyncio.CancelledError):
                await self._job

    def wait(self, name, gib, **spec):
        pod = pod_for(name, self.server.put("resourceclaims", claim_for(share(gib, 10), name=name)), **spec)
        pod["metadata"] |= {"uid": name, "creationTimestamp": (self.server.now() - timedelta(seconds=2)).isoformat()}
        pod["status"] = {"phase": "Pending", "conditions": [{"type": "PodScheduled", "reason": "Unschedulable"}]}
        self.server.put("pods", pod)

    def add_node(self, instance_type, gpu, *taints):
        labels = OURS | {POOL: "gpus", TYPE: instance_type}
        metadata = {"name": "new", "labels": labels, "creationTimestamp": self.server.now().isoformat()}
        self.server.put(
            "nodes", {"metadata": metadata, "spec": {"taints": list(taints)}, "status": {"allocatable": {"cpu": "16"}}}
        )
        for number, document in enumerate(published("new", gpu)):
            self.server.put("resourceslices", {**document, "metadata": {"name": f"new-{number}"}})

    def placeholders(self):
        return [self.server.get("pods", name, "ours") for name in self.server.names("pods") if name.startswith("vgpu-")]

    def zones(self):
        """Returns the zones that each placeholder requires."""
        affinities = (json.dumps(placeholder["spec"]["affinity"]) for placeholder in self.placeholders())
        return [[zone for zone in "abc" if f'"{zone}"' in affinity] for affinity in affinities]

    def add_volume(self, name, zone):
        self.server.put("persistentvolumes", volume(name, zone))
        claim = volume_claim(name, volumeName=name)
        self.server.put("persistentvolumeclaims", claim | {"metadata": {"namespace": "default", "name": name}})

    def events(self):
        return [(event["involvedObject"]["name"], event["reason"]) for event in self.server.versions("events")]


@pytest.fixture
async def site(virtual_time, monkeypatch):
    for prefix, resources in _MORE_RESOURCES.items():
        monkeypatch.setitem(api_server._RESOURCES, prefix, (*api_server._RESOURCES.get(prefix, ()), *resources))
    running = _Site(virtual_time)
    yield running
    await running.stop()


async def test_placeholder_is_unschedulable_and_selects_only_labels_that_a_new_node_has_and_goes_with_its_pod(site):
    site.wait("waiting", 8)

    await site.start()

    (placeholder,) = site.placeholders()
    assert placeholder["spec"]["nodeSelector"] == {"manager.nvidia.com/vgpu": "true"}
    assert placeholder["spec"]["tolerations"] == [STARTUP | {"operator": "Exists"}]
    assert placeholder["spec"]["automountServiceAccountToken"] is False
    assert placeholder["metadata"]["ownerReferences"][0]["name"] == "controller"
    assert placeholder["status"]["conditions"][0]["reason"] == "Unschedulable"
    site.server.delete("pods", "waiting", "default")
    await site.advance(1)
    assert site.placeholders() == []


async def test_slow_api_server_does_not_keep_placeholders_for_long_after_their_pods_have_gone(site):
    site.server.write_s = 2
    for number in range(40):
        site.wait(f"pod-{number}", 60)
    site.server.delete("nodepools", "gpus")
    await site.start()
    await site.advance(7)
    assert len(site.placeholders()) == 20

    for number in range(40):
        site.server.delete("pods", f"pod-{number}", "default")
    await site.advance(15)

    assert site.placeholders() == []


async def test_no_placeholder_exists_while_a_watch_fails(site):
    site.wait("waiting", 8)
    await site.start()
    assert len(site.placeholders()) == 1

    site.server.failures["watch nodes"] = site.server.failures["list nodes"] = 500
    await site.advance(320)
    assert site.placeholders() == []

    site.server.failures.clear()
    await site.advance(30)
    assert len(site.placeholders()) == 1


async def test_pod_gets_no_placeholder_while_a_gpu_is_held_for_it(site):
    site.wait("waiting", 8)
    taint = {"key": holds.KEY, "value": "waiting", "effect": "NoSchedule"}
    site.server.put("devicetaintrules", {"metadata": {"name": f"{holds.RULE_PREFIX}1"}, "spec": {"taint": taint}})

    await site.start()
    assert site.server.versions("pods")[-1]["metadata"]["name"] == "waiting"

    site.server.delete("devicetaintrules", f"{holds.RULE_PREFIX}1")
    await site.advance(7)
    assert len(site.placeholders()) == 1


@pytest.mark.parametrize("status", [403, 500])
async def test_pod_with_a_volume_gets_no_node_until_the_volumes_can_be_read(site, status):
    site.server.failures["list persistentvolumes"] = status
    site.add_volume("data", "c")
    site.wait("notebook", 8, **mounting("data"))

    await site.start()
    assert site.zones() == []

    site.server.failures.clear()
    await site.advance(25)
    assert site.zones() == [["c"]]


async def test_bound_pods_are_watched_only_while_a_pod_with_a_rule_for_zones_waits(site):
    created = (site.server.now() - timedelta(days=1)).isoformat()
    site.server.put("nodes", {"metadata": {"name": "old", "labels": {ZONE: "b"}, "creationTimestamp": created}})
    await site.start()
    tasks = len(asyncio.all_tasks())
    site.wait("follower", 8, **near({"app": "cache"}))
    await site.advance(60)
    assert site.zones() == []

    metadata = {"namespace": "default", "name": "cache", "labels": {"app": "cache"}}
    site.server.put("pods", {"metadata": metadata, "spec": {"nodeName": "old"}, "status": {"phase": "Running"}})
    await site.advance(2)
    assert site.zones() == [["b"]]

    site.server.delete("pods", "follower", "default")
    await site.advance(2)
    assert (site.zones(), len(asyncio.all_tasks())) == ([], tasks)


async def test_job_runs_in_a_cluster_without_device_taint_rules(site, monkeypatch):
    monkeypatch.setitem(api_server._RESOURCES, "/apis/resource.k8s.io/v1", ("deviceclasses", "resourceclaims", "resourceslices"))
    site.wait("waiting", 8)

    await site.start()

    assert len(site.placeholders()) == 1


async def test_next_replica_excludes_the_type_that_was_launched_in_vain(site):
    site.add_node("g6.4xlarge", l4(0))
    await site.start()
    await site.stop()
    for resource in ("nodes", "resourceslices"):
        for name in site.server.names(resource):
            site.server.delete(resource, name)
    site.wait("large", 39)

    await site.start()

    (placeholder,) = site.placeholders()
    assert '"operator": "NotIn", "values": ["g6.4xlarge"]' in json.dumps(placeholder["spec"]["affinity"])


async def test_pod_that_has_left_a_new_node_idle_gets_no_other_from_the_next_replica(site):
    site.wait("waiting", 8)
    await site.start()
    site.add_node("p5.4xlarge", h100(0))
    await site.advance(5)
    await site.stop()
    site.server.delete("nodes", "new")

    await site.start()

    assert (site.placeholders(), '"waiting": ["new"' in str(site.server.get("configmaps", "vgpu-placeholders", "ours"))) == (
        [],
        True,
    )


@pytest.mark.parametrize("request_", ["create pods", "get configmaps"])
async def test_denied_request_is_retried_every_ten_seconds_until_it_succeeds(site, request_):
    site.server.failures[request_] = 403
    site.wait("waiting", 8)
    await site.start()
    site.server.requests.clear()

    await site.advance(40)
    assert 1 <= site.server.requests.count(request_) <= 4

    site.server.failures.clear()
    await site.advance(25)
    assert len(site.placeholders()) == 1


async def test_placeholder_does_not_tolerate_the_startup_taint_without_karpenter(site):
    site.server.has_karpenter = False
    site.wait("waiting", 8)

    await site.start()

    assert [placeholder["spec"]["tolerations"] for placeholder in site.placeholders()] == [[]]


async def test_node_pools_are_read_only_while_a_pod_waits(site):
    await site.start()
    await site.advance(60)
    assert site.server.requests.count("list nodepools") == 0

    site.wait("waiting", 8)
    await site.advance(5)

    assert site.server.requests.count("list nodepools") == 1


async def test_filler_does_not_tolerate_the_startup_taint(site):
    site.add_pool(STARTUP)
    site.add_node("p5.4xlarge", h100(0), STARTUP | {"effect": "PreferNoSchedule"})
    site.wait("first", 60)
    site.wait("second", 60)

    await site.start()

    assert sorted(len(placeholder["spec"]["tolerations"]) for placeholder in site.placeholders()) == [0, 1]


async def test_denial_is_reported_once_and_ends_when_the_node_pool_changes(site):
    site.add_pool(GPU_TAINT)
    site.wait("intolerant", 8)
    await site.start()
    await site.advance(120)
    assert (site.events(), site.placeholders()) == ([("intolerant", "VgpuNoNodeRequested")], [])

    site.add_pool()
    await site.advance(21)

    assert len(site.placeholders()) == 1


@pytest.mark.parametrize(("key", "logged"), [("attempts", "earlier attempts"), ("types", "earlier instance types")])
async def test_malformed_stored_state_is_reported_and_ignored(site, key, logged):
    site.server.put("configmaps", _STORE | {"data": {key: "{"}})
    site.wait("waiting", 8)

    with capture_logs() as logs:
        await site.start()

    assert ([line["event"] for line in logs], len(site.placeholders())) == ([f"{logged} are ignored"], 1)
