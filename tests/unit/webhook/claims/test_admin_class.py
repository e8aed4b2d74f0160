"""The validators' rules for the device class gpu-admin."""

import pytest

from vgpu_kube.extension import config_entry
from vgpu_testkit.messages import Mentions
from vgpu_testkit.webhook.bare import claim_validator
from vgpu_testkit.webhook.bench import Bench
from vgpu_testkit.webhook.objects import allocated, claim, container, creation, devices, metadata, pod
from vgpu_testkit.webhook.slices import DRIVER, Object
from vgpu_webhook.admission import AdmissionResponse
from vgpu_webhook.config import parse_config
from vgpu_webhook.pods.claim_finder import ClaimFinder
from vgpu_webhook.pods.validator import PodValidator

ADMIN = devices("gpu-admin") | {"adminAccess": True}


async def validate(bench: Bench, document: Object, *config: Object) -> AdmissionResponse:
    document["spec"]["devices"]["config"] = list(config)
    await bench.start_view()
    return await claim_validator(bench.view, larger_gpus_may_come=False)(creation("resourceclaims", document))


async def test_request_with_admin_access_is_admitted(bench: Bench) -> None:
    assert (await validate(bench, claim(a=ADMIN))).errors == ()


@pytest.mark.parametrize("device_class", ["gpu-admin", "own"])
async def test_request_without_admin_access_is_rejected_in_any_class(bench: Bench, device_class: str) -> None:
    bench.server.put("deviceclasses", bench.server.get("deviceclasses", "gpu-admin") | {"metadata": {"name": "own"}})

    assert (await validate(bench, claim(a=devices(device_class)))).errors == (
        f"request a: the device class {device_class} gives access to all GPUs of a node; set adminAccess: true, which requires "
        "the label resource.kubernetes.io/admin-access=true on the namespace, or use another device class",
    )


async def test_sharing_configuration_is_rejected(bench: Bench) -> None:
    parameters = {"apiVersion": "resource.nvidia.com/v1beta1", "kind": "GpuConfig", "sharing": {"strategy": "MPS"}}
    found = await validate(bench, claim(a=ADMIN), {"opaque": {"driver": DRIVER, "parameters": parameters}})

    assert found.errors == (Mentions("MPS", "adminAccess"),)


async def test_extension_is_rejected(bench: Bench) -> None:
    found = await validate(bench, claim(a=ADMIN), config_entry(pod="notebook", pod_uid=metadata("pod")["uid"], container="main"))

    assert found.errors == (Mentions("admin access", "Extension", "vgpu-manager"),)


@pytest.mark.parametrize("results", [{}, {"a": "admin", "b": "vgpu-0"}], ids=["pending", "allocated"])
async def test_container_with_a_share_and_admin_access_is_rejected(bench: Bench, results: dict[str, str]) -> None:
    await bench.start_view()
    await bench.put("resourceclaims", allocated(claim(a=ADMIN, b=devices()), results))
    validator = PodValidator(ClaimFinder(bench.api, bench.view), bench.view, parse_config([], {}).containers)

    found = await validator.validate_new_pod(creation("pods", pod(container())), planners=())

    assert found.errors == (Mentions("container main", "admin access of request a"),)
