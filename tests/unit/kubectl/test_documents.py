"""GPUs and claims are read from the text of a page, whatever names and data others have chosen."""

import json
import threading
from typing import Any

import pytest

from vgpu_dra.settings import PublishSettings
from vgpu_dra.slices.policy import devices, pool
from vgpu_dra.slices.policy.features import Features
from vgpu_kubectl.model.documents import AllocatedDevice, PublishedGpu, claims_in, slices_in
from vgpu_kubectl.transport.errors import ApiFailed
from vgpu_kubectl.transport.pages import Page, PageParserPool
from vgpu_kubectl.transport.text import parse_items
from vgpu_state.claims import DeviceKind
from vgpu_testkit.dra.values import INVENTORY
from vgpu_testkit.kubectl.documents import claim, share_device, slice_of
from vgpu_testkit.kubectl.scheduling import published

GIB = 1 << 30
# As an API server writes it, and as a person would.
FORMS = {"compact": {"separators": (",", ":")}, "indented": {"indent": 2}}


def page(*items: Any, **form: Any) -> bytes:
    return json.dumps({"kind": "List", "metadata": {}, "items": items}, **(form or FORMS["compact"])).encode()


@pytest.mark.parametrize("form", FORMS)
def test_gpus_are_found_in_what_dra_plugin_publishes(form: str) -> None:
    features = Features(has_counters=True, has_taints=True, has_informing_taints=True)
    offer = devices.plan_devices(INVENTORY, settings=PublishSettings(), features=features, taints={}, used=())
    published = [
        {"metadata": {"name": "node-a-x"}, "spec": {"driver": "manager.nvidia.com", "nodeName": "node-a", **content}}
        for content in pool.contents(offer.gpus, offer.counter_sets)
    ]

    found = slices_in(page(*published, **FORMS[form]))

    assert sorted(found) == [("node-a", number) for number in range(8)]
    assert found["node-a", 3] == PublishedGpu(
        uuid="gpu-5e5a3bb1-7d0c-4d58-9c1a-000000000003",
        model="NVIDIA H100 80GB HBM3",
        memory_bytes=81079 << 20,
        cores_percent=100,
        whole_bytes=81559 << 20,
    )


def test_gpus_of_other_drivers_are_left_out() -> None:
    foreign = slice_of("node-a", share_device(0))
    foreign["spec"]["driver"] = "gpu.nvidia.com"

    assert list(slices_in(page(foreign, slice_of("node-b", share_device(1))))) == [("node-b", 1)]


def test_a_gpu_has_the_taints_and_mig_devices_of_all_its_devices() -> None:
    taint = {"key": "manager.nvidia.com/xid", "value": "79", "effect": "NoSchedule"}
    mig = {
        "name": "gpu-1-mig-19-0-1",
        "attributes": {"parentUUID": {"string": "gpu-1"}},
        "capacity": {"memory": {"value": "9Gi"}},
    }

    found = slices_in(page(slice_of("node-a", {**share_device(0), "name": "gpu-0"}, share_device(0, taints=(taint,)), mig)))

    assert found["node-a", 0].taints == ("xid 79",)
    assert found["node-a", 1] == PublishedGpu("gpu-1", "", 9 * GIB, 0, mig_bytes=(("gpu-1-mig-19-0-1", 9 * GIB),))


@pytest.mark.parametrize("data", [{}, {"metadata": {"name": "of another driver"}}], ids=["usual", "with data like an object"])
def test_the_shares_that_a_claim_has_of_a_gpu_are_added_up(data: Any) -> None:
    both = claim("mine", "trainer", device="vgpu-1", gib=8, cores=30)
    results = both["status"]["allocation"]["devices"]["results"]
    results.append({**results[0], "request": "other", "consumedCapacity": {"memory": "4Gi", "cores": "10"}})
    both["status"]["devices"] = [{"data": data}]

    found = claims_in(page(both, claim("other", device="vgpu-1", gib=1, cores=1)))

    assert found == {
        ("node-a", 1): [
            AllocatedDevice("default", "mine", ("trainer",), "vgpu-1", 12 * GIB, 40, has_admin_access=False, uids=("trainer",)),
            AllocatedDevice("default", "other", (), "vgpu-1", 1 * GIB, 1, has_admin_access=False),
        ]
    }


