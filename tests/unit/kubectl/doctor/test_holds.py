"""`doctor`, `top` and `why` know a GPU that preemption holds from a drained one. Its node taint harms no neighbor."""

import json
from datetime import UTC, datetime

import pytest

from vgpu_kubectl.commands.why import why
from vgpu_testkit.kubectl.api_server import ApiHandler
from vgpu_testkit.kubectl.documents import our_pod, waiting_claim
from vgpu_testkit.kubectl.in_process import json_output
from vgpu_testkit.kubectl.mixed_cluster import DESCHEDULER_POLICIES, HOLD_KEY, descheduler
from vgpu_testkit.kubectl.terminal import PENDING
from vgpu_testkit.messages import Mentions

HELD = "note: these GPUs are held for a pod that preempts others, until those have terminated: node-a/3"
DELETE = "`kubectl delete devicetaintrules vgpu-preemption-gpu-3 vgpu-preemption-vgpu-3`"


def _rules(uid, since="2026-01-01T00:00:00Z"):
    taint = {"key": HOLD_KEY, "value": uid, "effect": "NoSchedule", "timeAdded": since}
    return [
        {
            "metadata": {"name": f"vgpu-preemption-{device}"},
            "spec": {"deviceSelector": {"driver": "manager.nvidia.com", "pool": "node-a", "device": device}, "taint": taint},
        }
        for device in ("gpu-3", "vgpu-3")
    ]


@pytest.fixture
def controller(mixed):
    """The Deployment of a controller that preempts. The pod `trainer` waits."""
    pod = our_pod("controller", node="cpu", port=9407)
    pod["spec"]["containers"][0]["env"] = [{"name": "VGPU_PREEMPTION", "value": "true"}]
    pod["spec"]["tolerations"] = [{"key": HOLD_KEY, "operator": "Exists"}]
    mixed.objects["deployments"] = [{"metadata": pod["metadata"], "spec": {"replicas": 1, "template": pod}}]
    mixed.objects["pods"].append({**PENDING, "metadata": dict(PENDING["metadata"])})
    mixed.objects["resourceclaims"].append(waiting_claim(memory="8Gi", cores="10"))
    return mixed.objects["deployments"][0]


@pytest.mark.usefixtures("controller")
def test_old_hold_of_a_waiting_pod_is_a_note(mixed):
    mixed.objects["devicetaintrules"] = _rules("trainer")

    assert mixed.findings() == mixed.findings("node-a") == [HELD]
    assert mixed.findings("node-b") == []


@pytest.mark.parametrize(
    "change",
    [
        pytest.param(lambda pod: pod["metadata"].update(uid="recreated"), id="gone"),
        pytest.param(lambda pod: pod["metadata"].update(deletionTimestamp="2026-01-01T00:00:00Z"), id="terminating"),
        pytest.param(lambda pod: pod.update(spec={**pod["spec"], "nodeName": "node-b"}), id="bound"),
    ],
)
@pytest.mark.usefixtures("controller")
def test_hold_whose_pod_no_longer_waits_is_wrong_unless_it_is_new(mixed, change):
    change(mixed.objects["pods"][-1])
    mixed.objects["devicetaintrules"] = _rules("trainer")

    assert mixed.findings() == [Mentions("wrong:", "whose pod no longer waits: node-a/3 →", DELETE)]

    mixed.objects["devicetaintrules"] = _rules("trainer", since=datetime.now(UTC).replace(year=2100).isoformat())
    assert mixed.findings() == [HELD]


@pytest.mark.usefixtures("controller")
def test_hold_that_is_handed_over_while_doctor_runs_is_not_reported(mixed, monkeypatch):
    rules = mixed.objects["devicetaintrules"] = _rules("bound-meanwhile")
    monkeypatch.setattr(ApiHandler, "log_request", lambda handler, _: "spec.nodeName%3D" in handler.path and rules.clear())

    assert (mixed.findings(), rules) == ([], [])


def test_hold_without_a_controller_is_wrong(mixed, controller):
    mixed.objects["devicetaintrules"] = _rules("trainer")
    controller["spec"]["replicas"] = 0

    assert mixed.findings() == [Mentions("wrong:", "that no controller completes: node-a/3 →", DELETE)]


