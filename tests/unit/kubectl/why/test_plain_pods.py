"""A pod whose `nvidia.com/gpu` the scheduler has converted to a claim is treated like a pod with a claim in its spec."""

import pytest

from vgpu_kubectl.commands.ui.reading import PageReader
from vgpu_kubectl.extensions.target import read_target
from vgpu_kubectl.sources.cluster import ApiSource
from vgpu_kubectl.transport.errors import Rejected
from vgpu_testkit.kubectl.documents import CLASSES, claim, classic_pod, our_pod, slice_of, waiting_claim
from vgpu_testkit.kubectl.in_process import opened_api
from vgpu_testkit.messages import Mentions

CLAIM = "web-extended-resources-x7k2p"
UNINSTALLED = Mentions("the DRA driver manager.nvidia.com is not installed")
CRASHED = {"name": "main", "state": {"terminated": {"exitCode": 1}}}


@pytest.fixture
def web(tenant):
    """The running pod `web` with a whole GPU of node-a, as the scheduler leaves it."""
    mapping = {"containerName": "main", "resourceName": "nvidia.com/gpu", "requestName": "gpu"}
    status = {"phase": "Running", "extendedResourceClaimStatus": {"resourceClaimName": CLAIM, "requestMappings": [mapping]}}
    pod = tenant.add("Pod", "web", spec=classic_pod("web", 1, node="node-a")["spec"], status=status)
    spec, allocated = waiting_claim(device_class="gpu-manager")["spec"], claim(CLAIM, "web", device="gpu-0")["status"]
    tenant.add("ResourceClaim", CLAIM, pod, spec=spec, status=allocated)
    return pod


@pytest.fixture
def administrator(tenant):
    """An administrator of a cluster from which the driver was uninstalled."""
    tenant.terminal.hidden = []
    tenant.objects |= {"nodes": [{"metadata": {"name": "node-a"}}], "resourceslices": [], "deviceclasses": list(CLASSES)}
    return tenant


def reasons_on_page(tenant):
    with opened_api(tenant.terminal) as api:
        return [
            reason
            for entry in PageReader(api, find_budgets=ApiSource(api).budgets_of).read(())["waiting"]
            for reason in entry["reasons"]
        ]


def test_terminating_pod_waits_for_the_uninstalled_driver(administrator, web):
    web["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z"

    assert administrator.why("web")[:2] == ["it stays Terminating until dra-plugin releases its GPU", UNINSTALLED]


def test_tenant_learns_that_a_terminating_pod_waits_for_the_driver(tenant, web):
    web["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z"

    assert tenant.why("web")[0] == Mentions("dra-plugin to release its GPU")


@pytest.mark.parametrize("can_read_claims", [True, False])
def test_why_and_the_page_name_the_missing_driver_of_a_starting_pod(administrator, web, can_read_claims):
    web["status"]["phase"] = "Pending"
    if not can_read_claims:
        administrator.objects["resourceclaims"] = None

    assert administrator.why("web") == reasons_on_page(administrator) == [UNINSTALLED]


def test_why_and_the_page_name_the_lost_gpu(administrator, web):
    lost = {"name": "gpu-0", "taints": [{"key": "manager.nvidia.com/gpu-lost", "effect": "NoSchedule"}]}
    administrator.objects["resourceslices"] = [slice_of("node-a", lost)]
    administrator.objects["pods"].append(our_pod("dra-plugin", node="node-a", port=9401))
    web["status"]["phase"] = "Pending"

    assert administrator.why("web") == reasons_on_page(administrator) == [Mentions("its GPU 0 is lost")]


def test_events_of_the_claim_are_reported(tenant, web):
    web["status"]["phase"] = "Pending"
    tenant.warn(tenant.objects["resourceclaims"][0], "VgpuPrepareRefused", "GPU 0 is unavailable")

    assert tenant.why("web") == ["Kubernetes reports: VgpuPrepareRefused: GPU 0 is unavailable"]


def test_log_is_checked_for_a_lack_of_gpu_memory(tenant, web):
    web["status"] |= {"phase": "Pending", "containerStatuses": [CRASHED]}
    log = "torch.OutOfMemoryError: CUDA out of memory. Tried to allocate 6.00 GiB."
    tenant.terminal.answers["/api/v1/namespaces/default/pods/web/log"] = {"status": 200, "text": log}

    assert tenant.why("web")[0] == Mentions("container main ran out of GPU memory", "6.0 GiB", "must use less")
    assert reasons_on_page(tenant)[0] == Mentions("container main has failed; `kubectl vgpu why` checks its log")


@pytest.mark.usefixtures("web")
def test_pod_is_named_as_a_holder_of_a_quota_on_claims(tenant):
    amounts = {"count/resourceclaims.resource.k8s.io": "1"}
    tenant.add("ResourceQuota", "claims", spec={"hard": amounts}, status={"used": amounts})
    tenant.warn(tenant.unclaimed("share", 8), "FailedResourceClaimCreation", "exceeded quota: claims")

    assert tenant.why("share")[0] == Mentions("ResourceQuota claims", "1 of 1 are in use (web 1)")


@pytest.mark.parametrize("has_opted_in", [False, True])
def test_resize_and_attach_reject_the_whole_gpu(tenant, web, has_opted_in):
    if has_opted_in:
        web["spec"]["resourceClaims"] = [{"name": "hotplug", "resourceClaimName": "hotplug"}]
        web["spec"]["containers"][0]["resources"]["claims"] = [{"name": "hotplug"}]
    claims = [*tenant.objects["resourceclaims"], claim("hotplug", "web", device="hotplug")]

    with pytest.raises(Rejected, match="has a whole GPU"):
        read_target(web, None, claims=claims, pods=[])
