"""Advice on a small card that is nearly full, for workloads with volumes."""

import json
from copy import deepcopy
from dataclasses import replace

import pytest

from vgpu_kubectl.commands.why import why
from vgpu_kubectl.features.recommend.command import recommend
from vgpu_kubectl.features.resize.lasting import explain_change
from vgpu_kubectl.features.resize.lookup import find_target
from vgpu_kubectl.features.resize.policy.wanted import RequestedTotals
from vgpu_testkit.advice.view import commands_in
from vgpu_testkit.kubectl.in_process import json_output, opened_api
from vgpu_testkit.kubectl.recommending import DAY, GIB, Shares
from vgpu_testkit.kubectl.tenant import NO_ROOM
from vgpu_testkit.messages import Mentions
from vgpu_testkit.used_machine.documents import pod_name, show
from vgpu_testkit.used_machine.scene import LLM, MEDIA, NODE, PHOTOS, UsedMachine, geforce

SET = f"kubectl set resources deployment/{PHOTOS.name} -n default -c main --limits=manager.nvidia.com/memory="
RESIZE = f"kubectl vgpu resize {pod_name(PHOTOS)} -n default --memory "
ROLLING = replace(PHOTOS, strategy="RollingUpdate")
HOST_PORT = {"initContainers": [{"name": "proxy", "restartPolicy": "Always", "ports": [{"hostPort": 80}]}]}


def start(terminal, *workloads, **machine):
    """Shows the machine, and returns the pod of its first workload."""
    show(terminal, UsedMachine(workloads=workloads, **machine))
    terminal.objects["namespaces"] = [{"metadata": {"name": "default"}}]
    return terminal.objects["pods"][0]


def add_empty_node(terminal):
    for kind in ("nodes", "resourceslices"):
        terminal.objects[kind] += json.loads(json.dumps(terminal.objects[kind]).replace(NODE, "second"))


def become_tenant(terminal):
    terminal.hidden = [kind for kind in terminal.objects if kind != "namespaces"]


def explained(terminal, pod):
    """The printed reasons after an error without an amount."""
    name = pod["metadata"]["name"]
    terminal.answers[f"/api/v1/namespaces/default/pods/{name}/log"] = {"status": 200, "text": "CUDA error: out of memory"}
    return "\n".join(json_output(terminal, why, pod=name)["reasons"][:3])


def commands(text):
    return [command for command, _ in commands_in(text)]


def recommended(terminal):
    return json_output(terminal, recommend, all_namespaces=False, min_observation=3600)["recommendations"]


def test_full_card_gets_the_largest_size_and_its_holders_but_no_command(terminal):
    text = explained(terminal, start(terminal, PHOTOS, LLM, MEDIA))

    assert commands(text) == []
    assert text.splitlines()[1] == (
        f"no amount was recognized in the log; try 4Gi, but that would not run; at most 2154Mi fits: {NODE}, GPU 0, has 7786Mi, "
        f"of which default/{pod_name(LLM)} holds 4Gi, default/{pod_name(MEDIA)} holds 1536Mi; it needs more room first, or must "
        "use less memory"
    )


def test_size_stays_within_the_published_capacity(terminal):
    assert commands(explained(terminal, start(terminal, replace(PHOTOS, share_mib=4096)))) == [f"{RESIZE}7786Mi", f"{SET}7786Mi"]


def test_tenant_gets_the_resize_first_and_learns_what_was_not_checked_before_each_command(terminal):
    pod = start(terminal, PHOTOS, LLM, MEDIA)
    become_tenant(terminal)

    assert list(commands_in(explained(terminal, pod))) == [
        (f"{RESIZE}4Gi", Mentions("not checked against the room on the GPUs", "a resize that does not fit changes nothing")),
        (f"{SET}4Gi", Mentions("not checked against the room on the GPUs", "a new pod may not start")),
    ]


@pytest.mark.parametrize(("has_volume", "expected"), [(True, []), (False, [f"{SET}4Gi"])])
def test_another_node_helps_only_without_a_local_volume(terminal, has_volume, expected):
    pod = start(terminal, replace(PHOTOS, has_volume=has_volume), LLM, MEDIA)
    add_empty_node(terminal)

    assert commands(explained(terminal, pod)) == expected


