"""Cached claims share their equal parts, and keep all values."""

import json
import weakref

from vgpu_kube.cluster.kept import keep_claim
from vgpu_testkit.kubectl.documents import claim, waiting_claim
from vgpu_webhook.admission import Document


def kept(name: str, *, gib: int = 8, count: int = 1) -> Document:
    document = claim(name, f"{name}-pod", device="vgpu-3", gib=gib) | {"spec": waiting_claim(count=count)["spec"]}
    document["metadata"]["labels"] = {"team": "a"}
    return keep_claim(json.loads(json.dumps(document)))


def result(document: Document) -> Document:
    (only,) = document["status"]["allocation"]["devices"]["results"]
    return only


def test_claims_from_one_template_share_their_equal_parts() -> None:
    first, other = kept("one"), kept("other")

    assert first["spec"] is other["spec"]
    assert first["metadata"]["labels"] is other["metadata"]["labels"]
    assert result(first)["consumedCapacity"] is result(other)["consumedCapacity"]
    assert result(first)["driver"] is result(other)["driver"]


def test_claims_that_differ_keep_their_own_values() -> None:
    first, other = kept("one"), kept("other", gib=16, count=2)

    assert [document["spec"]["devices"]["requests"][0]["exactly"]["count"] for document in (first, other)] == [1, 2]
    assert other["metadata"] == {"namespace": "default", "name": "other", "labels": {"team": "a"}}
    assert other["status"]["reservedFor"] == [{"resource": "pods", "name": "other-pod", "uid": "other-pod"}]
    assert result(other) == {
        "driver": "manager.nvidia.com",
        "pool": "node-a",
        "device": "vgpu-3",
        "request": "gpu",
        "consumedCapacity": {"memory": "16Gi"},
    }


def test_shared_part_is_freed_with_its_last_claim() -> None:
    spec = weakref.ref(kept("one", count=7)["spec"])

    assert spec() is None
