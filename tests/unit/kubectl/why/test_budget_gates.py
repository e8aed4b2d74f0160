"""What the commands show of pods that have or had a scheduling gate, in a namespace with a GPU budget."""

import json

from vgpu_testkit.kubectl.documents import Object, claim
from vgpu_testkit.kubectl.terminal import EVENT, Terminal
from vgpu_testkit.messages import Mentions
from vgpu_testkit.webhook.queues import gated, generated, pending_pod, released

DENIED = (
    'running PreBind plugin "DynamicResources": add allocation and reservation to claim default/waiting: admission webhook '
    '"memory-budget.allocations.manager.nvidia.com" denied the request: namespace default is limited to 100Gi of GPU memory'
)


def _in_default(document: Object) -> Object:
    return {**document, "metadata": {**document["metadata"], "namespace": "default"}}


def _queue(terminal: Terminal) -> None:
    labels = {"manager.nvidia.com/gpu-memory-budget": "100Gi"}
    pods = [gated(pending_pod("queued", "gpu")), released(pending_pod("released", "gpu")), pending_pod("direct", "gpu")]
    claims = [generated("queued", "gpu", 1), generated("released", "gpu", 2), generated("direct", "gpu", 4)]
    terminal.objects["namespaces"] = [{"metadata": {"name": "default", "labels": labels}}]
    terminal.objects["pods"] = list(map(_in_default, pods))
    terminal.objects["resourceclaims"] = [*map(_in_default, claims), claim("small", "notebook", device="vgpu-3", gib=8, cores=30)]


def test_top_charges_neither_gated_nor_released_pods(terminal: Terminal) -> None:
    _queue(terminal)

    (budget,) = json.loads(terminal.type("top", "-o", "json").stdout)["budgets"]

    assert (budget["taken"], budget["note"]) == ({"memory_bytes": 12 << 30, "cores_percent": 31, "shares": 2}, "")


def test_top_shows_an_upper_bound_without_permission_to_list_pods(terminal: Terminal) -> None:
    _queue(terminal)
    del terminal.objects["pods"]

    (budget,) = json.loads(terminal.type("top", "-o", "json").stdout)["budgets"]

    assert (budget["taken"]["memory_bytes"], budget["note"]) == (15 << 30, Mentions("default", "upper bound", "list its pods"))


def test_why_names_the_budget_that_rejects_the_allocation(terminal: Terminal) -> None:
    terminal.objects["events"] = [{**EVENT, "message": DENIED}]

    assert terminal.type("why", "trainer").stdout.count("It waits for the GPU budget of its namespace") == 1


def test_top_does_not_charge_a_generated_claim_that_was_restored_without_its_owner(terminal: Terminal) -> None:
    _queue(terminal)
    restored = _in_default(generated("before", "gpu", 16))
    del restored["metadata"]["ownerReferences"]
    terminal.objects["resourceclaims"].append(restored)

    (budget,) = json.loads(terminal.type("top", "-o", "json").stdout)["budgets"]

    assert budget["taken"] == {"memory_bytes": 12 << 30, "cores_percent": 31, "shares": 2}
