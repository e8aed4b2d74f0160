"""Replays the random clusters of `test_followed_advice.py` with the real scheduler, controllers, webhook and kubectl.

The nodes have no kubelet, so the usage and the logs behind the advice are the model's. VGPU_REPLAY_CASES=N replays N cases.
"""

from __future__ import annotations

import json
import os
import shlex
import uuid
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from itertools import count, islice
from pathlib import Path

import pytest

from vgpu_kubectl.features.resize.lookup import find_target
from vgpu_kubectl.features.resize.policy import manifests
from vgpu_kubectl.features.resize.policy.plan import plan_resize
from vgpu_kubectl.transport.api import Api, open_api
from vgpu_simulator.cluster.api import ApiError, Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu.rollout import kubectl
from vgpu_simulator.polling import wait_until
from vgpu_testkit.advice import view
from vgpu_testkit.advice.model import Model, Pod, Service, parse_mib
from vgpu_testkit.cluster.vgpu.webhook import webhook
from vgpu_testkit.kubectl.terminal import Terminal

_DRA = "/apis/resource.k8s.io/v1"
_MEMORY = "manager.nvidia.com/memory"
_NO_KUBELET = [{"key": f"node.kubernetes.io/{key}", "operator": "Exists"} for key in ("not-ready", "unreachable")]
_READY = {"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}}
_TIMEOUT_S = 180


def _short_of_memory(model: Model) -> list[Service]:
    return [service for service in model.services if service.need_mib > service.mib]


def _seeds() -> Iterator[int]:
    """Yields the seeds with advice whose result is promised, whichever GPUs the scheduler chooses."""
    for seed in count():
        model = Model(seed)
        if not model.is_tenant and any(
            model.largest_mib(service) > 1.1 * service.need_mib for service in _short_of_memory(model)
        ):
            yield seed


class _Replay:
    """A model's cluster, in a namespace of its own."""

    def __init__(self, cluster: Cluster, plugin: Api, stack: ExitStack) -> None:
        self._cluster, self._api, self._plugin, self._stack = cluster, cluster.api, plugin, stack
        self._namespace = plugin.namespace
        self._core, self._claims = f"/api/v1/namespaces/{self._namespace}", f"{_DRA}/namespaces/{self._namespace}/resourceclaims"
        self._names: dict[str, str] = {}

    def start(self, model: Model) -> None:
        """Puts each pod on the model's GPU. Meanwhile the nodes are cordoned, to keep the scheduler out."""
        self._create("/api/v1/namespaces", {"metadata": {"name": self._namespace, "labels": view.budget_of(model)}})
        for name in model.millicores:
            node = self._create("/api/v1/nodes", view.node_of(model, name) | {"spec": {"unschedulable": True}})
            for resource_slice in model.slices(name, node["metadata"]["uid"]):
                self._create(f"{_DRA}/resourceslices", resource_slice)
        for service in model.services:
            self._deploy(service)
        for service in model.services:
            self._place(service)
        for quota in view.quotas_of(model):
            self._create(f"{self._core}/resourcequotas", quota)
        for name in model.millicores:
            self._api.patch(f"/api/v1/nodes/{name}", {"spec": {"unschedulable": False}})
        for service in model.services:
            self.wait_rolled_out(service)

    def run(self, command: str) -> None:
        words = shlex.split(command.replace("-n default", f"-n {self._namespace}"))
        if words[1] == "vgpu":
            self._extend(self._names[words[3]], parse_mib(words[-1]))
        else:
            kubectl(self._cluster, *words[1:])

    def wait_rolled_out(self, service: Service) -> None:
        def is_done() -> bool:
            pods = self._start_bound(service)
            return [(_mib(pod), "nodeName" in pod["spec"]) for pod in pods] == [(service.mib, True)] * service.replicas

        wait_until(is_done, f"all replicas of {service.name} have a place with {service.mib}Mi", timeout_s=_TIMEOUT_S)

    def _deploy(self, service: Service) -> None:
        *volumes, deployment = view.manifests_of(service)
        for path, volume in zip(("/api/v1/persistentvolumes", f"{self._core}/persistentvolumeclaims"), volumes, strict=False):
            self._create(path, volume)
        deployment["spec"]["template"]["spec"] |= {"tolerations": _NO_KUBELET, "terminationGracePeriodSeconds": 0}
        self._create(f"/apis/apps/v1/namespaces/{self._namespace}/deployments", deployment)

    def _place(self, service: Service) -> None:
        def have_claims(found: Object) -> bool:
            return sum("resourceClaimStatuses" in pod["status"] for pod in found["items"]) == service.replicas

        found = self._api.wait_for(f"{self._core}/pods?labelSelector=app={service.name}", have_claims, timeout_s=_TIMEOUT_S)
        for pod, real in zip(service.pods, found["items"], strict=True):
            self._bind(pod, real)

    def _bind(self, pod: Pod, real: Object) -> None:
        name = self._names[pod.name] = real["metadata"]["name"]
        path = f"{self._claims}/{real['status']['resourceClaimStatuses'][0]['resourceClaimName']}"
        (request,) = self._api.get(path)["spec"]["devices"]["requests"]
        result = {
            "driver": "manager.nvidia.com",
            "pool": pod.card.node,
            "device": pod.card.gpu.vgpu_device,
            "request": request["name"],
        }
        result |= {"shareID": str(uuid.uuid4()), "consumedCapacity": request["exactly"]["capacity"]["requests"]}
        user = {"resource": "pods", "name": name, "uid": real["metadata"]["uid"]}
        self._api.create(f"{self._core}/pods/{name}/binding", {"metadata": {"name": name}, "target": {"name": pod.card.node}})
        self._api.patch(path, {"metadata": {"finalizers": ["resource.kubernetes.io/delete-protection"]}})
        self._api.patch(f"{path}/status", {"status": {"allocation": {"devices": {"results": [result]}}, "reservedFor": [user]}})

    def _extend(self, pod: str, mib: int) -> None:
        """Creates the objects of a resize, and waits for the scheduler. The command itself would wait for dra-plugin."""
        target = find_target(self._plugin, pod, None)
        addition, name = plan_resize(target, None, gpu=None, memory_bytes=mib << 20, cores_percent=None).add, f"{pod}-vgpu"
        assert addition
        companion = manifests.plan_companion(name, target)
        companion["spec"]["terminationGracePeriodSeconds"] = 0
        self._api.create(self._claims, dict(manifests.plan_claim(name, target, addition)))
        self._api.create(f"{self._core}/pods", dict(companion))
        self._api.wait_for(f"{self._core}/pods/{name}", lambda found: "nodeName" in found["spec"], timeout_s=_TIMEOUT_S)

    def _start_bound(self, service: Service) -> list[Object]:
        """Marks the service's pods with a node as Ready, as kubelet would, and returns all its pods."""
        pods: list[Object] = self._api.get(f"{self._core}/pods?labelSelector=app={service.name}")["items"]
        for pod in pods:
            conditions = {(condition["type"], condition["status"]) for condition in pod["status"].get("conditions", ())}
            if "nodeName" in pod["spec"] and ("Ready", "True") not in conditions:
                with suppress(ApiError):  # The rollout may have deleted it.
                    self._api.patch(f"{self._core}/pods/{pod['metadata']['name']}/status", _READY)
        return pods

    def _create(self, path: str, document: Object) -> Object:
        made = self._api.create(
            path, json.loads(json.dumps(document).replace('"namespace": "default"', f'"namespace": "{self._namespace}"'))
        )
        self._stack.callback(self._api.delete, f"{path}/{made['metadata']['name']}")
        return made


def _mib(pod: Object) -> int:
    return parse_mib(json.loads(pod["metadata"]["annotations"]["manager.nvidia.com/short-form"])["main"][_MEMORY])


@pytest.fixture(scope="module")
def running_cluster(control_plane: Cluster) -> Iterator[Cluster]:
    with webhook(control_plane, "--webhook-namespace=kube-public"):
        yield control_plane


@pytest.mark.parametrize("seed", list(islice(_seeds(), int(os.environ.get("VGPU_REPLAY_CASES", "30")))))
def test_every_replica_has_a_place_after_each_printed_command(cluster: Cluster, tmp_path: Path, seed: int) -> None:
    model, flags = Model(seed), [f"--kubeconfig={cluster.admin_kubeconfig}"]
    roomiest = max(_short_of_memory(model), key=lambda service: model.largest_mib(service) / service.need_mib)
    text = view.ask(Terminal(tmp_path), model, roomiest.pods[0] if seed % 2 else None)
    print(text)
    assert "kubectl set resources" in text

    with open_api(flags, namespace=f"replay-{seed}", program=str(cluster.kubectl)) as plugin, ExitStack() as stack:
        replay = _Replay(cluster, plugin, stack)
        replay.start(model)
        for command, _ in view.commands_in(text):
            replay.run(command)

            assert model.run(command)
            replay.wait_rolled_out(model.service_in(command))
