"""The webhook validates pods and their claims. Each rule has an admitted pod and a rejected one.

The cluster has no GPUs but those that a test writes into a ResourceSlice. So pods are scheduled, and never start.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from vgpu_simulator.cluster.api import ApiError, Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.pods import PODS
from vgpu_testkit.cluster.slice_cleanup import cancel_slice_cleanup
from vgpu_testkit.cluster.vgpu import account
from vgpu_testkit.cluster.vgpu.pods import CLAIMS, TEMPLATES, claim_spec, request
from vgpu_testkit.cluster.vgpu.services import SLICES
from vgpu_testkit.cluster.vgpu.webhook import webhook

_RUNTIME_CLASSES = "/apis/node.k8s.io/v1/runtimeclasses"
_NAMESPACE = "/api/v1/namespaces/default"
_DENIED = '403: admission webhook "pods.manager.nvidia.com" denied the request: '
_SIDECAR = {"restartPolicy": "Always"}


def _share(name: str) -> Object:
    return request(name, memory="8Gi", cores="10")


_TWO = claim_spec(_share("a"), _share("b"))
_PICKY = claim_spec(_share("a"))
_PICKY["devices"]["requests"][0]["exactly"]["selectors"] = [
    {"cel": {"expression": '!has(device.attributes["manager.nvidia.com"].worksWithoutNri)'}}
]
_WHOLE = claim_spec({"name": "all", "exactly": {"deviceClassName": "gpu-manager"}})
_EITHER = claim_spec(
    {"name": "any", "firstAvailable": [{"name": kind, "deviceClassName": f"{kind}-manager"} for kind in ("gpu", "vgpu")]}
)


@pytest.fixture(scope="module", autouse=True)
def asked(running_cluster: Cluster) -> Iterator[None]:
    api = running_cluster.api
    cancel_slice_cleanup(running_cluster)
    account.install(running_cluster)
    templates = {"two": _TWO, "more": _TWO, "picky": _PICKY, "whole": _WHOLE, "either": _EITHER}
    for name, spec in templates.items():
        api.create(TEMPLATES, {"metadata": {"name": name}, "spec": {"spec": spec}})
    api.create(_RUNTIME_CLASSES, {"metadata": {"name": "sandbox"}, "handler": "kata-qemu"})
    with webhook(running_cluster):
        yield
    for path in (f"{_RUNTIME_CLASSES}/sandbox", *(f"{TEMPLATES}/{name}" for name in templates)):
        api.delete(path)


def _box(name: str, *uses: str, **fields: Any) -> Object:
    """A container. It uses `two/a`, or all of the claim `two`."""
    claims = [
        {"name": reference.partition("/")[0]} | ({"request": reference.partition("/")[2]} if "/" in reference else {})
        for reference in uses
    ]
    return {"name": name, "image": "any", "resources": {"claims": claims}, **fields}


def _pod(*boxes: Object, init: tuple[Object, ...] = (), **spec: Any) -> Object:
    """A pod with a claim by each template that its containers use. The template `later` does not exist."""
    used = dict.fromkeys(claim["name"] for box in (*boxes, *init) for claim in box["resources"].get("claims", ()))
    return {
        "metadata": {"name": "train"},
        "spec": {
            "containers": list(boxes),
            "initContainers": list(init),
            "resourceClaims": [{"name": name, "resourceClaimTemplateName": name} for name in used],
            "terminationGracePeriodSeconds": 0,
            **spec,
        },
    }


def _answer(cluster: Cluster, pod: Object) -> str:
    """What the API server says against the pod, "" if nothing. The pod is not stored."""
    try:
        cluster.api.create(f"{PODS}?dryRun=All", pod)
    except ApiError as error:
        return str(error)
    return ""


def _check_denied(cluster: Cluster, pod: Object, *facts: str) -> None:
    """tests/unit/webhook/pods pins the wording."""
    answer = _answer(cluster, pod)
    assert answer.startswith(_DENIED), facts
    assert [fact for fact in facts if fact not in answer] == [], answer


_REJECTED = {
    "P3": (
        _pod(_box("x", "two/a"), _box("y", "two/a")),
        ("template two", "containers x and y", "share request a"),
    ),
    "P4": (
        _pod(_box("x"), init=(_box("s", "two/a", **_SIDECAR), _box("t", "two/a", **_SIDECAR))),
        ("template two", "containers s and t", "share request a"),
    ),
    "P5": (
        _pod(_box("x", "two/a"), init=(_box("s", "two/a", **_SIDECAR),)),
        ("template two", "containers x and s", "share request a"),
    ),
    "P9": (
        _pod(_box("x", "two/c")),
        ("container x", "request c", "has a, b"),
    ),
    "a share and a whole GPU": (
        _pod(_box("x", "two/a", "whole")),
        ("container x", "whole GPU", "request all of claim whole"),
    ),
    "a share and a GPU of a device plugin": (
        _pod(_box("x", resources={"claims": [{"name": "two"}], "limits": {"nvidia.com/gpu": "1"}})),
        ("container x", "nvidia.com/gpu"),
    ),
    "all privileges": (
        _pod(_box("x", "two/a", securityContext={"privileged": True})),
        ("container x", "is privileged"),
    ),
    "the privilege to mount": (
        _pod(_box("x", "two/a", securityContext={"capabilities": {"add": ["SYS_ADMIN"]}})),
        ("container x", "SYS_ADMIN"),
    ),
    "a sandbox": (
        _pod(_box("x", "two/a"), runtimeClassName="sandbox"),
        ("'kata-qemu'", "nvidia*"),
    ),
    "a volume over the limits": (
        _pod(
            _box("x", "two/a", volumeMounts=[{"name": "v", "mountPath": "/etc/vgpu-manager"}]),
            volumes=[{"name": "v", "emptyDir": {}}],
        ),
        ("container x", "mount at '/etc/vgpu-manager'"),
    ),
    "the node's own files": (
        _pod(
            _box("x", "two/a", volumeMounts=[{"name": "v", "mountPath": "/cdi"}]),
            volumes=[{"name": "v", "hostPath": {"path": "/run/cdi"}}],
        ),
        ("container x", "host path '/run/cdi'", "/var/run/cdi"),
    ),
}
_ACCEPTED = {
    "P1, with NRI": _pod(_box("x", "two/a", "more/a")),
    "P2": _pod(_box("x", "two/a", "two/b")),
    "P3": _pod(_box("x", "two/a"), _box("y", "two/b")),
    "P6": _pod(_box("x", "two/a"), init=(_box("i", "two/a"), _box("j", "two/a"))),
    "P7, with NRI": _pod(_box("x", "two/a"), _box("y", "two/b"), init=(_box("i", "two"),)),
    "P10": _pod(_box("x", "later"), _box("y", "later")),
    "a whole GPU elsewhere": _pod(_box("x", "two/a"), _box("y", "whole")),
    "privileges elsewhere": _pod(_box("x", "two/a"), _box("y", "whole", securityContext={"privileged": True})),
    "a sandbox for a whole GPU": _pod(_box("x", "whole"), runtimeClassName="sandbox"),
    "a volume elsewhere": _pod(
        _box("x", "two/a", volumeMounts=[{"name": "v", "mountPath": "/data"}]), volumes=[{"name": "v", "emptyDir": {}}]
    ),
}


def test_pods_that_no_node_could_run_are_rejected(cluster: Cluster) -> None:
    for pod, facts in _REJECTED.values():
        _check_denied(cluster, pod, "pod default/train", *facts)


def test_pods_that_a_node_can_run_are_accepted(cluster: Cluster) -> None:
    assert {name: _answer(cluster, pod) for name, pod in _ACCEPTED.items()} == dict.fromkeys(_ACCEPTED, "")


def test_a_trusted_namespace_may_have_shares_in_every_container(cluster: Cluster) -> None:
    rows = ("all privileges", "the privilege to mount", "a sandbox")
    cluster.api.patch(_NAMESPACE, {"metadata": {"labels": {"manager.nvidia.com/trusted": "true"}}})
    try:
        wait_until(lambda: not any(_answer(cluster, _REJECTED[name][0]) for name in rows), "the webhook knows the label")
        assert _answer(cluster, _REJECTED["a volume over the limits"][0]) != ""
    finally:
        cluster.api.patch(_NAMESPACE, {"metadata": {"labels": {"manager.nvidia.com/trusted": None}}})


@contextmanager
def _gpus(cluster: Cluster, **attributes: Object) -> Iterator[None]:
    """The cluster's node has a GPU to share and a whole one."""
    capacity = {
        "cores": {"value": "100", "requestPolicy": {"default": "100", "validRange": {"min": "1", "max": "100", "step": "1"}}},
        "memory": {
            "value": "80Gi",
            "requestPolicy": {"default": "80Gi", "validRange": {"min": "1Mi", "max": "80Gi", "step": "1Mi"}},
        },
    }
    devices = [
        {
            "name": "vgpu-0",
            "allowMultipleAllocations": True,
            "attributes": {"type": {"string": "vgpu"}, **attributes},
            "capacity": capacity,
        },
        {"name": "gpu-1", "attributes": {"type": {"string": "gpu"}}, "capacity": {"memory": {"value": "80Gi"}}},
    ]
    node = cluster.node_name
    pool = {"name": node, "generation": 1, "resourceSliceCount": 1}
    spec = {"driver": "manager.nvidia.com", "nodeName": node, "pool": pool, "devices": devices}
    name = cluster.api.create(SLICES, {"metadata": {"generateName": "gpus-"}, "spec": spec})["metadata"]["name"]
    try:
        yield
    finally:
        cluster.api.delete(f"{SLICES}/{name}")


