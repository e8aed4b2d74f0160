"""What a claim can request: one of several alternatives, and admin access. Mistaken requests are rejected with a reason."""

from collections.abc import Iterator

import pytest

from vgpu_kube.requests.spreading import with_levels
from vgpu_simulator.cluster.api import Object
from vgpu_simulator.node.manifests import GIB
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.users import denial
from vgpu_testkit.cluster.vgpu.account import RESOURCES, allowed_prefix
from vgpu_testkit.cluster.vgpu.pods import CLAIMS, TEMPLATES, Box, Namespace, claim_spec, pod, request
from vgpu_testkit.cluster.vgpu.services import VgpuCluster
from vgpu_testkit.containerd.vgpu_node import Slice

_LABEL = "resource.kubernetes.io/admin-access"
_DEFAULT = "/api/v1/namespaces/default"
_SLEEP = "exec sleep 100000"
_CLASSES = f"{RESOURCES}/deviceclasses"
_SMALL = {"memory": "8192"}
_COMPUTE = "it is the percentage of the compute of a GPU, a whole number from 1 to 100"
# By memory and cores: what the API server answers.
_MISTAKES = {
    ("8192", "30"): "memory is 8192, but the minimum for a GPU share is 256Mi; did you mean 8192Mi?",
    ("8000", "30"): "memory is 8k, but the minimum for a GPU share is 256Mi; did you mean 8000Mi?",
    ("8", "30"): "memory is 8, but the minimum for a GPU share is 256Mi; did you mean 8Gi?",
    ("8192m", "30"): "the minimum for a GPU share is 256Mi of memory; write the amount with a unit, such as 8Gi",
    ("100Mi", "30"): "memory is 100Mi, but the minimum for a GPU share is 256Mi",
    ("8Gi", "0.3"): f"cores is 0.3; {_COMPUTE}",
    ("8Gi", "0"): f"cores is 0; {_COMPUTE}",
    ("8Gi", "300"): f"cores is 300; {_COMPUTE}",
    ("8Gi", "30500m"): f"cores is 30.5; {_COMPUTE}",
}


@pytest.fixture
def own_class(vgpu: VgpuCluster) -> Iterator[str]:
    """A device class for shares that the cluster's administrator has made."""
    ours = vgpu.cluster.api.get(f"{_CLASSES}/vgpu-manager")
    vgpu.cluster.api.create(_CLASSES, {"metadata": {"name": "team-share"}, "spec": ours["spec"]})
    yield "team-share"
    vgpu.cluster.api.delete(f"{_CLASSES}/team-share")


@pytest.fixture
def admin_namespace(vgpu: VgpuCluster) -> Iterator[None]:
    """Claims of the default namespace may request admin access."""
    vgpu.cluster.api.patch(_DEFAULT, {"metadata": {"labels": {_LABEL: "true"}}})
    yield
    vgpu.cluster.api.patch(_DEFAULT, {"metadata": {"labels": {_LABEL: None}}})


@pytest.mark.parametrize("uses", ["gpu", ""], ids=["by the request's name", "by the whole claim"])
def test_second_wish_is_given_where_the_first_cannot_be(namespace: Namespace, uses: str) -> None:
    used = namespace.template(claim_spec({"name": "gpu", "firstAvailable": [_wish("huge", "500Gi"), _wish("small", "8Gi")]}))

    name = namespace.run(pod(used, Box(uses=(uses,) if uses else ())))

    (result,) = namespace.claim_of(name)["status"]["allocation"]["devices"]["results"]
    assert result["request"] == "gpu/small"
    assert list(namespace.slices(name).values()) == [Slice(memory_bytes=8 * GIB, cores_percent=30)]


def test_obviously_mistaken_request_is_rejected_when_it_is_applied(namespace: Namespace) -> None:
    wishes = {"name": "gpu", "firstAvailable": [_wish("large", "40Gi"), _wish("small", "4096")]}

    assert [_rejection(namespace, request("gpu", memory=memory, cores=cores)) for memory, cores in _MISTAKES] == list(
        _MISTAKES.values()
    )
    assert _rejection(namespace, wishes) == "memory is 4096, but the minimum for a GPU share is 256Mi; did you mean 4096Mi?"
    assert _rejection(namespace, _share(mem="8Gi")) == "a share of a GPU has no capacity mem; it has cores and memory"
    assert _rejection(namespace, _share("gpu-manager", memory="40Gi", cores="30")) == (
        "a whole GPU has no capacity cores; for a part of a GPU use the device class vgpu-manager"
    )
    assert _rejection(namespace, _share(spread="8")) == "a share of a GPU has no capacity spread; it has cores and memory"
    assert _rejection(namespace, with_levels(claim_spec(_share(memory="8Gi")), ["gpu"])["devices"]["requests"][0]) is None
    assert _rejection(namespace, _share("gpu-manager", memory="40Gi")) is None
    assert _rejection(namespace, request("gpu", memory="256Mi", cores="1")) is None
    assert _rejection(namespace, _share("other", **_SMALL)) is None


