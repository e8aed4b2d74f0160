"""Pods from which another mutating webhook has removed claims. `managedFields` still lists what their author sent."""

import pytest

from vgpu_testkit.messages import Mentions
from vgpu_testkit.webhook.objects import claim, container, creation, devices, pod
from vgpu_webhook.config import parse_config
from vgpu_webhook.pods.claim_finder import ClaimFinder
from vgpu_webhook.pods.validator import PodValidator

SENT = {'k:{"name":"gpu"}': {}}


@pytest.fixture
async def admit(bench):
    """Returns a function that reviews a new pod. Its author gave the container `main` the claim, which has this device class."""
    network = {"selectors": [{"cel": {"expression": "device.driver == 'dra.net'"}}]}
    bench.server.put("deviceclasses", {"metadata": {"name": "nic"}, "spec": network})
    await bench.start_view()
    validator = PodValidator(ClaimFinder(bench.api, bench.view), bench.view, parse_config([], {}).containers)

    async def review(document, device_class="vgpu-manager", kind="containers", amounts=None):
        await bench.put("resourceclaims", claim(a=devices(device_class)))
        spec = {
            f"f:{kind}": {'k:{"name":"main"}': {"f:resources": {"f:claims": SENT, **(amounts or {})}}},
            "f:resourceClaims": SENT,
        }
        document["metadata"]["managedFields"] = [{"fieldsV1": {"f:spec": spec}}]
        return await validator.validate_new_pod(creation("pods", document), planners=())

    return review


@pytest.mark.parametrize("device_class", ["vgpu-manager", "gpu-manager", "mig-manager"])
async def test_container_that_lost_its_gpu_claim_is_rejected(admit, device_class):
    answer = await admit(pod(container("intact"), {"name": "proxy"}, {"name": "main"}), device_class)

    assert answer.errors == (
        "container main would get no GPU, because resources.claims lacks claim gpu; another mutating webhook has probably "
        "removed it; update that webhook, or exclude this pod from it: docs/operate/webhook.md#other-webhooks",
    )


@pytest.mark.parametrize(
    ("amounts", "remedy"),
    [
        (None, "the Vertical Pod Autoscaler removes it from a container without requests; give the container a CPU request"),
        ({"f:requests": {"f:cpu": {}}}, "update that webhook"),
    ],
)
async def test_vertical_pod_autoscaler_is_blamed_only_for_a_container_without_requests(admit, amounts, remedy):
    document = pod({"name": "main", "resources": {"requests": {"cpu": "25m"}}})
    document["metadata"]["annotations"] = {"vpaUpdates": "Pod resources updated by web: container 0: cpu request"}

    assert (await admit(document, amounts=amounts)).errors == (Mentions("container main would get no GPU", remedy),)


async def test_init_container_that_lost_its_gpu_claim_is_rejected(admit):
    answer = await admit(pod({"name": "app"}, initContainers=[{"name": "main"}]), kind="initContainers")

    assert answer.errors == (Mentions("container main would get no GPU"),)


@pytest.mark.parametrize("device_class", ["nic", "not-installed"])
async def test_container_that_lost_the_claim_of_another_driver_is_admitted(admit, device_class):
    assert (await admit(pod({"name": "main"}), device_class)).errors == ()


async def test_pod_that_kept_its_claim_is_admitted_without_a_warning(admit):
    answer = await admit(pod(container()))

    assert (answer.errors, answer.warnings) == ((), ())


async def test_pod_that_lost_all_its_claims_is_admitted_with_a_warning(admit):
    answer = await admit(pod({"name": "main"}, resourceClaims=[]))

    assert (answer.errors, answer.warnings) == ((), (Mentions("claim gpu is missing from spec.resourceClaims"),))


async def test_lost_claim_of_another_driver_is_not_taken_for_the_gpu_of_another_container(bench, admit):
    await bench.put("resourceclaims", claim("more", a=devices()))
    entries = [{"name": "gpu", "resourceClaimName": "gpus"}, {"name": "more", "resourceClaimName": "more"}]
    worker = {"name": "worker", "resources": {"claims": [{"name": "more"}]}}

    assert (await admit(pod({"name": "main"}, worker, resourceClaims=entries), "nic")).errors == ()
