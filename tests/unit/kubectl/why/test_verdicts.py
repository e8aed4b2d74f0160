"""`why` opens with its verdict, and the web page gives the same one."""

import pytest

from vgpu_kubectl.commands.ui.reading import PageReader
from vgpu_kubectl.sources.cluster import ApiSource
from vgpu_testkit.kubectl.documents import CLASSES, our_pod, share_device, slice_of
from vgpu_testkit.kubectl.in_process import opened_api
from vgpu_testkit.kubectl.tenant import NO_ROOM, Tenant
from vgpu_testkit.messages import Mentions


@pytest.fixture
def administrator(tenant: Tenant) -> Tenant:
    """An administrator of a cluster with one GPU of 80 GiB."""
    tenant.terminal.hidden = []
    tenant.objects |= {"nodes": [{"metadata": {"name": "node-a"}}], "deviceclasses": list(CLASSES), "devicetaintrules": []}
    tenant.objects["resourceslices"] = [slice_of("node-a", share_device(0))]
    tenant.objects["pods"].append(our_pod("dra-plugin", node="node-a", port=9401))
    return tenant


def first_line(tenant: Tenant, name: str) -> str:
    return tenant.terminal.type("why", name).stdout.splitlines()[0]


def cause_on_page(tenant: Tenant) -> str:
    with opened_api(tenant.terminal) as api:
        (entry,) = PageReader(api, find_budgets=ApiSource(api).budgets_of).read(())["waiting"]
    return str(entry["reasons"][0])


def test_stalled_rollout_is_the_first_line(administrator: Tenant) -> None:
    web = administrator.workload("Deployment", "web", 50, replicas=1)
    administrator.running("web-1-a", 50, administrator.revision(web, 1, 50))
    administrator.pending("web-2-a", 50, NO_ROOM, administrator.revision(web, 2, 50))

    verdict = "rolling update of Deployment default/web has no room for the new pod beside its predecessor default/web-1-a"
    assert first_line(administrator, "deployment/web") == f"The {verdict}."
    assert cause_on_page(administrator).startswith(f"the {verdict};")


@pytest.mark.parametrize(
    ("ready", "verdict"),
    [("True", "Pod web-a is healthy, and is running on node-a."), ("False", "Pod web-a is running on node-a, but is not Ready.")],
)
def test_verdict_on_a_workload_names_its_pod(tenant: Tenant, ready: str, verdict: str) -> None:
    pod = tenant.running("web-a", 8, tenant.revision(tenant.workload("Deployment", "web", 8, replicas=1), 1, 8))
    pod["status"]["conditions"][0]["status"] = ready

    assert first_line(tenant, "deployment/web") == verdict


def test_page_also_explains_a_pod_that_fits(administrator: Tenant) -> None:
    administrator.pending("web", 8, NO_ROOM)

    assert cause_on_page(administrator) == administrator.why("web")[0] == Mentions("it fits now")


def test_blocked_claim_is_the_cause_although_the_pod_fits(administrator: Tenant) -> None:
    shared = [{"name": "main", "resourceClaimName": "server-main"}]
    administrator.running("server", 8)
    administrator.add("Pod", "done", spec={"nodeName": "node-a", "resourceClaims": shared}, status={"phase": "Succeeded"})
    waiting = administrator.pending("web", 8, NO_ROOM)
    waiting["spec"]["resourceClaims"] = shared
    del waiting["status"]["resourceClaimStatuses"]

    assert cause_on_page(administrator) == administrator.why("web")[0] == Mentions("finished pods still name its claim")
    assert Mentions("it fits now") not in administrator.why("web")


def test_report_of_the_preemptor_is_the_cause_although_the_pod_fits(administrator: Tenant) -> None:
    administrator.warn(administrator.pending("web", 8, NO_ROOM), "VgpuNotPreempting", "it preempts no pod: it would fit")

    assert cause_on_page(administrator) == administrator.why("web")[0] == "it preempts no pod: it would fit"
