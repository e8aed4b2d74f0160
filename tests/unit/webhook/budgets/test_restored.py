"""Generated claims that return from a backup without their owner."""

import pytest

from vgpu_testkit.messages import Mentions
from vgpu_testkit.webhook.budgets import Lab
from vgpu_testkit.webhook.queues import generated, pending_pod, share
from vgpu_testkit.webhook.slices import Object

_GENERATED = {"annotations": {"resource.kubernetes.io/pod-claim-name": "gpu"}}
_EXTENDED = {"annotations": {"resource.kubernetes.io/extended-resource-claim": "true"}}
_EXTENSION = {"labels": {"app.kubernetes.io/name": "vgpu-extension"}}


def restored(marks: Object) -> Object:
    document = share("old", 60)
    return {**document, "metadata": document["metadata"] | marks}


@pytest.mark.parametrize("marks", [_GENERATED, _EXTENDED, _EXTENSION])
@pytest.mark.parametrize("order", [1, -1])
async def test_restored_pod_starts_whichever_claim_is_created_first(lab: Lab, marks: Object, order: int) -> None:
    lab.server.put("pods", pending_pod("a", "gpu"))

    for document in [restored(marks), generated("a", "gpu", 60)][::order]:
        assert await lab.create(document) == ()

    assert await lab.allocate("a-gpu", "a") == ()
    assert await lab.allocate("old", "other") == (Mentions("a-gpu 60Gi"),)


async def test_restored_claim_is_charged_once_it_is_allocated(lab: Lab) -> None:
    await lab.create(restored(_GENERATED))

    assert await lab.allocate("old", "other") == ()
    assert await lab.create(share("next", 41)) == (Mentions("old 60Gi"),)


@pytest.mark.parametrize(("marks", "rejections"), [(_GENERATED, (Mentions("old 60Gi"),)), (_EXTENSION, ())])
async def test_restored_claim_that_a_pod_names_is_charged_unless_it_is_an_extension(
    lab: Lab, marks: Object, rejections: tuple[str, ...]
) -> None:
    lab.server.put("pods", pending_pod("a", uses="old"))
    await lab.create(restored(marks))

    assert await lab.create(share("next", 41)) == rejections


async def test_claim_of_a_pod_group_is_charged_at_its_creation(lab: Lab) -> None:
    group = {"apiVersion": "scheduling.k8s.io/v1alpha2", "kind": "PodGroup", "name": "g", "uid": "g", "controller": True}
    await lab.create(restored({**_GENERATED, "ownerReferences": [group]}))

    assert await lab.create(share("next", 41)) == (Mentions("old 60Gi"),)


async def test_restored_claim_is_charged_with_manifests_that_send_no_allocations(lab: Lab) -> None:
    lab.has_allocation_entries = False
    await lab.create(share("full", 100))

    assert await lab.create(restored(_GENERATED)) == (Mentions("full 100Gi"),)
