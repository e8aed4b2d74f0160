"""Advice that changes a pod template charges the budget for every replica, and for the rollout."""

import re

import pytest

from vgpu_kubectl.features.resize.lasting import explain_change
from vgpu_kubectl.features.resize.lookup import find_target
from vgpu_kubectl.features.resize.policy.wanted import RequestedTotals
from vgpu_testkit.kubectl.in_process import opened_api
from vgpu_testkit.kubectl.recommending import GIB, Shares
from vgpu_testkit.kubectl.resizing import UID, config_entry, extension_of_notebook
from vgpu_testkit.kubectl.tenant import Tenant
from vgpu_testkit.messages import Mentions

ERROR = "torch.OutOfMemoryError: CUDA out of memory. Tried to allocate 18.00 GiB."  # 32Gi fit that
SURGING = {"strategy": {"rollingUpdate": {"maxSurge": 1, "maxUnavailable": 0}}}


def replicas(terminal, *, running=4, memory="80Gi", **spec):
    """The Deployment `api` has four replicas of 8Gi. The first has run out of memory."""
    shares = Shares(terminal)
    shares.enlarge_gpu(400)
    terminal.objects["namespaces"] = [
        {"metadata": {"name": "default", "labels": {"manager.nvidia.com/gpu-memory-budget": memory}}}
    ]
    owner = shares.deployment("api", replicas=4, **spec)
    for number in range(running):
        shares.add(f"api-{number}", gib=8, cores=10, peak_gib=7.9, owner=owner, log="ready" if number else ERROR)
    shares.publish()
    return shares


def of_recommend(shares):
    (advice,) = (advice for advice in shares.found() if advice["pod"] == "api-0")
    return " ".join(action["change"] for action in advice["actions"])


def of_why(shares):
    return " ".join(Tenant.why(shares, "api-0"))


def of_resize(shares):
    with opened_api(shares.terminal) as api:
        return explain_change(api, find_target(api, "api-0", "main"), RequestedTotals(32 * GIB, None))


@pytest.mark.parametrize("advice", [of_recommend, of_why, of_resize])
class TestEachCommand:
    @pytest.mark.parametrize("running", [4, 1])
    def test_growth_of_all_replicas_must_fit(self, terminal, advice, running):
        assert advice(replicas(terminal, running=running)) == Mentions(
            "at most 20Gi fits for each of 4 replicas: the namespace's GPU budget is 80Gi and would have to be 128Gi"
        )

    def test_growth_that_just_fits_needs_no_budget(self, terminal, advice):
        text = advice(replicas(terminal, memory="128Gi"))

        assert ("memory: 32Gi" in text, "budget" in text) == (True, False)

    def test_strategy_stays_if_the_budget_is_too_small_anyway(self, terminal, advice):
        text = advice(replicas(terminal, **SURGING))

        assert ("would have to be 128Gi" in text, "maxSurge" in text) == (True, False)

    @pytest.mark.parametrize(("memory", "is_patched"), [("135Gi", True), ("160Gi", False)])
    def test_last_old_pod_must_fit_beside_the_new_ones(self, terminal, advice, memory, is_patched):
        text = advice(replicas(terminal, memory=memory, **SURGING))

        assert ("memory: 32Gi" in text, "budget does not have it, so set maxSurge: 0" in text) == (True, is_patched)

    def test_resize_of_a_replica_ends_with_the_rollout(self, terminal, advice):
        shares = replicas(terminal, memory="128Gi")
        extension, companion = extension_of_notebook("more", gib=2, cores=1)
        extension["spec"]["devices"]["config"] = [config_entry(pod="api-1", pod_uid=UID, container="main")]
        terminal.objects["pods"][2]["metadata"]["uid"] = UID
        terminal.objects["resourceclaims"].append(extension)
        terminal.objects["pods"].append(companion)

        text = advice(shares)

        assert ("memory: 32Gi" in text, "budget" in text) == (True, False)

    def test_resize_of_another_deployment_with_a_similar_name_stays_charged(self, terminal, advice):
        shares = replicas(terminal, memory="137Gi")
        shares.add("api-cache-0", gib=8, cores=10, peak_gib=4, owner=shares.deployment("api-cache", replicas=1))
        shares.publish()
        extension, companion = extension_of_notebook("more", gib=2, cores=1)
        extension["spec"]["devices"]["config"] = [config_entry(pod="api-cache-0", pod_uid=UID, container="main")]
        terminal.objects["pods"][-1]["metadata"]["uid"] = UID
        terminal.objects["resourceclaims"].append(extension)
        terminal.objects["pods"].append(companion)

        assert advice(shares) == Mentions("32512Mi")


@pytest.mark.parametrize("advice", [of_recommend, of_why])
@pytest.mark.parametrize(("memory", "sizes"), [("49Gi", []), ("55Gi", ["31Gi"]), ("56Gi", ["32Gi"])])
def test_resize_stays_within_the_budget(terminal, advice, memory, sizes):
    assert re.findall(r"(?:--memory|resize it to) (\w+)", advice(replicas(terminal, memory=memory))) == sizes


def test_why_prints_each_of_two_commands_on_its_own_line(terminal):
    replicas(terminal, memory="135Gi", **SURGING)

    lines = terminal.type("why", "api-0").stdout.splitlines()

    assert [line.partition(" -n ")[0] for line in lines if line.startswith("    ")] == [
        "    kubectl patch deployment/api",
        "    kubectl set resources deployment/api",
    ]


def test_smaller_share_for_a_blocked_replica_fits_all_replicas(terminal):
    tenant = Tenant(terminal)
    tenant.set_budget(memory="80Gi")
    revision = tenant.revision(tenant.workload("Deployment", "api", 32, replicas=8), 1, 32)
    for name in ("api-1-a", "api-1-b"):
        tenant.running(name, 32, revision)
    tenant.unclaimed("api-1-c", 32, revision)

    assert tenant.why("api-1-c")[1] == Mentions("if a smaller share is enough", "memory=10Gi")