@pytest.mark.parametrize("is_switching", [False, True])
@pytest.mark.parametrize("kind", [DeviceKind.VGPU, DeviceKind.GPU])
def test_gpus_of_a_pool_with_one_kind_are_schedulable(kind: DeviceKind, is_switching: bool) -> None:
    slices = published("node-a", *INVENTORY.gpus, settings=PublishSettings(kind=kind, is_switching=is_switching))

    assert [gpu.taints for gpu in slices_in(page(*slices)).values()] == [()] * 8


@pytest.mark.parametrize("key", ["status", "metadata", "spec", "items", "namespace", "name"])
def test_labels_and_parameters_are_not_taken_for_the_fields_of_a_claim(key: str) -> None:
    labelled, configured = (claim(name, device="vgpu-1", gib=1, cores=1) for name in ("labelled", "configured"))
    labelled["metadata"]["labels"] = {key: "production"}
    spec = {"devices": {"config": [{"opaque": {"driver": "example.com", "parameters": {key: {"a": [{}]}}}}]}}

    found = claims_in(page(labelled, {"metadata": configured["metadata"], "spec": spec, "status": configured["status"]}))

    assert [device[:2] for device in found["node-a", 1]] == [("default", "labelled"), ("default", "configured")]


def test_labels_and_a_node_named_like_a_device_add_no_gpu() -> None:
    ours, foreign = slice_of("gpu-1", share_device(0)), slice_of("node-b", share_device(0))
    del ours["spec"]["devices"][0]["taints"], foreign["spec"]["devices"][0]["taints"]
    ours["spec"]["pool"], foreign["spec"]["driver"] = {"name": "gpu-1"}, "gpu.nvidia.com"
    ours["metadata"]["labels"] = foreign["metadata"]["labels"] = {"nodeName": "rack-7", "driver": "manager.nvidia.com"}

    assert list(slices_in(page(ours, foreign))) == [("gpu-1", 0)]


@pytest.mark.parametrize("form", FORMS)
def test_unread_fields_are_omitted_only_at_their_own_paths(form: str) -> None:
    attributes = {"model": {"string": "a"}, "images": {"int": 3}, "requestPolicy": {"string": "}"}}
    device = {"attributes": attributes, "consumesCounters": [], "capacity": {"memory": {"value": "1", "requestPolicy": {}}}}
    metadata = {"name": "a", "managedFields": [{"manager": "["}], "ownerReferences": []}
    item = {"metadata": metadata, "spec": {"devices": [device], "sharedCounters": []}, "status": {"images": []}}

    kept = {"attributes": attributes, "capacity": {"memory": {"value": "1"}}}
    assert parse_items(page(item, **FORMS[form])) == [{"metadata": {"name": "a"}, "spec": {"devices": [kept]}, "status": {}}]


@pytest.mark.parametrize("end", [b"", b",", b',{"metadata"', b",1]}", b"<html>"])
def test_broken_page_is_an_error(end: bytes) -> None:
    with pytest.raises(ApiFailed, match="not from a Kubernetes API server"):
        parse_items(b'{"items":[{"metadata":{}}' + end)


def test_next_page_of_custom_resources_is_found_after_the_items() -> None:
    text = b'{"apiVersion":"karpenter.sh/v1","items":[{"spec":{"continue":"no"}}],"kind":"List","metadata":{"continue":"next"}}'

    assert Page(text, is_compressed=False, most_bytes=1000).next_token == "next"


def test_closed_pool_leaves_nothing_to_the_interpreters_exit() -> None:
    earlier = set(threading.enumerate())
    pool = PageParserPool()
    assert list(pool.read(len, iter([Page(b"ab", is_compressed=False, most_bytes=1000)] * 2))) == [2, 2]

    pool.close()

    assert set(threading.enumerate()) - earlier == set()