def test_pod_that_needs_nri_is_rejected_while_a_node_lacks_it(cluster: Cluster) -> None:
    """P1, P7"""
    two_claims, joined = _ACCEPTED["P1, with NRI"], _ACCEPTED["P7, with NRI"]

    with _gpus(cluster, worksWithoutNri={"bool": True}):
        wait_until(lambda: _answer(cluster, two_claims) != "", "the webhook knows the node")
        _check_denied(cluster, two_claims, "container x", "claim two", "claim more", "without NRI", cluster.node_name)
        _check_denied(cluster, joined, "containers x and y", "requests a, b", "without NRI", cluster.node_name)
        assert _answer(cluster, _pod(_box("x", "two/a", "picky"))) == ""
    wait_until(lambda: _answer(cluster, two_claims) == "", "the webhook knows that the node is gone")


def _told(cluster: Cluster, words: str) -> Object:
    """Returns the scheduler's Event that reports a rejection with these words."""
    found: list[Object] = []

    def is_there() -> bool:
        events = cluster.api.get(f"{_NAMESPACE}/events?fieldSelector=reason%3DFailedScheduling")["items"]
        found[:] = [event for event in events if words in (event.get("message") or "")]
        return bool(found)

    wait_until(is_there, f"an Event says: {words}")
    return found[0]


