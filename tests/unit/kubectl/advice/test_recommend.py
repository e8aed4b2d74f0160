"""`kubectl vgpu recommend`, from the API server's objects and the monitor's history to its output."""

import json
import time
from dataclasses import replace

import pytest

from vgpu_state.objects.claim_usage import ClaimReading, encode_data
from vgpu_testkit.kubectl.documents import share_device, slice_of
from vgpu_testkit.kubectl.recommending import DAY, GIB, OUT_OF_MEMORY, Shares
from vgpu_testkit.messages import Mentions

BALANCE = {"manager.nvidia.com/vgpu-compute-policy": "balance"}
EDIT = "in statefulset/web, set `manager.nvidia.com/memory: 4Gi` in the limits of container main"
MAXIMUM = {"manager.nvidia.com/max-memory": "20Gi"}


@pytest.fixture
def shares(terminal):
    return Shares(terminal)


def test_output_has_the_request_the_peak_the_size_what_it_frees_and_the_change(shares):
    shares.enlarge_gpu(160)
    shares.add("web-0")
    shares.add("web-1", peak_gib=2)
    shares.add("notebook", gib=8, peak_gib=6, observed_s=4 * DAY, idle_s=3 * DAY)
    shares.add("tight", gib=8, peak_gib=7.9, at_memory_limit_s=2400, at_compute_limit_s=60)
    shares.add("right", gib=8, peak_gib=6)

    assert shares.lines() == [
        "POD       FINDING           REQUEST              PEAK  IDLE  SUGGESTED   FREES",
        "web-0     memory too large  40Gi, 30 %  3.0 GiB, 25 %  -     4Gi, 30 %   36Gi",
        "web-1     memory too large  40Gi, 30 %  2.0 GiB, 25 %  -     4Gi, 30 %   36Gi",
        "notebook  idle              8Gi, 30 %   6.0 GiB, 25 %  3d    stop        8Gi, 30 %",
        "tight     memory too tight  8Gi, 30 %   7.9 GiB, 25 %  -     10Gi, 30 %  -",
        "",
        "Resize without a restart. Each command changes nothing if it does not fit, and names the edit that lasts.",
        "    kubectl vgpu resize tight -n default --memory 10Gi",
        "",
        "Edit by hand.",
        Mentions("  Risk: a running pod stops first"),
        f"  web-0, web-1: {EDIT}.",
        "",
        "Stop what is no longer needed.",
        Mentions("  Risk: the pod loses its files"),
        "    kubectl delete pod/notebook -n default --timeout=5m",
        "",
        "Advice for 4 of 5 shares frees 80Gi, 30 %: 0.7 GPUs.",
        "The peaks cover at least 1d.",
        "Beside a busy neighbor, rare and short requests can look idle. Check before you stop: docs/use/right-size.md.",
    ]


