"""The web page gives the same cause as `why`, with or without a node, to a tenant and to an administrator."""

from datetime import UTC, datetime

import pytest

from vgpu_kube.scheduling import holds
from vgpu_testkit.kubectl.api_server import ApiServer
from vgpu_testkit.kubectl.documents import CLASSES, our_pod, share_device, slice_of
from vgpu_testkit.kubectl.extended import extension_config
from vgpu_testkit.kubectl.in_process import waiting_on_page
from vgpu_testkit.kubectl.tenant import NO_ROOM

TAINTED = "0/1 nodes are available: 1 node(s) had untolerated taint(s)."
TAINT = {"key": "team", "value": "ml", "effect": "NoSchedule"}
ROLLOUT = "the rolling update of Deployment default/web has no room for the new pod beside its predecessor default/old"
NO_GPU = "no GPU has room for 50Gi"
TOO_LARGE = "container main needs 50Gi"
NOT_CREATED = "its ResourceClaim has not been created from the template share"
NO_TEMPLATE = "its ResourceClaimTemplate share does not exist in the namespace default"

for_both_users = pytest.mark.parametrize("is_administrator", [False, True], ids=["tenant", "administrator"])


def rollout(tenant, name="web", suffix="", **spec):
    web = tenant.workload("Deployment", name, 50, replicas=1, **spec)
    tenant.running(f"old{suffix}", 50, tenant.revision(web, 1, 50))
    tenant.pending(f"new{suffix}", 50, NO_ROOM, tenant.revision(web, 2, 50))


def rollout_that_stops_first(tenant):
    rollout(tenant, strategy={"rollingUpdate": {"maxSurge": 0, "maxUnavailable": 1}})


def full_gpu(tenant):
    tenant.running("old", 50)
    return tenant.pending("new", 50, NO_ROOM)


def missing_toleration(tenant):
    tenant.objects["nodes"][0]["spec"] = {"taints": [TAINT]}
    tenant.running("old", 8, tolerations=[TAINT])
    tenant.pending("new", 8, "0/2 nodes are available: 1 node(s) had untolerated taint(s), 1 cannot allocate all claims.")


def held_node(tenant):
    tenant.objects["nodes"][0]["spec"] = {"taints": [{"key": holds.KEY, "value": "1234", "effect": "NoSchedule"}]}
    now = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    tenant.warn(tenant.running("old", 8), holds.REASON_PREEMPTED, "preempted on node node-a", lastTimestamp=now)
    tenant.pending("new", 8, TAINTED)


def preempting(tenant):
    tenant.warn(full_gpu(tenant), holds.REASON_PREEMPTING, "it preempts 1 pod")
    tenant.objects["events"][-1]["type"] = "Normal"


def deleted_claim(tenant):
    tenant.pending("new", 8, "")
    tenant.objects["resourceclaims"].clear()


def missing_claim(tenant):
    spec = {"containers": [], "resourceClaims": [{"name": "main", "resourceClaimName": "shared"}]}
    tenant.add("Pod", "new", spec=spec, status={"phase": "Pending"})


def expired_events(tenant):
    tenant.pending("new", 8, "0/1 nodes are available: 1 node(s) didn't have free ports for the requested pod ports.")


def companion(tenant):
    full_gpu(tenant)
    tenant.objects["resourceclaims"][-1]["spec"]["devices"]["config"] = [extension_config(pod="old")]


def uncreated_claim(tenant):
    pod = tenant.unclaimed("new", 50)
    pod["spec"]["resourceClaims"][0]["resourceClaimTemplateName"] = "share"
    tenant.objects["resourceclaimtemplates"][-1]["metadata"]["name"] = "share"
    return pod


def uncreated_claim_of_short_form(tenant):
    tenant.unclaimed("new", 8)


def rejected_claim_on_full_gpu(tenant):
    tenant.running("old", 50)
    tenant.warn(uncreated_claim(tenant), "FailedResourceClaimCreation", "failed calling webhook")


