"""A workload gets a warning if several of its pods would need the same share."""

import pytest

from vgpu_testkit.messages import Mentions
from vgpu_testkit.webhook.objects import claim, container, creation, devices, metadata, pod, template_of
from vgpu_webhook.config import parse_config
from vgpu_webhook.pods.claim_finder import ClaimFinder
from vgpu_webhook.pods.validator import PodValidator

SHARE = devices(memory="8Gi", cores="30")
ON_ONE_NODE = pod(container(), nodeSelector={"kubernetes.io/hostname": "node-a"})


def rolling(surge, unavailable):
    return {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": surge, "maxUnavailable": unavailable}}


@pytest.fixture
def warnings(bench):
    async def warnings(resource, spec, *, wanted=SHARE, template=None):
        await bench.start_view()
        await bench.put("resourceclaims", claim(a=wanted))
        await bench.put("resourceclaimtemplates", template_of(claim(a=wanted)))
        job = spec["jobTemplate"]["spec"] if "jobTemplate" in spec else spec
        job.setdefault("template", template or pod(container()))
        validator = PodValidator(ClaimFinder(bench.api, bench.view), bench.view, parse_config([], {}).containers)
        answer = await validator.review_workload(creation(resource, {"metadata": metadata("train"), "spec": spec}))
        assert answer.errors == ()
        return answer.warnings

    return warnings


async def test_replicas_on_one_share_are_told_to_use_a_template(warnings):
    assert await warnings("deployments", {"replicas": 2}) == (
        "claim lab/gpus: 2 replicas use request a, but only one container at a time may hold a share; give each pod its own "
        "claim with resourceClaimTemplateName instead of resourceClaimName",
    )


@pytest.mark.parametrize(
    ("resource", "spec", "fact"),
    [
        ("statefulsets", {"replicas": 3}, "3 replicas"),
        ("replicasets", {"replicas": 2}, "2 replicas"),
        ("replicationcontrollers", {"replicas": 2}, "2 replicas"),
        ("deployments", {"replicas": 1, "strategy": rolling("25%", "25%")}, "Recreate"),
        ("deployments", {"replicas": 1, "strategy": rolling(1, 0)}, "Recreate"),
        ("daemonsets", {}, "all nodes"),
        ("daemonsets", {"template": ON_ONE_NODE, "updateStrategy": rolling(1, 0)}, "maxSurge"),
        ("jobs", {"parallelism": 4}, "4 parallel pods"),
        ("jobs", {"parallelism": 4, "completions": 2}, "2 parallel pods"),
        ("cronjobs", {"concurrencyPolicy": "Forbid", "jobTemplate": {"spec": {"parallelism": 2}}}, "2 parallel pods"),
        ("cronjobs", {"concurrencyPolicy": "Allow", "jobTemplate": {"spec": {}}}, "Forbid"),
    ],
)
async def test_workload_with_concurrent_pods_gets_a_warning(warnings, resource, spec, fact):
    assert await warnings(resource, spec) == (Mentions(fact),)


@pytest.mark.parametrize(
    ("resource", "spec"),
    [
        ("deployments", {"replicas": 1, "strategy": {"type": "Recreate"}}),
        ("deployments", {"replicas": 1, "strategy": rolling("25%", 1)}),
        ("deployments", {"replicas": 1, "strategy": rolling(1, "100%")}),
        ("deployments", {"replicas": 1, "strategy": rolling("0%", "25%")}),
        ("deployments", {"replicas": 0, "strategy": rolling("25%", "25%")}),
        ("statefulsets", {"replicas": 1, "updateStrategy": {"type": "RollingUpdate"}}),
        ("daemonsets", {"template": ON_ONE_NODE, "updateStrategy": rolling(0, 1)}),
        ("daemonsets", {"template": pod(container(), nodeName="node-a"), "updateStrategy": rolling(0, 1)}),
        ("jobs", {"parallelism": 1, "completions": 5}),
        ("jobs", {"parallelism": 5, "completions": 1}),
        ("cronjobs", {"concurrencyPolicy": "Replace", "jobTemplate": {"spec": {}}}),
    ],
)
async def test_workload_with_one_pod_at_a_time_gets_none(warnings, resource, spec):
    assert await warnings(resource, spec) == ()


@pytest.mark.parametrize("wanted", [devices("gpu-manager"), devices("mig-manager"), [devices("gpu-manager"), SHARE]])
async def test_replicas_may_share_a_device_without_limits(warnings, wanted):
    assert await warnings("deployments", {"replicas": 2}, wanted=wanted) == ()


async def test_replicas_with_a_template_get_no_warning(warnings):
    template = pod(container(), resourceClaims=[{"name": "gpu", "resourceClaimTemplateName": "gpus"}])

    assert await warnings("deployments", {"replicas": 2}, template=template) == ()


async def test_init_containers_of_replicas_take_turns(warnings):
    template = pod({"name": "main"}, initContainers=[container("first")])

    assert await warnings("deployments", {"replicas": 2}, template=template) == (Mentions("only init containers"),)
