"""What a pod's spec says about a container's GPU request, and about the consequences of a kill."""

import pytest

from vgpu_dra.peers.gpu_requests import DeclaredContainer, find_container
from vgpu_testkit.dra.values import OTHER_POD, POD

JOB = {"ownerReferences": [{"kind": "Job", "controller": True}]}
RULES = [{"action": "RestartAllContainers", "exitCodes": {"operator": "NotIn", "values": [0]}}]


def pod(container=None, metadata=None, *, kind="containers", policy="Always"):
    spec = {"restartPolicy": policy, kind: [{"name": "main", **(container or {})}]}
    return {"metadata": {"uid": POD.uid, **(metadata or {})}, "spec": spec}


@pytest.mark.parametrize("kind", ["containers", "initContainers"])
@pytest.mark.parametrize(
    ("limits", "requested"),
    [
        ({"nvidia.com/gpu": "1", "cpu": "2"}, {"nvidia.com/gpu"}),
        ({"nvidia.com/mig-1g.5gb": "1"}, {"nvidia.com/mig-1g.5gb"}),
        ({"nvidia.com/gpu": "0", "example.com/fuse": "1"}, set()),
    ],
)
def test_only_a_positive_limit_of_a_gpu_resource_is_a_request(kind, limits, requested) -> None:
    assert find_container(pod({"resources": {"limits": limits}}, kind=kind), POD, "main").gpu_resources == requested


@pytest.mark.parametrize(
    ("document", "is_replaceable"),
    [
        (pod(), True),
        (pod(kind="initContainers"), True),
        (pod(policy="OnFailure"), True),
        (pod({"restartPolicy": "Always"}, JOB, kind="initContainers", policy="Never"), True),
        (pod(policy="Never"), False),
        (pod(kind="initContainers", policy="Never"), False),
        (pod(None, JOB, policy="OnFailure"), False),
        (pod({"restartPolicy": "Always"}, JOB, kind="initContainers", policy="OnFailure"), False),
        (pod({"restartPolicy": "Never"}), False),
        (pod({"restartPolicy": "Always", "restartPolicyRules": RULES}), False),
        (pod(None, {"deletionTimestamp": "2027-01-15T08:00:00Z"}), False),
        (pod(kind="ephemeralContainers"), False),
    ],
)
def test_container_is_replaceable_only_if_it_restarts_and_nothing_counts_that(document, is_replaceable) -> None:
    assert find_container(document, POD, "main") == DeclaredContainer(gpu_resources=frozenset(), is_replaceable=is_replaceable)


def test_another_pod_or_container_says_nothing() -> None:
    assert [find_container(pod(), OTHER_POD, "main"), find_container(pod(), POD, "other")] == [None, None]


def test_mirror_pod_stands_for_its_static_pod() -> None:
    mirror = pod(None, {"uid": OTHER_POD.uid, "annotations": {"kubernetes.io/config.mirror": POD.uid}})

    assert find_container(mirror, POD, "main") == DeclaredContainer(gpu_resources=frozenset(), is_replaceable=True)
