"""A pod with a share can be stuck where a plain GPU pod is not. `why` then has a way out, in terms of the user's pods."""

import pytest

from vgpu_kubectl.commands.doctor.policy.node_checks import check_readiness
from vgpu_kubectl.output.prose import as_text
from vgpu_testkit.kubectl.documents import Object, our_pod
from vgpu_testkit.kubectl.resizing import extension_of_notebook
from vgpu_testkit.kubectl.tenant import NO_ROOM, Tenant
from vgpu_testkit.messages import Mentions

PAST, FUTURE = "2026-01-01T00:00:00Z", "2999-01-01T00:00:00Z"
RUNNING, EXITED = {"running": {}}, {"terminated": {"exitCode": 255, "reason": "Unknown"}}
FORCE = Mentions("none of its containers runs", "drain", "`kubectl delete pod/web -n default --timeout=5m --force`")


def deleted(tenant: Tenant, state: Object, *, at: str = PAST) -> None:
    pod = tenant.running("web", 8)
    pod["metadata"]["deletionTimestamp"] = at
    pod["status"]["containerStatuses"] = [{"name": "main", "state": state}]


def boot_without_the_module(tenant: Tenant) -> None:
    """NVIDIA's runtime then cannot create dra-plugin's container. The user becomes an administrator."""
    end = {"exitCode": 128, "reason": "StartError", "message": "failed to initialize NVML: Driver Not Loaded"}
    plugin = our_pod("dra-plugin", node="node-a", port=9401)
    plugin["status"] = {"phase": "Running", "containerStatuses": [{"name": "dra-plugin", "state": {"terminated": end}}]}
    tenant.terminal.hidden = []
    tenant.objects["pods"].append(plugin)
    tenant.objects["nodes"] = [{"metadata": {"name": "node-a"}}]


@pytest.mark.parametrize(("state", "way_out"), [(EXITED, FORCE), (RUNNING, Mentions("once `crictl ps` on node-a shows"))])
def test_deleted_pod_on_a_node_without_the_module_gets_a_command_if_no_container_runs(
    tenant: Tenant, state: Object, way_out: str
) -> None:
    deleted(tenant, state)
    boot_without_the_module(tenant)

    assert tenant.why("web") == [
        "it stays Terminating until dra-plugin releases its GPU",
        Mentions("NVIDIA's kernel module is not loaded", "install the module for the running kernel"),
        way_out,
    ]


@pytest.mark.parametrize(("state", "way_out"), [(EXITED, FORCE), (RUNNING, Mentions("until a process on its node has exited"))])
def test_failed_kill_counts_only_until_the_container_has_exited(tenant: Tenant, state: Object, way_out: str) -> None:
    deleted(tenant, state)
    tenant.warn(tenant.objects["pods"][0], "FailedKillPod", "connection refused", lastTimestamp=FUTURE)
    boot_without_the_module(tenant)

    assert tenant.why("web")[2] == way_out


@pytest.mark.parametrize(("deadline", "way_out"), [(PAST, [FORCE]), (FUTURE, [])])
def test_tenant_gets_the_forced_deletion_only_when_it_is_overdue(tenant: Tenant, deadline: str, way_out: list[str]) -> None:
    deleted(tenant, EXITED, at=deadline)

    assert tenant.why("web") == [Mentions("dra-plugin to release its GPU"), *way_out]


@pytest.mark.parametrize(("state_of_target", "is_offered"), [(RUNNING, False), (EXITED, True)])
def test_companion_is_not_forced_while_its_target_runs(tenant: Tenant, state_of_target: Object, is_offered: bool) -> None:
    deleted(tenant, EXITED)
    tenant.objects["resourceclaims"] = [extension_of_notebook("web-main", gib=8, cores=0)[0]]
    tenant.running("notebook", 8)["status"]["containerStatuses"] = [{"name": "main", "state": state_of_target}]
    boot_without_the_module(tenant)

    assert (FORCE in tenant.why("web")) == is_offered


@pytest.mark.parametrize(("created", "is_passed"), [("2026-01-02T00:00:00Z", True), ("2025-12-31T00:00:00Z", False)])
def test_large_pod_learns_that_later_small_ones_take_the_budget(tenant: Tenant, created: str, is_passed: bool) -> None:
    tenant.set_budget(memory="20Gi")
    tenant.unclaimed("large", 16)["metadata"]["creationTimestamp"] = PAST
    tenant.running("small", 8)["metadata"]["creationTimestamp"] = created

    assert tenant.why("large")[2:] == [Mentions("have passed it: small", "submit no more")] * is_passed


@pytest.mark.parametrize(("kind", "is_named"), [("Job", True), ("StatefulSet", False)])
def test_large_pod_learns_how_to_hold_back_the_job_whose_pods_pass_it(tenant: Tenant, kind: str, is_named: bool) -> None:
    tenant.set_budget(memory="20Gi")
    tenant.unclaimed("large", 16)["metadata"]["creationTimestamp"] = PAST
    owner = {"apiVersion": "batch/v1" if is_named else "apps/v1", "kind": kind, "name": "sweep", "uid": "1", "controller": True}
    tenant.running("small", 8)["metadata"] |= {"creationTimestamp": FUTURE, "ownerReferences": [owner]}

    assert (tenant.why("large")[2] == Mentions("job/sweep", "spec.suspend", "stops its running pods")) == is_named


def test_doctor_names_the_missing_module_too() -> None:
    (finding,) = check_readiness({("node-a", "dra-plugin"): "failed to initialize NVML: Driver Not Loaded"})

    assert as_text(finding.advice) == Mentions("install the module for the running kernel")


def test_generated_claim_that_is_deleted_needs_a_new_pod(tenant: Tenant) -> None:
    tenant.pending("web", 8, NO_ROOM)
    tenant.objects["resourceclaims"][0]["metadata"]["deletionTimestamp"] = PAST

    assert tenant.why("web")[0] == "its generated claim is being deleted, so no further pod can use it; recreate the pod"

    tenant.objects["resourceclaims"] = []
    assert tenant.why("web")[0] == Mentions("Kubernetes generated for it was deleted", "recreate the pod")