@pytest.mark.usefixtures("controller")
def test_user_without_all_pods_gets_no_verdict_on_a_hold(mixed):
    mixed.objects["devicetaintrules"], mixed.hidden = _rules("of-another-namespace"), ["pods"]

    assert Mentions(HELD, "was not checked") in mixed.findings()
    assert mixed.findings("", "wrong") == []


def test_top_shows_a_hold_and_a_drain_differently(mixed):
    mixed.objects["devicetaintrules"] = _rules("trainer")
    assert "default/notebook (held for preemption)\n" in mixed.type("top", "-A").stdout

    mixed.objects["devicetaintrules"][1]["metadata"]["name"] = "repair"

    assert "default/notebook unschedulable: DeviceTaintRule repair\n" in mixed.type("top", "-A").stdout


@pytest.mark.usefixtures("controller")
def test_why_tells_the_pod_of_a_hold_and_its_neighbor_apart(mixed):
    mixed.node("node-a")["status"]["allocatable"] = {"pods": "10"}
    mixed.objects["devicetaintrules"] = _rules("trainer")
    own = json_output(mixed, why, pod="trainer")["reasons"]
    mixed.objects["devicetaintrules"] = _rules("another")
    foreign = json_output(mixed, why, pod="trainer")["reasons"]

    assert own[0] == "GPUs of node node-a are held for it, until the pods that it preempts have terminated"
    assert Mentions("unschedulable") not in own
    assert Mentions("node-a, GPU 3 (held for preemption); a hold ends when", "`kubectl vgpu doctor`") in foreign


@pytest.mark.parametrize("kind", ["CronJob", "Deployment"])
def test_descheduler_is_wrong_only_if_it_evicts_for_a_hold_and_preemption_is_installed(mixed, controller, kind):
    for workload, config_map in (descheduler(name, kind) for name in DESCHEDULER_POLICIES):
        mixed.objects[f"{kind.lower()}s"].append(workload)
        mixed.objects["configmaps"].append(config_map)

    assert mixed.findings() == [
        Mentions(
            f"wrong: the descheduler's policy in the ConfigMap kube-system/{name} evicts", f"→ add {HOLD_KEY} to excludedTaints"
        )
        for name in ("evicts-by-default", "evicts-when-included", "evicts-with-another-exclusion")
    ]

    controller["spec"]["template"]["spec"]["containers"][0]["env"] = []
    assert mixed.findings() == []


@pytest.mark.parametrize(
    ("enabled", "resource", "is_wrong"),
    [
        ("HighNodeUtilization", "nvidia.com/gpu", True),
        ("HighNodeUtilization", "cpu", False),
        ("RemoveDuplicates", "nvidia.com/gpu", False),
    ],
)
def test_descheduler_that_measures_nodes_by_gpu_requests_is_wrong(mixed, enabled, resource, is_wrong):
    workload, config_map = descheduler("excluded")
    profile = {
        "pluginConfig": [{"name": "HighNodeUtilization", "args": {"thresholds": {resource: 50}}}],
        "plugins": {"balance": {"enabled": [enabled]}},
    }
    config_map["data"]["policy.yaml"] = json.dumps({"kind": "DeschedulerPolicy", "profiles": [profile]})
    mixed.objects["cronjobs"].append(workload)
    mixed.objects["configmaps"].append(config_map)

    expected = Mentions("wrong:", "kube-system/excluded takes full GPU nodes for empty", "→ disable HighNodeUtilization")
    assert mixed.findings() == [expected] * is_wrong


@pytest.mark.usefixtures("controller")
def test_unreadable_cron_jobs_are_a_note(mixed):
    mixed.objects["cronjobs"] = None

    assert mixed.findings() == [Mentions("note: the descheduler's", "were not checked", "permission")]


def test_our_workload_without_the_toleration_is_wrong(mixed, controller):
    controller["spec"]["template"]["spec"]["tolerations"] = [{"key": "nvidia.com/gpu", "operator": "Exists"}]

    assert mixed.findings() == [Mentions("wrong: these workloads do not tolerate", "pods: controller →", HOLD_KEY)]