@contextmanager
def _stored(cluster: Cluster, *pods: Object) -> Iterator[None]:
    """The pods exist, with the claim `shared`."""
    cluster.api.create(CLAIMS, {"metadata": {"name": "shared"}, "spec": _TWO})
    try:
        for pod in pods:
            cluster.api.create(PODS, pod)
        yield
    finally:
        for pod in pods:
            cluster.api.delete(f"{PODS}/{pod['metadata']['name']}", grace_s=0)
        wait_until(lambda: not cluster.api.get(PODS)["items"], "the pods are gone")
        cluster.api.delete(f"{CLAIMS}/shared")
        wait_until(lambda: not cluster.api.exists(f"{CLAIMS}/shared"), "the claim's finalizer is removed")


def _sharing(name: str, request: str) -> Object:
    """A pod that uses a request of the claim `shared`."""
    pod = _pod(_box("main", f"gpu/{request}"), resourceClaims=[{"name": "gpu", "resourceClaimName": "shared"}])
    return {**pod, "metadata": {"name": name}}


def test_a_pod_whose_request_another_pod_holds_waits_and_is_told_why(cluster: Cluster) -> None:
    """P8, C4. Both pods come before the claim is allocated, so that neither is rejected when it is created."""
    with _stored(cluster, _sharing("one", "a"), _sharing("other", "a")), _gpus(cluster):
        wanted = "needs request a of claim default/shared, which container main of pod default/"
        told = _told(cluster, wanted)
        waiting = told["involvedObject"]["name"]
        holder = {"one": "other", "other": "one"}[waiting]
        assert f"container main of pod default/{waiting} {wanted}{holder} holds" in told["message"]
        assert "nodeName" not in cluster.api.get(f"{PODS}/{waiting}")["spec"]
        wait_until(lambda: _answer(cluster, _sharing("third", "a")) != "", "the webhook has seen the reservation")
        _check_denied(cluster, _sharing("third", "a"), "pod default/third", "request a", f"default/{holder} holds")
        assert _answer(cluster, _sharing("third", "b")) == ""

        cluster.api.delete(f"{PODS}/{holder}", grace_s=0)

        cluster.api.wait_for(f"{PODS}/{waiting}", lambda pod: "nodeName" in pod["spec"])


def test_a_pod_that_gets_the_wrong_alternative_is_told_why(cluster: Cluster) -> None:
    """C2, C3"""
    with _stored(cluster, _pod(_box("main", "two/a", "either"))), _gpus(cluster):
        told = _told(cluster, "also sees the whole GPU of request any of claim default/train-either-")

        assert told["involvedObject"]["name"] == "train"
        assert "nodeName" not in cluster.api.get(f"{PODS}/train")["spec"]
