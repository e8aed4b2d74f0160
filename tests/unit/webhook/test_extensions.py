"""The webhook's rules for extensions, companion pods and the hotplug device."""

from pathlib import Path

import pytest
import yaml

from vgpu_kube.cluster.kept import keep_claim
from vgpu_kube.documents import JsonObject
from vgpu_kube.pods.claims import pod_ref
from vgpu_kube.pods.container_rules import ContainerRules
from vgpu_kube.requests.hardware import read_slice
from vgpu_kube.requests.kinds import read_kinds
from vgpu_testkit.kubectl.documents import Object, claim
from vgpu_testkit.kubectl.extended import HOTPLUG_CLASS, HOTPLUG_DEVICE, extension_claim, extension_config, pod_with
from vgpu_testkit.webhook.slices import gpu, slice_of
from vgpu_webhook.claims.configuration import explain_configuration
from vgpu_webhook.claims.extensions import explain_extension, explain_hotplug
from vgpu_webhook.pods.policy.hotplug import explain_privileges
from vgpu_webhook.pods.policy.pod_rules import PodEnvironment, faults_of_pod
from vgpu_webhook.pods.policy.used_claims import ClaimSource, Requests, use_claims

_INSTALLED = yaml.safe_load_all((Path(__file__).parents[3] / "deploy/kustomize/base/deviceclasses.yaml").read_text())
CLASSES = {device_class["metadata"]["name"]: device_class for device_class in (HOTPLUG_CLASS, *_INSTALLED)}
RULES = ContainerRules(private_paths=(), runtime_handlers=("",), allows_privileged=False)
RESTRICTED = {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}
ONE_SHARE = "but an Extension needs exactly one GPU share"


def spec_of(*classes: str, **fields: object) -> Object:
    requests = [
        {"name": f"r{index}", "exactly": {"deviceClassName": class_name, **fields}} for index, class_name in enumerate(classes)
    ]
    return {"devices": {"requests": requests}}


def requests_of(spec: Object) -> Requests:
    return read_kinds(spec, CLASSES.get, frozenset())


def claim_errors(spec: Object, *config: Object) -> list[str]:
    devices, requests = {**spec["devices"], "config": list(config)}, requests_of(spec)
    configuration = explain_configuration(JsonObject(doc=devices), requests)
    return [*configuration, *explain_extension({"devices": devices}, requests), *explain_hotplug(requests)]


def pod_errors(*claims: Object, context: Object = RESTRICTED, user: int = 1000, **place: str) -> list[str]:
    sources = {
        f"c{n}": ClaimSource(name=f"c{n}", claim=keep_claim({"metadata": {}, **document})) for n, document in enumerate(claims)
    }
    pod = pod_with("shell", *sources)
    pod["spec"]["securityContext"] = {"runAsUser": user}
    pod["spec"]["containers"] = [pod["spec"]["containers"][0] | {"securityContext": context}, {"name": "bystander"}]
    used = use_claims(pod_ref(pod), pod, sources, requests_of)
    place = {"runtime_handler": "", "node_without_nri": "", "extended": {}} | place
    return [*faults_of_pod(used, PodEnvironment(rules=RULES, **place)), *explain_privileges(pod, used)]


OPT_IN = {"spec": spec_of("vgpu-hotplug")}


def test_valid_claims_are_accepted() -> None:
    assert claim_errors(spec_of("vgpu-manager"), extension_config()) == []
    assert claim_errors(spec_of("vgpu-hotplug")) == []
    assert claim_errors(spec_of("vgpu-manager", "gpu-manager", count=2)) == []


@pytest.mark.parametrize(
    ("spec", "error"),
    [
        (spec_of("gpu-manager"), f"request r0 is for a whole GPU, {ONE_SHARE}; use the device class vgpu-manager"),
        (spec_of("mig-manager"), "is for a MIG device"),
        (spec_of("vgpu-hotplug"), "is for the hotplug device"),
        (spec_of("vgpu-manager", "vgpu-manager"), f"the claim has 2 requests, {ONE_SHARE}; use one claim for each share"),
        (spec_of(), "has 0 requests"),
        (spec_of("vgpu-manager", count=2), "is for several devices"),
        (spec_of("vgpu-manager", allocationMode="All"), "is for several devices"),
        (spec_of("vgpu-manager", adminAccess=True), "remove adminAccess"),
    ],
)
def test_an_extension_needs_exactly_one_share(spec: Object, error: str) -> None:
    (found,) = claim_errors(spec, extension_config())

    assert error in found


@pytest.mark.parametrize("field", ["namespace", "podUID", "container", "apiVersion"])
def test_an_invalid_target_is_rejected_with_its_path(field: str) -> None:
    (found,) = claim_errors(spec_of("vgpu-manager"), extension_config(**{field: "../x"}))

    assert f"config[0].opaque.parameters.{field}" in found


def test_the_hotplug_device_needs_its_own_claim_without_capacity() -> None:
    assert claim_errors(spec_of("vgpu-manager", "vgpu-hotplug", capacity={"requests": {"memory": "8Gi"}})) == [
        "request r1: the hotplug device cannot be in a claim with GPUs; move it to a separate claim",
        "request r1: the hotplug device has no capacity; set the size with `kubectl vgpu attach`",
    ]


def test_the_hotplug_device_is_not_counted_as_a_gpu() -> None:
    published = slice_of("node-a", gpu(0))
    published["spec"]["devices"].append(HOTPLUG_DEVICE)

    assert [device.name for device in read_slice(published).devices] == ["vgpu-0", "gpu-0"]


def test_the_rules_for_shares_do_not_apply_to_a_companion() -> None:
    claims = extension_claim("a"), extension_claim("b") | {"status": {}}

    assert pod_errors(*claims, context={}, runtime_handler="runsc", node_without_nri="node-b") == []


@pytest.mark.parametrize("opt_in", [OPT_IN, claim("plug", device="hotplug")], ids=["pending", "allocated"])
def test_an_opt_in_goes_with_a_share_but_not_with_a_whole_gpu(opt_in: Object) -> None:
    assert pod_errors(opt_in) == []
    assert pod_errors(opt_in, {"spec": spec_of("vgpu-manager")}, node_without_nri="node-b") == []
    assert "also sees the whole GPU" in pod_errors(opt_in, {"spec": spec_of("gpu-manager")})[0]


def test_a_container_that_could_open_a_closed_gpu_cannot_opt_in() -> None:
    assert pod_errors(OPT_IN, context={"capabilities": {"add": ["DAC_OVERRIDE"]}}, user=0) == [
        "container main of pod default/shell uses the hotplug device, and could open GPUs that are not attached to it; its "
        "securityContext needs a runAsUser other than 0, allowPrivilegeEscalation: false, capabilities.drop: [ALL], an empty "
        "capabilities.add"
    ]
    assert pod_errors(OPT_IN, context=RESTRICTED | {"runAsUser": 1}, user=0) == []
