"""`why` offers a stalled rollout another strategy only if no running pod is lost by it."""

import pytest

from vgpu_testkit.advice.card import Card
from vgpu_testkit.kubectl.resizing import UID, config_entry, extension_of_notebook
from vgpu_testkit.kubectl.tenant import NO_ROOM
from vgpu_testkit.messages import Mentions

PATCH = (
    """kubectl patch deployment/web -n default -p '{"spec":{"strategy":{"rollingUpdate":{"maxSurge":0,"maxUnavailable":1}}}}'"""
)


def test_stalled_rollout_gets_the_strategy_that_completes_it(terminal):
    card = Card(terminal, 24)
    card.run("old", 16, card.web(16))
    card.update(16)

    assert card.advise("new")[1] == [PATCH]


@pytest.mark.parametrize(("gpu_gib", "budget"), [(16, "99Gi"), (80, "10Gi")])
def test_old_pod_holds_what_a_resize_has_added(terminal, gpu_gib, budget):
    card = Card(terminal, gpu_gib)
    card.set_budget(memory=budget)
    card.run("old", 8, card.web(8))["metadata"]["uid"] = UID
    card.update(10)
    assert card.advise("new") == (Mentions("does not hold all that the new one needs"), [])

    extension, companion = extension_of_notebook("more", gib=2, cores=1)
    card.objects["pods"].append(companion)
    extension["spec"]["devices"]["config"] = [config_entry(pod="old", pod_uid=UID, container="main")]
    extension["status"]["allocation"]["devices"]["results"][0]["device"] = "vgpu-0"
    card.objects["resourceclaims"].append(extension)

    assert card.advise("new")[1] == [PATCH]


def test_strategy_is_only_named_while_another_pod_waits_for_a_gpu(terminal):
    card = Card(terminal, 24)
    card.run("old", 16, card.web(16))
    card.update(16)
    card.pending("batch", 10, NO_ROOM)["metadata"]["namespace"] = "team-b"

    text, commands = card.advise("new")

    assert (text, commands) == (Mentions("set maxSurge: 0", "that replica is down", "(pending now: team-b/batch)"), [])
    card.objects["pods"].pop()
    assert card.advise("new")[1] == [PATCH]


@pytest.mark.parametrize("is_tenant", [False, True])
def test_rollout_whose_released_room_was_taken_learns_of_recreate(terminal, is_tenant):
    card = Card(terminal, 24)
    card.run("old", 12, card.web(12, replicas=2, strategy={"rollingUpdate": {"maxSurge": 0, "maxUnavailable": 1}}))
    card.run("other", 12)
    card.update(4)
    if is_tenant:
        card.hide()

    assert card.advise("new") == (Mentions("use the strategy Recreate, which stops all old pods at once", "risk"), [])


def with_host_port(card):
    card.objects["pods"][-1]["spec"]["containers"][0]["ports"] = [{"hostPort": 80}]


def with_operator(card):
    owner = {"apiVersion": "serving.kserve.io/v1beta1", "kind": "InferenceService", "name": "llm", "controller": True}
    card.objects["deployments"][0]["metadata"]["ownerReferences"] = [owner]


@pytest.mark.parametrize(
    ("change", "words"),
    [
        (Card.hide, "risk"),
        (with_host_port, "risk"),
        (with_operator, "through inferenceservice/llm; risk"),
    ],
)
def test_strategy_is_only_named_if_something_is_hidden_or_an_operator_decides(terminal, change, words):
    card = Card(terminal, 24)
    card.run("old", 16, card.web(16))
    card.update(16)
    change(card)

    text, commands = card.advise("new")

    assert (text, commands) == (Mentions("set maxSurge: 0", words), [])
    assert "2 replicas" not in text


@pytest.mark.parametrize("is_tenant", [False, True])
def test_strategy_is_not_offered_to_a_rollout_that_grows(terminal, is_tenant):
    card = Card(terminal, 24)
    card.run("other", 14)
    card.run("old", 8, card.web(8))
    card.update(10)
    if is_tenant:
        card.hide()

    text, commands = card.advise("new")

    assert ("resize the old pods" in text, "maxSurge" in text, commands) == (True, False, [])


def test_strategy_is_not_offered_if_the_new_pod_lacks_cpu_in_the_place_of_the_old(terminal):
    card = Card(terminal, 80)
    card.set_budget(memory="20Gi")
    card.run("old", 16, card.web(16))
    resources = card.update(16)["spec"]["containers"][0]["resources"]
    card.objects["nodes"][0]["status"]["allocatable"]["cpu"] = "2"
    assert card.advise("new")[1] == [PATCH]

    resources["requests"] = {"cpu": "4"}

    text, commands = card.advise("new")
    assert (text, "maxSurge" in text, commands) == (Mentions("does not fit in the place of each old one"), False, [])


def test_strategy_is_not_offered_to_a_rollout_below_the_peak(terminal):
    card = Card(terminal, 24)
    card.run("old", 16, card.web(16), peak_mib=14300)
    card.update(12)

    assert card.advise("new") == (Mentions("an old pod has used 14300Mi, which the new share does not hold"), [])
