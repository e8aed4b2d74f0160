"""No advice of `why` can stop a running pod by mistake, or takes from a workload what it uses."""

import json
import re
from dataclasses import replace

import pytest

from vgpu_state.usage import ContainerUsage, DeviceUsage, NodeUsage, PhysicalGpuUsage, encode_usage
from vgpu_testkit.advice.shapes import find_shape
from vgpu_testkit.kubectl.documents import claim, our_pod, share_device, slice_of, waiting_claim
from vgpu_testkit.kubectl.mixed import MixedCluster
from vgpu_testkit.kubectl.program import proxied
from vgpu_testkit.kubectl.resizing import UID, config_entry, extension_of_notebook
from vgpu_testkit.kubectl.tenant import MEMORY, NO_ROOM
from vgpu_testkit.messages import Mentions

MIB, GIB, DAY = 1 << 20, 1 << 30, 86400
PATCH = (
    """kubectl patch deployment/web -n default -p '{"spec":{"strategy":{"rollingUpdate":{"maxSurge":0,"maxUnavailable":1}}}}'"""
)
RECREATE = {"strategy": {"type": "Recreate"}}


class Card(MixedCluster):
    """The node node-a with GPUs of these sizes, as an administrator sees it."""

    def __init__(self, terminal, *sizes_gib, ratio=100):
        super().__init__(terminal)
        devices = [share_device(number, gib=gib) for number, gib in enumerate(sizes_gib)]
        for device in devices:
            device["attributes"]["memoryRatio"] = {"int": ratio}
        self.objects |= {"resourceslices": [slice_of("node-a", *devices)], "nodes": self.objects["nodes"][:1]}
        self.objects["pods"].append(our_pod("dra-plugin", node="node-a", port=9401))
        self._sizes_gib, self._uses, self.foreign_mib = sizes_gib, [], 0

    def web(self, gib, *, kind="Deployment", **spec):
        """Returns the owner of the pods of the workload `web`."""
        workload = self.workload(kind, "web", gib, **spec)
        return self.revision(workload, 1, gib) if kind == "Deployment" else workload

    def update(self, gib):
        """Adds the waiting pod `new` of the Deployment's next revision."""
        return self.pending("new", gib, NO_ROOM, self.revision(self.objects["deployments"][0], 2, gib))

    def run(self, name, gib, owner=None, *, gpu=0, peak_mib=None, used_mib=None, log="ready", **usage):
        pod = self.running(name, gib, owner)
        self.objects["resourceclaims"][-1]["status"] = claim("", name, device=f"vgpu-{gpu}", gib=gib, cores=10)["status"]
        pod["status"]["containerStatuses"] = [{"name": "main", "ready": True, "state": {"running": {}}}]
        self.terminal.answers[f"/api/v1/namespaces/default/pods/{name}/log"] = {"status": 200, "text": log}
        if peak_mib is not None:
            usage = {"observed_s": DAY, "compute_used_percent": 1, "compute_peak_percent": 3, **usage}
            amounts = {"memory_peak_bytes": peak_mib * MIB, "memory_used_bytes": (used_mib or peak_mib) * MIB}
            part = DeviceUsage(gpu_uuid=f"GPU-{gpu}", device=f"vgpu-{gpu}", memory_limit_bytes=gib * GIB, **amounts, **usage)
            self._uses.append(ContainerUsage(namespace="default", pod=name, pod_uid=name, container="main", parts=(part,)))
        return pod

    def run_full(self, name, gib, owner=None, **more):
        return self.run(name, gib, owner, peak_mib=gib * 1024, at_memory_limit_s=300, **more)

    def advise(self, name):
        """Returns the reasons as one text, and its commands that change something."""
        used = sum(usage.parts[0].memory_used_bytes for usage in self._uses if usage.parts[0].device == "vgpu-0")
        first = PhysicalGpuUsage(index=0, number=0, uuid="GPU-0", model="", memory_bytes=self._sizes_gib[0] * GIB)
        gpus = (replace(first, memory_used_bytes=used + self.foreign_mib * MIB),)
        use = NodeUsage(node="node-a", gpus=gpus, containers=tuple(self._uses))
        self.terminal.answers[proxied("monitor", 9405, "usage")] = encode_usage(use).decode()
        text = "\n".join(self.why(name))
        shapes = {command: find_shape(command) for command in re.findall("`(kubectl [^`]*)`", text)}
        assert None not in shapes.values(), shapes
        return text, [command for command, shape in shapes.items() if shape.name != "read"]

    def hide(self):
        self.become_tenant()
        self.objects |= dict.fromkeys(("nodes", "resourceslices", "deviceclasses"))


@pytest.mark.parametrize("is_tenant", [False, True])
@pytest.mark.parametrize(("kind", "spec"), [("Deployment", {}), ("Deployment", RECREATE), ("StatefulSet", {}), ("Job", {})])
def test_full_share_gets_only_its_resize(terminal, kind, spec, is_tenant):
    card = Card(terminal, 24)
    card.run_full("web-0", 8, card.web(8, kind=kind, **spec), log="CUDA error: out of memory")
    card.pending("waiting", 20, NO_ROOM)
    if is_tenant:
        card.hide()

    text, commands = card.advise("web-0")

    assert commands == ["kubectl vgpu resize web-0 -n default --memory 15Gi"]
    assert text == Mentions(f"prints the edit of {kind.lower()}/web")


def test_full_share_without_room_gets_the_facts_and_no_command(terminal):
    card = Card(terminal, 20)
    card.run_full("web-0", 12, card.web(12))
    card.run("other", 8, peak_mib=8000)

    text, commands = card.advise("web-0")

    assert (text, commands) == (Mentions("try 15Gi; GPU 0 of node-a has 0Mi free; shares on it: default/other 8Gi"), [])
    assert ("needs more room first" in text, "borrow" in text) == (True, False)