def test_prefixed_capacity_is_rejected_unless_the_policy_allows_it(namespace: Namespace) -> None:
    long, rejection = "manager.nvidia.com/memory", "write the capacity memory once, and without the prefix manager.nvidia.com/"
    assert _rejection(namespace, _share(**{long: "8Gi"})) == rejection

    with allowed_prefix(namespace.vgpu.cluster.api):
        wait_until(lambda: _is_admitted(namespace, _share(**{long: "8Gi"})), "the policy is in force")

        assert _rejection(namespace, _share("gpu-manager", **{long: "8Gi"})) is None
        assert _rejection(namespace, _share(memory="8Gi", **{long: "8Gi"})) == rejection
        assert _rejection(namespace, _share(**{long: "8"})) == _MISTAKES["8", "30"]
        assert _rejection(namespace, _share(**{"manager.nvidia.com/cores": "300"})) == _MISTAKES["8Gi", "300"]


def test_request_that_the_scheduler_has_rounded_up_is_rejected_on_the_node(namespace: Namespace, own_class: str) -> None:
    """The policy for requests does not know the classes of a cluster's own."""
    name = namespace.create(pod(namespace.template(claim_spec(_share(own_class, **_SMALL)))))

    namespace.wait_event(name, "memory is 8192 bytes")
    (result,) = namespace.claim_of(name)["status"]["allocation"]["devices"]["results"]
    assert result["consumedCapacity"] == {"cores": "100", "memory": "256Mi", "spread": "0"}


@pytest.mark.usefixtures("admin_namespace")
def test_admin_access_consumes_no_gpu(namespace: Namespace) -> None:
    """The admin comes first: the scheduler counts shared counters for admin access too, so a GPU in use is not given to it."""
    admin = namespace.run(pod(namespace.template(claim_spec(_whole(count=1, admin=True))), Box(script=_SLEEP)))

    tenant = namespace.run(pod(namespace.template(claim_spec(_whole(count=8))), Box(script=_SLEEP)))

    assert len(_gpus(namespace, admin)) == 1
    assert _gpus(namespace, tenant) == [f"nvidia{number}" for number in range(8)]


def _rejection(namespace: Namespace, asked: Object) -> str | None:
    """What the policy for requests says of a claim and of a template with this request. None: both would be created."""
    said: set[str | None] = set()
    for collection, spec in ((CLAIMS, claim_spec(asked)), (TEMPLATES, {"spec": claim_spec(asked)})):
        message = denial(namespace.vgpu.cluster.api, "POST", collection, {"metadata": {"name": "any"}, "spec": spec})
        said.add(message.partition("with binding 'vgpu-manager-requests' denied request: ")[2] if message else None)
    (words,) = said
    return words


def _is_admitted(namespace: Namespace, asked: Object) -> bool:
    return not denial(namespace.vgpu.cluster.api, "POST", CLAIMS, {"metadata": {"name": "any"}, "spec": claim_spec(asked)})


def _share(device_class: str = "vgpu-manager", **capacity: str) -> Object:
    return {"name": "gpu", "exactly": {"deviceClassName": device_class, "capacity": {"requests": capacity}}}


def _wish(name: str, memory: str) -> Object:
    return {"name": name, "deviceClassName": "vgpu-manager", "capacity": {"requests": {"cores": "30", "memory": memory}}}


def _whole(*, count: int, admin: bool = False) -> Object:
    exactly: Object = {"deviceClassName": "gpu-manager", "allocationMode": "ExactCount", "count": count}
    return {"name": "gpus", "exactly": exactly | ({"adminAccess": True} if admin else {})}


def _gpus(namespace: Namespace, name: str) -> list[str]:
    """The device nodes of GPUs in the pod's container."""
    found = namespace.inside(name, "ls", "/dev").split()
    return sorted(node for node in found if node.removeprefix("nvidia").isdigit())
