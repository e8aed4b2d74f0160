"""`why` for a tenant whose pod or claim a GPU budget or a ResourceQuota rejects."""

import pytest

from vgpu_testkit.kubectl.documents import Object, waiting_claim
from vgpu_testkit.kubectl.tenant import MEMORY, Tenant
from vgpu_testkit.messages import Mentions

DENIED = 'admission webhook "memory-budget.manager.nvidia.com" denied the request: namespace default is limited to 110 GiB'
STRATEGY = Mentions("maxSurge: 0", "risk")
RETRY = Mentions("to retry as soon as the cause is gone", "kubectl annotate pod/new")
DEVICES = "vgpu-manager.deviceclass.resource.k8s.io/devices"


def rollout(tenant: Tenant, *old_gib: int, new_gib: int) -> Object:
    """The new ReplicaSet of the Deployment `web`. Beside its old pods, `other` has 46Gi."""
    web = tenant.workload("Deployment", "web", new_gib, replicas=len(old_gib))
    old = tenant.revision(web, 1, old_gib[0])
    for number, gib in enumerate(old_gib):
        tenant.running(f"old-{number}", gib, old)
    tenant.running("other", 46)
    return tenant.revision(web, 2, new_gib)


def quota(tenant: Tenant, key: str, *, used: str, hard: str) -> str:
    """The message with which it rejects."""
    tenant.add("ResourceQuota", "gpus", spec={"hard": {key: hard}}, status={"used": {key: used}})
    return f"is forbidden: exceeded quota: gpus, requested: {key}=…, used: {key}={used}, limited: {key}={hard}"


def test_budget_that_the_predecessor_holds_comes_first_with_the_strategy(tenant: Tenant) -> None:
    tenant.set_budget(memory="110Gi")
    tenant.warn(tenant.unclaimed("new", 25, rollout(tenant, 60, new_gib=25)), "FailedResourceClaimCreation", DENIED)

    assert tenant.why("new") == [
        "it waits for the GPU budget of its namespace: it requests 25Gi of GPU memory, and 106Gi of 110Gi are in use "
        "(old-0 60Gi, other 46Gi)",
        Mentions(
            "the rolling update of Deployment default/web has no quota for the new pod beside its predecessor default/old-0",
            "maxSurge: 0",
            "risk",
        ),
    ]


@pytest.mark.parametrize(
    ("old_gib", "new_gib", "remedy"),
    [
        ((30, 30), 30, Mentions("maxSurge: 0 and")),
        ((30, 30), 32, Mentions("does not hold all that the new one needs", "resize the old pods")),
        ((10, 50), 32, Mentions("default/old-0, default/old-1", "does not hold all that the new one needs")),
        ((30, 30), 34, Mentions("not fully measured, so a smaller share could harm them", "ask an administrator")),
    ],
)
def test_old_pods_are_stopped_only_if_each_holds_what_a_new_one_needs(
    tenant: Tenant, old_gib: tuple[int, ...], new_gib: int, remedy: str
) -> None:
    tenant.set_budget(memory="110Gi")
    tenant.unclaimed("new", new_gib, rollout(tenant, *old_gib, new_gib=new_gib))

    assert tenant.why("new")[1] == remedy


@pytest.mark.parametrize(
    ("budget", "cause", "remedy"),
    [
        ({"memory": "47616Mi"}, "46Gi of 47616Mi", f"if a smaller share is enough, set `{MEMORY}: 512Mi`"),
        ({"memory": "46Gi"}, "46Gi of 46Gi", "stop or shrink other pods, or ask an administrator to raise the limit"),
        ({"memory": "4Gi"}, "8Gi of GPU memory, and the limit is 4Gi", "ask an administrator"),
        ({"cores": "15"}, "of a GPU, and 10 % of 15 %", "if a smaller share is enough, set `manager.nvidia.com/cores: 5`"),
        ({"memory": "50Gi", "cores": "10"}, "(other 46Gi); it requests 10 % of the compute", "stop or shrink"),
    ],
)
def test_smaller_share_is_advised_only_if_one_fits(tenant: Tenant, budget: dict[str, str], cause: str, remedy: str) -> None:
    tenant.set_budget(**budget)
    tenant.running("other", 46)
    tenant.unclaimed("new", 8)

    found = tenant.why("new")

    assert (cause in found[0], found[1][: len(remedy)]) == (True, remedy)


def test_smaller_share_fits_the_budget_for_all_replicas(tenant: Tenant) -> None:
    tenant.set_budget(memory="80Gi")
    tenant.running("other", 60)
    tenant.unclaimed("api-1-a", 32, tenant.revision(tenant.workload("Deployment", "api", 32, replicas=4), 1, 32))

    assert tenant.why("api-1-a")[1] == Mentions("if a smaller share is enough", "kubectl set resources", "memory=5Gi")