@pytest.mark.parametrize(("kind", "has_risk"), [("Deployment", False), ("StatefulSet", True)])
def test_move_to_a_larger_gpu_is_named_in_words(terminal, kind, has_risk):
    card = Card(terminal, 12, 40)
    card.run_full("web-0", 12, card.web(12, kind=kind))

    text, commands = card.advise("web-0")

    assert text == Mentions("GPU 1 of node-a has the most free memory, 40Gi", f"in {kind.lower()}/web, set `{MEMORY}: 15Gi`")
    assert (commands, "a running pod stops first" in text) == ([], has_risk)


@pytest.mark.parametrize(("other_gib", "advice"), [(60, f"set `{MEMORY}: 20Gi`"), (36, "needs more room first")])
def test_edit_for_one_replica_takes_nothing_from_a_larger_one(terminal, other_gib, advice):
    card = Card(terminal, 12, other_gib)
    owner = card.web(12, kind="StatefulSet", replicas=2)
    card.run_full("web-0", 12, owner)
    card.run("web-1", 20, owner, gpu=1, peak_mib=18000)

    assert card.advise("web-0") == (Mentions("another replica holds 20Gi", advice), [])


def test_stateful_set_in_a_crash_loop_is_told_to_delete_its_pod(terminal):
    card = Card(terminal, 12, 40)
    pod = card.run_full("web-0", 12, card.web(12, kind="StatefulSet"), log="CUDA error: out of memory")
    pod["status"]["containerStatuses"] = [{"name": "main", "ready": False, "state": {"terminated": {"exitCode": 1}}}]

    assert card.advise("web-0") == (Mentions("in statefulset/web, set", "and then delete pod web-0"), [])


def test_room_that_a_desktop_uses_is_not_advised_away(terminal):
    card = Card(terminal, 8)
    card.run_full("photos", 3)
    card.run("llm", 4, peak_mib=3800)
    card.foreign_mib = 900

    assert card.advise("photos") == (Mentions("has 124Mi free", "processes outside all shares use 900Mi"), [])


def test_new_pod_is_not_offered_the_room_of_a_desktop_either(terminal):
    card = Card(terminal, 8)
    card.run_full("photos", 2)
    card.foreign_mib = 6100

    text, commands = card.advise("photos")

    assert ("no other GPU has more free" in text, "for a new pod" in text, commands) == (True, False, [])


def test_borrowing_is_named_if_the_neighbors_are_idle(terminal):
    card = Card(terminal, 8)
    card.run_full("photos", 2)
    card.run("llm", 6, peak_mib=6000, used_mib=300)

    assert card.advise("photos") == (Mentions("take turns", "docs/use/borrowing.md"), [])


def test_borrowing_is_named_if_only_the_budget_is_full(terminal):
    card = Card(terminal, 24)
    card.set_budget(memory="8Gi")
    card.run_full("photos", 8)

    assert card.advise("photos") == (Mentions("budget has 0Mi left", "`manager.nvidia.com/max-memory: 10Gi`"), [])


def test_resize_says_that_its_room_is_lent(terminal):
    card = Card(terminal, 8)
    card.run_full("photos", 2)
    card.run("llm", 1, peak_mib=5120, memory_max_bytes=6 * GIB)

    text, commands = card.advise("photos")

    assert text == Mentions("has 5Gi free; borrowers use 4Gi of that, and a share that needs it stops them")
    assert commands == ["kubectl vgpu resize photos -n default --memory 3Gi"]


def test_error_on_an_oversubscribed_gpu_gets_no_guessed_size(terminal):
    card = Card(terminal, 80, ratio=200)
    card.run("llm", 30, peak_mib=15000, log="CUDA error: out of memory")

    text, commands = card.advise("llm")

    assert ("its GPU is oversubscribed" in text, "try " in text, commands) == (True, False, [])


@pytest.mark.parametrize(("kind", "spec"), [("Deployment", {}), ("Deployment", RECREATE), ("StatefulSet", {})])
@pytest.mark.parametrize(
    ("usage", "ratio", "advice"),
    [
        (
            {"peak_mib": 14300},
            100,
            "have used up to 14300Mi each, so a smaller share is not enough; add a GPU, or run 2 replicas",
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


def test_strategy_is_not_offered_while_another_pod_waits_for_a_gpu(terminal):
    card = Card(terminal, 24)
    card.run("old", 16, card.web(16))
    card.update(16)
    card.pending("batch", 10, NO_ROOM)["metadata"]["namespace"] = "team-b"

    text, commands = card.advise("new")

    assert (text, "maxSurge" in text, commands) == (Mentions("team-b/batch could take the GPU of an old pod"), False, [])
    card.objects["pods"].pop()
    assert card.advise("new")[1] == [PATCH]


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
        "deployment/web: 2 of 3 replicas ready. This is about pod web-2.",
        "Container main needs 16Gi and 10 % of the compute of a GPU.",
        "  The least allocated GPU has 8Gi and 80 % left (node-a, GPU 0).",
        "Its running replicas have used up to 16Gi each, so a smaller share is not",
        "enough.",
        "  Add a GPU, or run 2 replicas.",
        "Add -o yaml for 1 more detail.",
    ]
    assert terminal.show("why", "web-1", columns=80)[2:7] == [
        "  Unless it fills any share by design, try 20Gi.",
        "  GPU 0 of node-a has 8Gi free.",
        "  Shares on it: default/web-0 16Gi.",
        "  Resize it, which restarts nothing, and changes nothing if it fails:",
        "    kubectl vgpu resize web-1 -n default --memory 20Gi",
    ]