@pytest.mark.parametrize(("neighbors", "is_named"), [((), False), ((LLM, MEDIA), True)])
def test_rule_that_is_not_modeled_matters_only_if_the_pod_must_move(terminal, neighbors, is_named):
    pod = start(terminal, replace(PHOTOS, has_volume=False), *neighbors)
    pod["spec"] |= HOST_PORT
    add_empty_node(terminal)

    text = explained(terminal, pod)

    assert (commands(text)[-1], "not checked against its host ports" in text) == (f"{SET}4Gi", is_named)


def test_pod_of_a_daemon_set_cannot_move(terminal):
    pod = start(terminal, replace(PHOTOS, has_volume=False), LLM, MEDIA)
    pod["metadata"]["ownerReferences"][0]["kind"] = "DaemonSet"
    add_empty_node(terminal)

    assert explained(terminal, pod) == Mentions("at most 2154Mi fits")


def test_replicas_with_local_volumes_of_their_own_cannot_move(terminal):
    pod = start(terminal, replace(PHOTOS, replicas=2), replace(LLM, share_mib=3584))
    terminal.objects["pods"][1]["spec"]["volumes"][0]["persistentVolumeClaim"]["claimName"] = LLM.name
    add_empty_node(terminal)

    assert explained(terminal, pod) == Mentions("at most 2101Mi fits for each of 2 replicas")


def test_pod_on_a_cordoned_node_is_not_restarted_even_to_shrink(terminal):
    start(terminal, LLM)
    terminal.objects["nodes"][0]["spec"]["unschedulable"] = True

    with opened_api(terminal) as api:
        text = explain_change(api, find_target(api, pod_name(LLM), "main"), RequestedTotals(GIB, None))

    assert (text, commands(text)) == (Mentions("no share fits", "it is cordoned"), [])


@pytest.mark.parametrize("hard", [{"pods": "2"}, {"requests.cpu": "3700m"}, {"count/resourceclaims.resource.k8s.io": "1"}])
def test_full_quota_rules_out_the_resize_and_the_surge_but_not_the_restart(terminal, hard):
    pod = start(terminal, ROLLING)
    terminal.objects["resourcequotas"] = [{"metadata": {"namespace": "default", "name": "all"}, "spec": {"hard": hard}}]

    assert commands(explained(terminal, pod)) == [Mentions("kubectl patch", '"maxSurge":0'), f"{SET}4Gi"]


def test_quota_of_another_scope_does_not_count(terminal):
    pod = start(terminal, PHOTOS)
    spec = {"hard": {"pods": "0"}, "scopes": ["Terminating"]}
    terminal.objects["resourcequotas"] = [{"metadata": {"namespace": "default", "name": "jobs"}, "spec": spec}]

    assert commands(explained(terminal, pod)) == [f"{RESIZE}4Gi", f"{SET}4Gi"]


def add_successor(terminal, old, memory):
    """Adds the pending pod of a new revision."""
    pod, claim = json.loads(json.dumps([old, terminal.objects["resourceclaims"][0]]).replace("7c9d8f6b54", "new"))
    replica_set = deepcopy(terminal.objects["replicasets"][0])
    replica_set["metadata"]["name"] = f"{PHOTOS.name}-new"
    del pod["spec"]["nodeName"], pod["status"]["containerStatuses"], claim["status"]
    condition = {"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": NO_ROOM}
    pod["status"] |= {"phase": "Pending", "conditions": [condition]}
    claim["spec"]["devices"]["requests"][0]["exactly"]["capacity"]["requests"]["memory"] = memory
    for kind, document in (("pods", pod), ("resourceclaims", claim), ("replicasets", replica_set)):
        terminal.objects[kind].append(document)
    return pod