def test_pending_pod_of_a_stateful_set_is_deleted_after_the_change(tenant: Tenant) -> None:
    tenant.set_budget(memory="50Gi")
    tenant.running("other", 46)
    tenant.unclaimed("db-0", 8, tenant.workload("StatefulSet", "db", 8))

    assert tenant.why("db-0")[1] == Mentions("set resources statefulset/db", "4Gi && kubectl delete pod/db-0 -n default")


def test_budget_is_followed_until_it_has_room_again(tenant: Tenant) -> None:
    tenant.set_budget(memory="50Gi")
    other = tenant.running("other", 46)
    tenant.warn(tenant.unclaimed("new", 8), "FailedResourceClaimCreation", DENIED)
    other["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z"
    assert tenant.why("new")[1:3] == ["it will fit once these pods have terminated: other"]

    tenant.objects["resourceclaims"].clear()
    assert tenant.why("new")[:2] == [
        "the GPU budget of its namespace rejected it, but has room for it now, so it starts within a minute"
    ]

    del tenant.objects["resourceclaims"]
    assert tenant.why("new")[:2] == [Mentions("it waits for the GPU budget", DENIED)]


def test_budget_with_room_is_no_cause(tenant: Tenant) -> None:
    tenant.set_budget(memory="54Gi")
    tenant.running("other", 46)
    tenant.unclaimed("new", 8)

    assert tenant.why("new") == ["its ResourceClaim has not been created yet"]


def test_budget_is_named_without_amounts_if_they_depend_on_hidden_gpus(tenant: Tenant) -> None:
    tenant.set_budget(memory="110Gi")
    tenant.add("ResourceClaim", "whole", spec=waiting_claim(device_class="gpu-manager")["spec"])
    tenant.warn(tenant.unclaimed("new", 25, rollout(tenant, 60, new_gib=25)), "FailedResourceClaimCreation", DENIED)

    found = tenant.why("new")

    assert found[:2] == [Mentions("it waits for the GPU budget", DENIED), STRATEGY]
    assert "unknown" not in found[1]


def test_quota_on_devices_rejects_the_claim(tenant: Tenant) -> None:
    pod = tenant.unclaimed("new", 25, rollout(tenant, 60, new_gib=25))
    tenant.warn(pod, "FailedResourceClaimCreation", quota(tenant, DEVICES, used="2", hard="2"))

    assert tenant.why("new")[:3] == [
        f"it waits for the ResourceQuota gpus: it requests 1 of {DEVICES}, and 2 of 2 are in use (old-0 1, other 1)",
        Mentions("default/old-0", "maxSurge: 0"),
        RETRY,
    ]


@pytest.mark.parametrize(
    ("key", "used", "hard", "cause"),
    [
        (f"requests.{MEMORY}", "106Gi", "110Gi", "25Gi of GPU memory, and 106Gi of 110Gi"),
        (f"limits.{MEMORY}", "106Gi", "110Gi", "25Gi of GPU memory, and 106Gi of 110Gi"),
        ("count/pods", "2", "2", "1 of pods, and 2 of 2"),
        ("requests.cpu", "2", "2", "Kubernetes reports: FailedCreate"),
    ],
)
def test_quota_rejects_the_pod_of_a_rollout(tenant: Tenant, key: str, used: str, hard: str, cause: str) -> None:
    tenant.warn(rollout(tenant, 60, new_gib=25), "FailedCreate", quota(tenant, key, used=used, hard=hard))

    assert tenant.why("Deployment/web") == [
        Mentions("it waits for the ResourceQuota gpus", cause),
        Mentions("default/old-0", "maxSurge: 0"),
        Mentions("kubectl annotate replicaset/web-2"),
    ]


def test_gpu_count_beside_the_memory_multiplies_it_and_is_not_counted_itself(tenant: Tenant) -> None:
    job = tenant.workload("Job", "train", 8)
    job["spec"]["template"]["spec"]["containers"][0]["resources"]["limits"]["nvidia.com/gpu"] = "2"
    tenant.warn(job, "FailedCreate", quota(tenant, f"requests.{MEMORY}", used="0", hard="10Gi"))
    tenant.objects["resourcequotas"][0]["spec"]["hard"]["requests.nvidia.com/gpu"] = "0"

    assert tenant.why("Job/train")[:2] == [
        "it waits for the ResourceQuota gpus: it requests 16Gi of GPU memory, and the limit is 10Gi",
        Mentions("in job/train", f"{MEMORY}: 5Gi", "recreate the Job"),
    ]


def test_budget_that_a_pod_without_a_node_holds_names_that_pod_instead_of_a_smaller_share(tenant: Tenant) -> None:
    tenant.set_budget(memory="80Gi")
    tenant.pending("stuck", 60, "0/1 nodes are available: 1 Insufficient cpu.")
    tenant.warn(tenant.unclaimed("new", 30), "FailedResourceClaimCreation", DENIED)

    assert tenant.why("new")[1] == (
        "pods that have no node hold what it lacks: stuck; "
        "delete them, or find out why they wait: `kubectl vgpu why stuck -n default`"
    )