@pytest.mark.parametrize(
    "history",
    [
        {"gib": 8, "peak_gib": 5.1},  # 7Gi would save too little
        {"gib": 8, "peak_gib": 7.5},
        {"gib": 1, "peak_gib": 0.1},
        {"gib": 80, "peak_gib": 79.9},  # the GPU has no more
        {"gib": 8, "peak_gib": 6, "idle_s": 3599},
        {"gib": 8, "peak_gib": 6, "compute_peak_percent": 30, "at_compute_limit_s": DAY // 4 - 1},
        {"gib": 8, "peak_gib": 6, "cores": 100, "compute_peak_percent": 100, "at_compute_limit_s": DAY},
        {"gib": 8, "peak_gib": 6, "compute_peak_percent": 1, "annotations": BALANCE},
    ],
)
def test_share_that_fits_gets_no_advice(shares, history):
    shares.add(**history)

    assert shares.lines() == ["Nothing to change."]


def test_short_observation_gives_no_advice_unless_the_user_accepts_it(shares):
    shares.add(observed_s=720)

    assert shares.lines() == ["No advice.", "Observed too briefly for a size: 1 share (12m at most). --min-observation is 1h."]
    assert shares.advice("--min-observation", "10m")["notebook"][:3] == ("memory too large", 4, 30)


def test_share_without_history_is_counted_with_the_reason(shares):
    shares.add(peak_gib=None)
    del shares.terminal.objects["pods"][0]

    first, second, third = shares.lines()

    assert (first, second) == ("No advice.", "Without usage history: 1 share.")
    assert "add components/monitor" in third


def test_stop_of_an_idle_share_that_is_too_large_is_offered_instead_of_its_edit(shares):
    shares.add(gib=10, peak_gib=2, observed_s=4 * DAY, idle_s=3 * DAY)

    assert shares.advice() == {"notebook": ("idle", 10, 30, ["kubectl delete pod/notebook -n default --timeout=5m"])}


def test_share_that_is_idle_only_by_a_short_observation_gets_its_size_and_no_stop(shares):
    shares.add("web-0", idle_s=60)

    assert shares.advice("--min-observation", "10s")["web-0"][1:] == (4, 30, [EDIT])


def test_share_that_was_never_used_is_idle_and_gets_no_size(shares):
    shares.add(peak_gib=0, compute_peak_percent=0, idle_s=2 * DAY)

    assert shares.advice() == {"notebook": ("idle", 40, 30, ["kubectl delete pod/notebook -n default --timeout=5m"])}


@pytest.mark.parametrize(("idle_s", "is_warned"), [(DAY - 1, False), (DAY, True)])
def test_only_idle_time_that_can_include_a_busy_neighbor_gets_a_warning(shares, idle_s, is_warned):
    shares.add(gib=8, peak_gib=6, idle_s=idle_s)

    text = "\n".join(shares.lines())

    assert ("notebook  idle" in text, "busy neighbor" in text) == (True, is_warned)


def test_claim_that_holds_all_compute_gets_fewer_cores(shares):
    shares.add(gib=8, peak_gib=6, cores=100)

    change = "use a copy of ResourceClaim notebook with `cores: 30`, and recreate pod notebook"
    assert shares.advice() == {"notebook": ("compute too large", 8, 30, [change])}


def test_claim_that_holds_all_compute_learns_how_to_become_resizable(shares):
    shares.add(gib=8, peak_gib=8, cores=100, compute_peak_percent=90)

    assert shares.advice()["notebook"][3] == [Mentions("72Gi left, but no compute", "first recreate the pod with fewer `cores`")]


def test_throttled_share_gets_more_cores(shares):
    shares.add(gib=8, peak_gib=6, compute_peak_percent=29, at_compute_limit_s=DAY // 4)

    assert shares.advice() == {"notebook": ("compute too tight", 8, 40, ["kubectl vgpu resize notebook -n default --cores 40"])}


def test_resized_pod_shrinks_without_a_restart(shares):
    shares.add(gib=8, peak_gib=10)
    shares.extend(32)

    assert shares.advice() == {
        "notebook": ("memory too large", 12, 31, ["kubectl vgpu resize notebook -n default --memory 12Gi"])
    }


def test_resized_pod_shrinks_below_its_own_claim_only_with_a_restart(shares):
    shares.add(gib=8)
    shares.extend(32)

    assert shares.advice()["notebook"][3] == [
        "kubectl vgpu resize notebook -n default --memory 8Gi",
        "use a copy of ResourceClaim notebook with `memory: 4Gi`, and recreate pod notebook",
    ]


@pytest.mark.parametrize("other", [{"peak_gib": 30}, {"peak_gib": 1, "observed_s": 60}, {"peak_gib": None}])
def test_replica_that_may_need_its_share_keeps_the_size_of_all(shares, other):
    shares.add("web-0")
    shares.add("web-1", **other)

    assert shares.advice() == {}


def test_tight_replica_gets_a_resize_and_no_edit(shares):
    shares.enlarge_gpu(160)
    shares.add("web-0", gib=8, peak_gib=1)
    shares.add("web-1", peak_gib=39)

    assert shares.advice() == {"web-1": ("memory too tight", 47, 30, ["kubectl vgpu resize web-1 -n default --memory 47Gi"])}


def test_replicas_that_all_need_the_same_size_get_one_command(shares):
    for name in ("web-0", "web-1"):
        shares.add(name, gib=8, peak_gib=7.9)

    assert [line for line in shares.lines("--context", "test") if "kubectl" in line] == [
        "    kubectl vgpu resize statefulset/web -n default --memory 10Gi --context=test"
    ]


def test_each_explanation_is_printed_once(shares):
    for name in ("a", "b", "c"):
        shares.add(name, gib=16, owner=shares.controller("StatefulSet", name))
        shares.terminal.objects["statefulsets"][-1]["metadata"]["annotations"] = {"meta.helm.sh/release-name": name}

    text = "\n".join(shares.lines())

    assert [text.count(words) for words in ("through the Helm release", "a direct one is undone", "stops first")] == [3, 1, 1]


def test_worker_groups_of_one_operator_are_sized_apart(shares):
    ray = {"apiVersion": "ray.io/v1", "kind": "RayCluster", "name": "ray", "uid": "ray", "controller": True}
    shares.add("small", gib=10, peak_gib=2, owner=ray, idle_s=2 * DAY)
    shares.add("large", gib=18, peak_gib=16, owner=ray)

    assert shares.advice() == {"small": ("idle, memory too large", 3, 30, [Mentions("in raycluster/ray", "memory: 3Gi")])}


def test_peak_on_an_oversubscribed_gpu_is_not_a_low_one(shares):
    shares.add(peak_gib=0.3)
    assert shares.advice()["notebook"][:2] == ("memory too large", 2)

    shares.terminal.objects["resourceslices"][0]["spec"]["devices"][0]["attributes"]["memoryRatio"] = {"int": 200}

    assert shares.lines() == ["No advice.", "No smaller memory, because NVML misses usage on an oversubscribed GPU: 1 share."]


@pytest.mark.parametrize(("log", "sizes"), [("CUDA error: out of memory", []), (OUT_OF_MEMORY, [11])])
def test_error_on_an_oversubscribed_gpu_gives_a_size_only_with_an_amount(shares, log, sizes):
    shares.terminal.objects["resourceslices"][0]["spec"]["devices"][0]["attributes"]["memoryRatio"] = {"int": 200}
    shares.add(gib=8, log=log)

    assert [gib for _, gib, _, _ in shares.advice().values()] == sizes


@pytest.mark.parametrize("lent", [{"memory_max_bytes": 20 * GIB}, {}], ids=["lending", "no longer lending"])
@pytest.mark.parametrize("log", ["ready", OUT_OF_MEMORY])
def test_borrowed_peak_does_not_become_a_larger_share(shares, lent, log):
    shares.add(gib=2, peak_gib=19.9, annotations=MAXIMUM, log=log, **lent)

    text = "\n".join(shares.lines())

    assert (shares.advice(), "A borrowed peak is no reason" in text) == ({}, True)
    assert ("Out of memory while borrowing: notebook" in text) == (log == OUT_OF_MEMORY)


@pytest.mark.parametrize(("peak_gib", "gib"), [(7.9, 10), (2, 3)])
def test_share_that_has_never_borrowed_is_sized_like_any(shares, peak_gib, gib):
    shares.add(gib=8, peak_gib=peak_gib, annotations=MAXIMUM)

    assert shares.advice()["notebook"][1] == gib


def test_share_that_fills_its_card_and_fails_learns_of_a_larger_one(shares):
    shares.terminal.objects["resourceslices"].append(slice_of("node-b", share_device(0, gib=140)))
    shares.add(gib=80, peak_gib=79.9, log="CUDA error: out of memory. Tried to allocate 6.00 GiB.")

    assert shares.advice()["notebook"][3] == [
        Mentions(
            "GPU 3 of node-a has 0Mi left", "GPU 0 of node-b has the most allocatable memory, 140Gi", "a second pod with 140Gi"
        )
    ]


def test_smaller_compute_keeps_the_resized_memory_and_is_no_command_beside_an_autoscaler(shares):
    shares.add(gib=8, peak_gib=30, cores=60, owner=shares.deployment("api"))
    shares.extend(32)
    shares.terminal.objects["horizontalpodautoscalers"] = []
    assert shares.advice()["notebook"][3] == [Mentions("kubectl set resources", "memory=40Gi", "cores=30")]

    spec = {"scaleTargetRef": {"kind": "Deployment", "name": "api"}, "maxReplicas": 3}
    shares.terminal.objects["horizontalpodautoscalers"] = [{"metadata": {"namespace": "default", "name": "api"}, "spec": spec}]

    assert shares.advice()["notebook"][3] == [Mentions("in deployment/api, set", "memory: 40Gi", "cores: 30")]


@pytest.mark.parametrize(("idle_s", "commands"), [(0, []), (2 * DAY, ["kubectl scale statefulset/web -n default --replicas=0"])])
def test_workload_is_stopped_only_if_all_replicas_are_idle(shares, idle_s, commands):
    shares.add("web-0", peak_gib=30, idle_s=2 * DAY)
    shares.add("web-1", peak_gib=30, idle_s=idle_s)

    assert shares.advice()["web-0"] == ("idle", 40, 30, commands)


def test_other_namespaces_need_the_flag(shares):
    shares.add("other", namespace="research")

    assert shares.lines() == ["No running pod has a GPU in namespace default; -A shows all namespaces."]
    assert shares.lines("-A")[1].startswith("research/pod/other  1     memory too large")


def test_commands_act_on_the_selected_cluster(shares):
    shares.add(peak_gib=30, idle_s=2 * DAY)

    assert shares.advice("--context", "my test")["notebook"][3] == [
        "kubectl delete pod/notebook -n default --timeout=5m '--context=my test'"
    ]


def test_history_of_an_earlier_pod_with_the_same_name_is_not_used(shares):
    shares.add()
    shares.terminal.objects["pods"][1]["metadata"]["uid"] = "newer"

    assert shares.advice() == {}


def test_tenant_who_cannot_list_all_namespaces_is_told_so(shares):
    done = shares.type("-A", hidden=["pods"])

    assert (done.returncode, "cannot list resource" in done.stderr) == (1, True)


def test_idle_replica_beside_a_busy_one_frees_nothing(shares):
    shares.add("web-0", gib=8, peak_gib=6)
    shares.add("web-1", gib=8, peak_gib=6, idle_s=2 * DAY)
    shares.add("notebook")

    lines = shares.lines()

    assert lines[2] == "web-1     idle              8Gi, 30 %   6.0 GiB, 25 %  2d    8Gi, 30 %  -"
    assert "Advice for 2 of 3 shares frees 36Gi: 0.2 GPUs." in lines
    assert shares.found()[1]["frees"] == {"memory_bytes": 0, "cores_percent": 0}


@pytest.mark.parametrize("history", [{"compute_peak_percent": None, "idle_s": None}, {"compute_peak_percent": 1, "idle_s": DAY}])
def test_share_with_unknown_utilization_gets_only_its_memory_sized(shares, history):
    """The second history is what the monitor keeps while its queries of NVML fail."""
    shares.add("web-0", compute_used_percent=None, **history)

    assert shares.advice() == {"web-0": ("memory too large", 4, 30, [EDIT])}
    assert shares.lines()[-1] == "No advice on compute, because utilization is not measured, as with MIG or MPS: 1 share."


def test_tenant_sees_the_age_of_the_observed_time(shares):
    for name, observed_s in (("new", 25), ("old", DAY)):
        _, own = shares.add(name, observed_s=observed_s)
        reading = ClaimReading(pod=name, pod_uid=name, container="main", part=shares.uses[-1].parts[0])
        data = json.loads(encode_data([reading], time_s=time.time() - 7 * 60))
        own["status"]["devices"] = [{"driver": "manager.nvidia.com", "pool": "node-a", "device": "vgpu-3", "data": data}]

    printed = shares.type(hidden=["pods"]).stdout

    assert printed == Mentions("frees 36Gi.", "The peaks cover at least 1d, as of 7m ago.", "1 share (25s at most, as of 7m ago)")


@pytest.mark.parametrize(("policy", "sizes"), [({}, []), ({"restartPolicy": "Always"}, [4, 4])], ids=["init", "sidecar"])
def test_share_of_a_pod_whose_init_container_has_a_gpu_keeps_its_memory(shares, policy, sizes):
    pod, _ = shares.add()
    pod["spec"]["initContainers"] = [{"name": "load", "resources": {"claims": [{"name": "gpu"}]}, **policy}]
    shares.uses.append(replace(shares.uses[0], container="load"))

    assert [advice["suggested"]["memory_bytes"] / GIB for advice in shares.found()] == sizes


def _budget(shares, memory):
    labels = {"manager.nvidia.com/gpu-memory-budget": memory} if memory else {}
    shares.terminal.objects["namespaces"] = [{"metadata": {"name": "default", "labels": labels}}]


def test_deployment_that_keeps_its_old_pod_gets_its_edit_and_no_other_strategy_on_a_full_gpu(shares):
    _budget(shares, "80Gi")
    shares.add("api", gib=60, peak_gib=20.5, owner=shares.deployment("api"))
    shares.add("other", gib=20, peak_gib=17)

    assert shares.lines("--context=test")[3:5] == [
        "Edit the workload, and your copy of its manifest. No pod stops until its successor is ready.",
        "    kubectl set resources deployment/api -n default -c main --limits=manager.nvidia.com/memory=25Gi --context=test",
    ]


def test_deployment_that_stops_an_old_pod_first_gets_words(shares):
    shares.add("api", owner=shares.deployment("api", replicas=4))

    assert [(action["effect"], action["command"]) for action in shares.found()[0]["actions"]] == [("restart", "")]


@pytest.mark.parametrize(("budget", "size"), [("47Gi", "47Gi"), ("45Gi", "45Gi")])
def test_resize_stays_within_the_budget(shares, budget, size):
    _budget(shares, budget)
    shares.add("api", peak_gib=39)

    assert shares.advice()["api"][3] == [f"kubectl vgpu resize api -n default --memory {size}"]


def test_share_that_only_the_budget_holds_back_could_borrow(shares):
    _budget(shares, "43Gi")
    shares.add("api", peak_gib=39, owner=shares.deployment("api"))

    assert shares.lines()[3:10] == [
        "These shares have no room to grow.",
        "  api: make room for 47Gi.",
        "    GPU 3 of node-a has 40Gi left.",
        "    The namespace's GPU budget has 3Gi left.",
        "    Shrink or stop another pod of the namespace, or ask an administrator to raise the budget.",
        "    It could borrow the missing memory with `manager.nvidia.com/max-memory: 47Gi`.",
        Mentions("Borrowing must be enabled on its node, and a borrower is killed when a share needs its memory"),
    ]


@pytest.mark.parametrize(
    ("container", "has_note"),
    [
        ({"image": "jellyfin/jellyfin:10"}, False),
        ({"image": "tensorflow/tensorflow:2.19.0-gpu"}, True),
        ({"env": [{"name": "TF_CPP_MIN_LOG_LEVEL", "value": "2"}]}, True),
        ({"image": "tensorflow/serving", "env": [{"name": "TF_FORCE_GPU_ALLOW_GROWTH", "value": "true"}]}, False),
    ],
)
def test_only_tensorflow_is_told_that_it_fills_any_share(shares, container, has_note):
    pod, _ = shares.add(gib=8, peak_gib=7.9)
    pod["spec"]["containers"][0] |= container

    lines = shares.lines()

    assert lines[1] == Mentions("memory too tight")
    assert ("TensorFlow fills any share by default, so it always looks tight: docs/use/right-size.md." in lines) == has_note


def test_only_a_framework_that_fills_a_whole_gpu_is_told_so(shares):
    pod = shares.add_classic("llm", peak_gib=72)
    assert [line for line in shares.lines() if "at startup" in line] == []

    pod["spec"]["containers"][0]["image"] = "vllm/vllm-openai:v0.11.0"

    assert shares.lines()[-1] == "vLLM fills a whole GPU at startup, so it never looks too large: docs/use/right-size.md."
