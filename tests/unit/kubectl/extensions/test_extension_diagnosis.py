"""What `why`, `doctor` and the web page's list of pending pods report about companions and the hotplug device."""

import json
from datetime import UTC, datetime

import pytest

from vgpu_kubectl.commands.doctor.policy.cluster_checks import check_claims
from vgpu_testkit.kubectl.documents import Object, claim, our_pod, share_device, slice_of, waiting_claim
from vgpu_testkit.kubectl.extended import HOTPLUG_CLASS, HOTPLUG_DEVICE, extension_claim, pod_with
from vgpu_testkit.kubectl.in_process import waiting_on_page
from vgpu_testkit.kubectl.terminal import EVENT, Terminal

SLICES = [slice_of("node-a", share_device(3), share_device(4), share_device(5))]
COMPANION = "it is a companion pod, which reserves a share for container main of pod notebook"
LONG_AGO = "2026-01-01T00:00:00Z"


def _why(terminal: Terminal, pod: Object, used: Object) -> list[str]:
    terminal.objects["pods"].append(pod)
    terminal.objects["resourceclaims"][1] = used
    return list(json.loads(terminal.type("why", pod["metadata"]["name"], "-o", "json").stdout)["reasons"])


def _warning(pod: str, reason: str, message: str) -> Object:
    return EVENT | {"involvedObject": {"kind": "Pod", "name": pod}, "reason": reason, "message": message}


def test_a_pending_companion_is_explained_by_its_own_gpu_while_others_are_free(terminal: Terminal) -> None:
    terminal.objects["resourceslices"] = [*SLICES, slice_of("node-b", share_device(3))]
    terminal.objects["nodes"] = [{"metadata": {"name": "node-b"}, "spec": {"unschedulable": True}}]

    cause, role = _why(terminal, pod_with("more", "more", node=""), extension_claim("more", gib=76) | {"status": {}})

    assert role == COMPANION
    assert cause.startswith("request gpu, whose selectors match 1 of the GPUs (NVIDIA H100 80GB HBM3), needs 76Gi")
    assert "72Gi and 70 % left (node-a, GPU 3)" in cause
    assert "without" not in cause  # only its own target is in the way


def test_a_terminating_companion_is_explained_by_the_event_on_its_target(terminal: Terminal) -> None:
    companion = pod_with("more", "more")
    companion["metadata"]["deletionTimestamp"] = LONG_AGO
    terminal.objects["nodes"] = [{"metadata": {"name": "node-a"}}]
    terminal.objects["pods"].append(our_pod("dra-plugin", node="node-a", port=9401))
    terminal.objects["events"] = [
        _warning("notebook", "VgpuShrinkPending", f"claim default/{name} (uid) waits") for name in ("more", "more-2")
    ]

    assert _why(terminal, companion, extension_claim("more"))[:3] == [
        COMPANION,
        "it stays Terminating until that container's usage fits without this share; free GPU memory there",
        "Kubernetes reports: VgpuShrinkPending: claim default/more (uid) waits",
    ]


@pytest.mark.parametrize(
    ("devices", "device_class", "reason"),
    [
        ([HOTPLUG_DEVICE], HOTPLUG_CLASS, "nothing is known to block it"),
        ([], HOTPLUG_CLASS, "node-a: it does not publish the hotplug device; run `kubectl vgpu doctor node-a`"),
        ([], {"metadata": {"name": "other"}}, "does not exist; add components/gpu-hotplug (Helm: components.gpu-hotplug=true)"),
    ],
)
def test_an_opt_in_needs_the_device_but_no_free_gpu(
    terminal: Terminal, devices: list[Object], device_class: Object, reason: str
) -> None:
    terminal.objects |= {"resourceslices": [slice_of("node-a", share_device(3), *devices)], "deviceclasses": [device_class]}

    (found,) = _why(terminal, pod_with("shell", "waiting", node=""), waiting_claim(device_class="vgpu-hotplug"))

    assert reason in found


def test_the_page_lists_companions_and_opted_in_pods_that_the_node_rejects(terminal: Terminal) -> None:
    opt_in = claim("plug", "plug", device="hotplug") | {"spec": waiting_claim(device_class="vgpu-hotplug")["spec"]}
    terminal.objects |= {
        "resourceclaims": [extension_claim("more"), opt_in],
        "pods": [pod_with(name, name) | {"status": {"phase": "Pending"}} for name in ("more", "plug")],
        "events": [_warning(name, "Failed", "no") for name in ("more", "plug")],
    }
    terminal.objects["pods"].append(our_pod("dra-plugin", node="node-a", port=9401))

    assert waiting_on_page(terminal) == {
        "default/more": ["Kubernetes reports: Failed: no", COMPANION],
        "default/plug": ["Kubernetes reports: Failed: no"],
    }


def test_doctor_takes_neither_a_pending_shrink_nor_an_opt_in_for_a_leak() -> None:
    claims = [extension_claim("more"), claim("plug", device="hotplug")]
    for resource_claim in claims:
        resource_claim["metadata"]["deletionTimestamp"] = LONG_AGO

    assert [(finding.verdict, finding.said) for finding in check_claims(claims, now=datetime(2026, 1, 2, tzinfo=UTC))] == [
        ("note", "these extensions were deleted, and still hold their share: default/more"),
        ("ok", "no unused claim holds a GPU"),
    ]


@pytest.mark.parametrize(("more", "verdict"), [(["extensions"], "ok"), ([], "wrong")])
def test_doctor_requires_the_policy_where_nodes_accept_extensions(terminal: Terminal, more: list[str], verdict: str) -> None:
    terminal.objects["resourceslices"][0]["spec"]["devices"][0]["attributes"]["resizable"] = {"bool": True}
    policies = [
        {"metadata": {"name": f"vgpu-manager-{name}"}} for name in ("claim-protection", "events", "requests", "slices", *more)
    ]
    terminal.answers["/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies"] = {"items": policies}

    findings = json.loads(terminal.type("doctor", "-o", "json").stdout)["findings"]

    assert [finding["verdict"] for finding in findings if "admission polic" in finding["said"]] == [verdict]