def unreadable_template(tenant):
    uncreated_claim(tenant)
    tenant.objects["resourceclaimtemplates"] = None


def missing_template(tenant):
    uncreated_claim(tenant)
    tenant.objects["resourceclaimtemplates"].clear()


def uncreated_and_missing_claim(tenant):
    uncreated_claim(tenant)["spec"]["resourceClaims"].append({"name": "second", "resourceClaimName": "shared"})


def missing_claim_beyond_the_budget(tenant):
    tenant.set_budget(memory="4Gi")
    uncreated_and_missing_claim(tenant)


def uncreated_claim_of_another_driver(tenant):
    full_gpu(tenant)["spec"]["resourceClaims"].append({"name": "nic", "resourceClaimTemplateName": "share"})
    tenant.add("ResourceClaimTemplate", "share", spec={"spec": {"devices": {"requests": []}}})


def scheduled(tenant):
    pod = tenant.running("new", 8)
    pod["status"] |= {"phase": "Pending", "conditions": []}
    return pod


def stale_allocation(tenant):
    tenant.warn(scheduled(tenant), "VgpuStaleAllocation", "claim new-main was allocated again")


def unallocated_claim(tenant):
    tenant.pending("new", 8, "", nodeName="node-a")


def missing_image(tenant):
    state = {"waiting": {"reason": "ErrImagePull", "message": "not found"}}
    scheduled(tenant)["status"]["containerStatuses"] = [{"name": "main", "state": state}]


def unregistered_driver(tenant):
    message = "DRA driver manager.nvidia.com is not registered"
    tenant.warn(scheduled(tenant), "FailedPrepareDynamicResources", message, lastTimestamp="2100-01-01T00:00:00Z")


def warning_about_the_claim(tenant):
    scheduled(tenant)
    tenant.warn(tenant.objects["resourceclaims"][-1], "VgpuPrepareRefused", "its GPU is in use")


def set_up(tenant, arrange, *, is_administrator):
    cluster = {"nodes": [{"metadata": {"name": "node-a"}}], "deviceclasses": list(CLASSES), "devicetaintrules": []}
    tenant.objects |= cluster | {"resourceslices": [slice_of("node-a", share_device(0))]}
    arrange(tenant)
    if is_administrator:
        tenant.terminal.hidden = []
        tenant.objects["pods"].append(our_pod("dra-plugin", node="node-a", port=9401))
    else:
        for resource in (*cluster, "resourceslices"):
            del tenant.objects[resource]


@for_both_users
@pytest.mark.parametrize(
    ("arrange", "for_tenant", "for_administrator"),
    [
        (rollout, ROLLOUT, ROLLOUT),
        (rollout_that_stops_first, NO_GPU, ROLLOUT),
        (full_gpu, NO_GPU, TOO_LARGE),
        (missing_toleration, "it lacks a toleration", "it cannot be scheduled to any GPU node"),
        (held_node, "pod old was preempted", "it cannot be scheduled to any GPU node"),
        (preempting, "it preempts 1 pod", TOO_LARGE),
        (deleted_claim, *["the ResourceClaim that Kubernetes generated for it was deleted"] * 2),
        (missing_claim, *["its ResourceClaim shared does not exist in the namespace default"] * 2),
        (expired_events, "the room is unknown", "Kubernetes reports: 0/1 nodes"),
        (companion, NO_GPU, TOO_LARGE),
        (uncreated_claim, NOT_CREATED, NOT_CREATED),
        (uncreated_claim_of_short_form, *["its ResourceClaim has not been created yet"] * 2),
        (rejected_claim_on_full_gpu, NOT_CREATED, NOT_CREATED),
        (unreadable_template, NOT_CREATED, NOT_CREATED),
        (missing_template, NO_TEMPLATE, NO_TEMPLATE),
        (uncreated_and_missing_claim, *["its ResourceClaim shared does not exist in the namespace default"] * 2),
        (missing_claim_beyond_the_budget, *["its ResourceClaim shared does not exist in the namespace default"] * 2),
        (uncreated_claim_of_another_driver, NOT_CREATED, NOT_CREATED),
        (stale_allocation, *["its claim new-main was allocated again"] * 2),
        (unallocated_claim, *["its generated claim is not allocated"] * 2),
        (missing_image, *["container main is waiting: ErrImagePull"] * 2),
        (unregistered_driver, *["dra-plugin is not registered with kubelet"] * 2),
        (warning_about_the_claim, *["Kubernetes reports: VgpuPrepareRefused"] * 2),
    ],
    ids=lambda value: getattr(value, "__name__", ""),
)
def test_page_and_why_give_one_cause(tenant, arrange, for_tenant, for_administrator, is_administrator):
    set_up(tenant, arrange, is_administrator=is_administrator)

    on_page, of_why = (
        reasons[0].partition("; ")[0] for reasons in (waiting_on_page(tenant.terminal)["default/new"], tenant.why("new"))
    )

    assert on_page == of_why
    assert on_page.startswith(for_administrator if is_administrator else for_tenant)