@pytest.mark.parametrize("is_tenant", [False, True])
@pytest.mark.parametrize(
    "spec",
    [
        {},
        HOST_PORT,
        {"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "unbound"}}]},
        {"topologySpreadConstraints": [{"whenUnsatisfiable": "DoNotSchedule"}]},
    ],
)
def test_stalled_rollout_of_an_ordinary_workload_gets_its_remedy(terminal, spec, is_tenant):
    old = start(terminal, ROLLING, LLM, MEDIA)
    old["spec"] |= spec
    if is_tenant:
        become_tenant(terminal)

    assert commands(explained(terminal, add_successor(terminal, old, "2Gi"))) == [Mentions("kubectl patch", '"maxSurge":0')]


def test_old_pods_keep_running_if_only_some_of_the_new_ones_would_fit(terminal):
    pod = add_successor(terminal, start(terminal, replace(ROLLING, replicas=2)), "4Gi")

    assert commands(explained(terminal, pod)) == [Mentions("kubectl patch"), f"{SET}3893Mi"]


def test_service_that_is_down_after_too_large_a_size_gets_one_that_runs(terminal):
    pod = add_successor(terminal, start(terminal, PHOTOS, LLM, MEDIA), "4Gi")
    del terminal.objects["pods"][0], terminal.objects["resourceclaims"][0]

    assert commands(explained(terminal, pod)) == [f"{SET}2Gi"]


def test_two_tight_shares_are_not_given_the_same_room(terminal):
    start(terminal, PHOTOS, replace(LLM, share_mib=4608, used_mib=4600))

    assert [action["command"] for advice in recommended(terminal) for action in advice["actions"]] == [
        "",
        "",
        f"{RESIZE}3Gi",
        f"{SET}3Gi",
    ]


def test_two_tight_shares_are_not_given_the_same_cpu_on_another_node(terminal):
    tight = [replace(PHOTOS, name=name, has_volume=False) for name in ("a", "b")]
    start(terminal, *tight, replace(LLM, share_mib=3584, used_mib=3000))
    add_empty_node(terminal)
    terminal.objects["nodes"][1]["status"]["allocatable"]["cpu"] = "70m"

    assert [advice["actions"][-1]["command"] for advice in recommended(terminal)] == [Mentions("set resources", "3Gi"), ""]


def test_tight_shares_all_grow_if_enough_gpus_are_free(terminal):
    gpus = tuple(geforce(index, "RTX 2070", total_mib=8192, reserved_mib=406) for index in range(8))
    start(terminal, *(replace(PHOTOS, name=f"photos-{index}", gpu_index=index) for index in range(4)), gpus=gpus)

    assert [advice["actions"][-1]["command"] for advice in recommended(terminal)] == [Mentions("set resources", "3Gi")] * 4


def test_claim_without_an_amount_of_memory_gets_the_size_that_fits(terminal):
    pod = add_successor(terminal, start(terminal, ROLLING, LLM, MEDIA), "2Gi")
    del terminal.objects["resourceclaims"][-1]["spec"]["devices"]["requests"][0]["exactly"]["capacity"]["requests"]["memory"]

    assert commands(explained(terminal, pod))[-1] == f"{SET}2Gi"


@pytest.mark.parametrize(("share_mib", "peak_mib", "gib"), [(4096, 2560, []), (4096, 2048, [3]), (7168, 2560, [4])])
def test_shrinking_leaves_a_gib_above_the_peak(terminal, share_mib, peak_mib, gib):
    start(terminal, replace(LLM, share_mib=share_mib, used_mib=peak_mib))

    assert [advice["suggested"]["memory_bytes"] / GIB for advice in recommended(terminal)] == gib


@pytest.mark.parametrize(
    ("hours", "flags", "stops"), [(21, (), False), (29, (), False), (30, (), True), (1, ("--min-observation", "10m"), True)]
)
def test_service_that_is_used_every_evening_is_not_told_to_stop(terminal, hours, flags, stops):
    shares = Shares(terminal)
    shares.add("web-0", gib=8, peak_gib=6, observed_s=14 * DAY, idle_s=hours * 3600)

    text = "\n".join(shares.lines(*flags))

    assert ("--replicas=0" in text, "it may be in daily use" in text) == (stops, not stops)
