"""Pods into which an APM injector has mounted its own /etc/ld.so.preload."""

import pytest

from vgpu_testkit.messages import Mentions
from vgpu_testkit.webhook.objects import claim, container, creation, devices, pod
from vgpu_webhook.config import parse_config
from vgpu_webhook.pods.claim_finder import ClaimFinder
from vgpu_webhook.pods.validator import PodValidator

_AGENT = [{"name": "LD_PRELOAD", "value": "/opt/apm/agent.so"}]


@pytest.fixture
async def admit(bench):
    await bench.start_view()
    validator = PodValidator(ClaimFinder(bench.api, bench.view), bench.view, parse_config([], {}).containers)

    async def review(path="/etc/ld.so.preload", device_class="vgpu-manager", **settings):
        await bench.put("resourceclaims", claim(a=devices(device_class)))
        mount = {"name": "apm", "mountPath": path, "subPath": "ld.so.preload", "readOnly": True}
        answer = await validator.validate_new_pod(creation("pods", pod(container(volumeMounts=[mount], **settings))), planners=())
        return answer.errors, answer.warnings

    return review


async def test_pod_that_also_names_its_agent_in_ld_preload_is_admitted_silently(admit):
    assert await admit(env=_AGENT) == ((), ())


async def test_pod_that_would_lose_its_agent_gets_a_warning_unless_it_has_a_whole_gpu(admit):
    assert await admit() == (
        (),
        (
            "container main: its share replaces the mount at /etc/ld.so.preload, which another webhook may have added; name "
            "those libraries in LD_PRELOAD: docs/use/limits.md#images",
        ),
    )
    assert await admit(device_class="gpu-manager") == ((), ())


@pytest.mark.parametrize(
    "settings",
    [
        {"path": "/etc/ld.so.preload/"},
        {"terminationMessagePath": "/etc/ld.so.preload"},
        {"path": "/apm", "volumeDevices": [{"name": "disk", "devicePath": "/etc/ld.so.preload"}]},
    ],
)
async def test_mount_that_the_shares_list_would_not_replace_is_rejected(admit, settings):
    assert await admit(env=_AGENT, **settings) == ((Mentions("has a mount at", "unless another webhook has added it"),), ())