@for_both_users
@pytest.mark.parametrize("arrange", [full_gpu, uncreated_claim])
def test_pod_that_is_being_deleted_does_not_wait_for_a_gpu(tenant, arrange, is_administrator):
    deletion = {"deletionTimestamp": "2026-01-01T00:00:00Z", "finalizers": ["example.com/keep"]}
    set_up(tenant, lambda tenant: arrange(tenant)["metadata"].update(deletion), is_administrator=is_administrator)

    assert tenant.why("new") == ["it stays Terminating until its finalizers are removed by their controllers: example.com/keep"]
    assert waiting_on_page(tenant.terminal) == {}


def test_template_of_a_namespace_that_the_user_cannot_read_is_not_called_missing(tenant):
    tenant.terminal.hidden.remove("pods")
    tenant.running("old", 8)
    uncreated_claim(tenant)["metadata"]["namespace"] = "other"

    assert waiting_on_page(tenant.terminal) == {"other/new": [NOT_CREATED]}


@pytest.mark.parametrize("arrange", [rollout, missing_toleration])
def test_page_prints_no_command_that_changes_a_workload(tenant, arrange):
    tenant.objects["nodes"] = [{}]
    arrange(tenant)
    del tenant.objects["nodes"]

    reasons = waiting_on_page(tenant.terminal)["default/new"]

    assert (bool(reasons), "kubectl patch" in str(reasons), "maxSurge" in str(reasons)) == (True, False, False)


def test_more_stalled_rollouts_need_no_more_requests(tenant, monkeypatch):
    paths, answer, counts = [], ApiServer.answer, []
    monkeypatch.setattr(ApiServer, "answer", lambda server, path: paths.append(path) or answer(server, path))
    for numbers in (range(6), range(6, 30)):
        for number in numbers:
            rollout(tenant, f"web{number}", str(number))
        paths.clear()
        stalled = [
            reasons for reasons in waiting_on_page(tenant.terminal).values() if reasons[0].startswith("the rolling update")
        ]
        counts.append((len(stalled), len(paths)))

    assert counts == [(6, counts[0][1]), (30, counts[0][1])]
    assert paths


def test_more_pods_without_their_template_need_no_more_requests(tenant, monkeypatch):
    paths, answer, counts = [], ApiServer.answer, []
    monkeypatch.setattr(ApiServer, "answer", lambda server, path: paths.append(path) or answer(server, path))
    for numbers in (range(2), range(2, 10)):
        for number in numbers:
            tenant.unclaimed(f"new{number}", 8)
        tenant.objects["resourceclaimtemplates"].clear()
        paths.clear()
        lacking = [
            reasons for reasons in waiting_on_page(tenant.terminal).values() if reasons[0].startswith("its ResourceClaimTemplate")
        ]
        counts.append((len(lacking), len(paths)))

    assert counts == [(2, counts[0][1]), (10, counts[0][1])]
