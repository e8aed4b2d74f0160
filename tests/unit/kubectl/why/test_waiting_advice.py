"""The advice of `why` for a pod without room takes from no workload what it uses."""

import json

import pytest

from vgpu_testkit.advice.card import RECREATE, Card
from vgpu_testkit.kubectl.documents import waiting_claim
from vgpu_testkit.kubectl.resizing import UID, config_entry, extension_of_notebook
from vgpu_testkit.kubectl.tenant import MEMORY, NO_ROOM
from vgpu_testkit.messages import Mentions


@pytest.mark.parametrize(("kind", "spec"), [("Deployment", {}), ("Deployment", RECREATE), ("StatefulSet", {})])
@pytest.mark.parametrize(
    ("usage", "ratio", "advice"),
    [
        (
            {"peak_mib": 14300},
            100,
            "have used up to 14300Mi each, so a smaller share is not enough; add a GPU",
        ),
        ({"peak_mib": 14300, "observed_s": 5}, 100, "so a smaller share is not enough"),
        ({"peak_mib": 3000}, 100, f"up to 3000Mi each, so a smaller share is enough; in {{}}/web, set `{MEMORY}: 13Gi`"),
        ({"peak_mib": 3000, "observed_s": 5}, 100, "not fully measured"),
        ({"peak_mib": 300}, 200, "not fully measured"),
        ({}, 100, "not fully measured"),
    ],
)
def test_third_replica_gets_a_smaller_size_only_above_the_peaks(terminal, kind, spec, usage, ratio, advice):
    card = Card(terminal, 40, ratio=ratio)
    owner = card.web(16, kind=kind, replicas=3, **spec)
    card.run("web-0", 16, owner, **usage)
    card.run("web-1", 16, owner, **usage)
    card.pending("web-2", 16, NO_ROOM, owner)

    text, commands = card.advise("web-2")

    assert (text, commands) == (Mentions(advice.format(kind.lower())), [])
    assert ("13Gi" in text, "without default/web" in text, "request less" in text) == ("13Gi" in advice, False, False)


def test_init_container_with_the_same_claim_makes_the_floor_unknown(terminal):
    card = Card(terminal, 24)
    owner = card.web(16, replicas=2)
    card.run("web-0", 16, owner, peak_mib=3000)
    card.pending("web-1", 16, NO_ROOM, owner, initContainers=[{"name": "load", "resources": {"claims": [{"name": "main"}]}}])

    assert card.advise("web-1") == (Mentions("not fully measured"), [])


def test_fewer_cores_are_called_a_compute_limit(terminal):
    card = Card(terminal, 80)
    owner = card.web(2, replicas=12)
    for number in range(10):
        card.run(f"web-{number}", 2, owner, peak_mib=500)
    card.pending("web-10", 2, NO_ROOM, owner)

    assert card.advise("web-10") == (Mentions("cores: 8`", "starts a compute limit of 8 %, also on an idle GPU"), [])


def test_fewer_cores_are_not_named_if_the_edit_would_end_a_resize(terminal):
    card = Card(terminal, 80)
    owner = card.web(2, replicas=12)
    for number in range(9):
        card.run(f"web-{number}", 2, owner, peak_mib=500)
    card.run(UID, 2, owner, peak_mib=3000)
    extension, _ = extension_of_notebook("more", gib=2, cores=1)
    extension["spec"]["devices"]["config"] = [config_entry(pod=UID, pod_uid=UID, container="main")]
    card.objects["resourceclaims"].append(extension)
    card.pending("web-10", 2, NO_ROOM, owner)

    text, commands = card.advise("web-10")

    assert ("a running replica was resized" in text, "cores: 8" in text, commands) == (True, False, [])


def test_workload_without_a_running_pod_gets_its_edit_as_a_command(terminal):
    card = Card(terminal, 24)
    card.run("other", 8)
    owner = card.web(20, replicas=2)
    card.pending("web-0", 20, NO_ROOM, owner)

    assert card.advise("web-0")[1] == [f"kubectl set resources deployment/web -n default -c main --limits={MEMORY}=8Gi"]


def test_other_group_of_an_operators_object_is_no_replica(terminal):
    card = Card(terminal, 24)
    ray = {"apiVersion": "ray.io/v1", "kind": "RayCluster", "metadata": {"name": "ray", "uid": "ray"}, "spec": {"template": {}}}
    ray["spec"]["template"]["metadata"] = {}
    card.run("large", 18, ray, peak_mib=17000)
    card.pending("small", 8, NO_ROOM, ray)

    assert card.advise("small") == (Mentions(f"if a smaller share is enough, in raycluster/ray, set `{MEMORY}: 6Gi`"), [])


@pytest.mark.parametrize(("bare", "named", "returns"), [(None, "pod-2", True), (1, "pod-1", False)])
def test_pod_whose_end_makes_room_is_one_that_stays_away(terminal, bare, named, returns):
    card = Card(terminal, 24, 24, 24)
    for gpu in range(3):
        card.run(
            f"pod-{gpu}", 4, None if gpu == bare else card.revision(card.workload("Deployment", f"d{gpu}", 4), 1, 4), gpu=gpu
        )
    card.pending("large", 24, NO_ROOM)

    text, _ = card.advise("large")

    assert (text, "deployment/d2 replaces its pods" in text) == (Mentions(f"without default/{named}"), returns)


def test_legacy_cores_without_memory_get_the_line_to_add(terminal):
    card = Card(terminal, 24)
    card.run("other", 4)
    pod = card.pending("new", 24, NO_ROOM)
    pod["metadata"]["annotations"] = {"manager.nvidia.com/old-names": json.dumps({"main": {"nvidia.com/gpucores": "1"}})}
    card.objects["resourceclaims"][-1]["spec"] = waiting_claim(cores="1")["spec"]

    assert card.advise("new")[0] == Mentions("needs all memory of a GPU; add `nvidia.com/gpumem` to its limits")


def test_event_of_our_controller_is_shown_after_three_other_reasons(terminal):
    card = Card(terminal, 24)
    card.run("other", 8, card.revision(card.workload("Deployment", "api", 8), 1, 8))
    card.warn(card.pending("new", 20, NO_ROOM), "VgpuNoNodeRequested", "no instance type fits")

    assert (len(card.why("new")), terminal.type("why", "new").stdout) == (5, Mentions("no instance type fits", "1 more detail"))


def test_answer_can_be_read_at_80_columns(terminal):
    card = Card(terminal, 40)
    owner = card.web(16, replicas=3)
    card.run("web-0", 16, owner, peak_mib=14300)
    card.run_full("web-1", 16, owner)
    card.pending("web-2", 16, NO_ROOM, owner)
    card.advise("web-2")

    assert terminal.show("why", "deployment/web", columns=80) == [
        "Container main needs 16Gi and 10 % of the compute of a GPU, but none has that",
        "much allocatable.",
        "  The least allocated GPU has 8Gi and 80 % left (node-a, GPU 0).",
        "Its running replicas have used up to 16Gi each, so a smaller share is not",
        "enough.",
        "  Add a GPU, or run 2 replicas.",
        "deployment/web: 2 of 3 replicas ready. This is about pod web-2.",
        "Add -o yaml for 1 more detail.",
    ]
    assert terminal.show("why", "web-1", columns=80)[2:7] == [
        "  Unless it fills any share by design, try 20Gi.",
        "  GPU 0 of node-a has 8Gi left.",
        "  Shares on it: default/web-0 16Gi.",
        "  Resize it, which restarts nothing, and changes nothing if it fails:",
        "    kubectl vgpu resize web-1 -n default --memory 20Gi",
    ]
