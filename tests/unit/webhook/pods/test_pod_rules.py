"""What a pod cannot do with its claims: each rule with a pod that it rejects, and one that it admits.

P1 to P11 and C2 to C4 are the rules of vgpu-manager's webhook. Some of them hold here on nodes without NRI only.
"""

from collections.abc import Mapping
from itertools import islice
from pathlib import Path
from typing import Any

import pytest
import yaml

from vgpu_kube.pods.claims import consumer_pod, pod_ref
from vgpu_kube.pods.container_rules import ContainerRules
from vgpu_kube.requests.kinds import read_kinds
from vgpu_state.claims import ClaimRef
from vgpu_state.ids import ClaimUid
from vgpu_testkit.messages import Mentions
from vgpu_webhook.pods.policy.hotplug import explain_privileges
from vgpu_webhook.pods.policy.pod_rules import PodEnvironment, faults_of_pod, faults_with_other_pods
from vgpu_webhook.pods.policy.used_claims import ClaimSource, UsedClaim, gpus_beside_claims, use_claims

CLASSES = {
    device_class["metadata"]["name"]: device_class
    for device_class in yaml.safe_load_all((Path(__file__).parents[4] / "deploy/kustomize/base/deviceclasses.yaml").read_text())
}
RULES = ContainerRules(private_paths=("/etc/vgpu-manager",), runtime_handlers=("", "nvidia*"), allows_privileged=False)
NODES = PodEnvironment(rules=RULES, runtime_handler="", node_without_nri="", extended={})
WITHOUT_NRI = PodEnvironment(rules=RULES, node_without_nri="gpu-7", runtime_handler="", extended={})
SHARE, WHOLE, MIG = "vgpu-manager", "gpu-manager", "mig-manager"
# Two shares, of which each container names one; a share beside other devices; and a share or a whole GPU, whichever is free.
CLAIMS = {
    "two": {"a": SHARE, "b": SHARE},
    "more": {"c": SHARE},
    "mixed": {"part": SHARE, "all": WHOLE, "slice": MIG},
    "either": {"any": (SHARE, WHOLE)},
}


def claim(requests: Mapping[str, str | tuple[str, ...]]) -> dict[str, Any]:
    wishes = [
        {"name": name, "exactly": {"deviceClassName": wanted}}
        if isinstance(wanted, str)
        else {
            "name": name,
            "firstAvailable": [{"name": class_name.split("-")[0], "deviceClassName": class_name} for class_name in wanted],
        }
        for name, wanted in requests.items()
    ]
    return {"spec": {"devices": {"requests": wishes}}}


def allocated(**devices: str) -> dict[str, Any]:
    """The claim `either` when the scheduler has chosen."""
    results = [{"request": f"any/{r}", "driver": "manager.nvidia.com", "pool": "a", "device": d} for r, d in devices.items()]
    return claim(CLAIMS["either"]) | {"status": {"allocation": {"devices": {"results": results}}}}


def box(name: str, *uses: str, **fields: Any) -> dict[str, Any]:
    """A container. It uses `two/a`, or all of the claim `two`."""
    claims = [
        {"name": reference.partition("/")[0]} | ({"request": reference.partition("/")[2]} if "/" in reference else {})
        for reference in uses
    ]
    return {"name": name, "resources": {"claims": claims}, **fields}


def pod(*containers: dict[str, Any], init: tuple[dict[str, Any], ...] = (), name: str = "train", **spec: Any) -> dict[str, Any]:
    entries = [{"name": claim_name, "resourceClaimName": claim_name} for claim_name in CLAIMS]
    uid = f"0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c{len(name):02}"
    return {
        "metadata": {"namespace": "lab", "name": name, "uid": uid},
        "spec": {"containers": [*containers], "initContainers": [*init], "resourceClaims": entries, **spec},
    }


def used(document: dict[str, Any], **claims: dict[str, Any]) -> list[UsedClaim]:
    documents = {name: claim(requests) for name, requests in CLAIMS.items()} | claims
    sources = {name: ClaimSource(name=name, claim=document) for name, document in documents.items()}
    return use_claims(pod_ref(document), document, sources, lambda spec: read_kinds(spec, CLASSES.get, frozenset()))


def faults(document: dict[str, Any], place: PodEnvironment = NODES, **claims: dict[str, Any]) -> list[str]:
    return list(faults_of_pod(used(document, **claims), place))


def at_once(first: str, other: str, requests: str) -> str:
    return Mentions(f"claim two: containers {first} and {other} of pod lab/train can run concurrently and share {requests}")


SIDECAR = {"restartPolicy": "Always"}


@pytest.mark.parametrize(
    ("document", "expected"),
    [
        pytest.param(pod(box("x", "two/a"), box("y", "two/a")), [at_once("x", "y", "request a")], id="P3"),
        pytest.param(pod(box("x", "two"), box("y", "two")), [at_once("x", "y", "requests a, b")], id="P3 by the whole claim"),
        pytest.param(
            pod(box("x"), init=(box("s", "two/a", **SIDECAR), box("t", "two/a", **SIDECAR))),
            [at_once("s", "t", "request a")],
            id="P4",
        ),
        pytest.param(pod(box("x", "two/a"), init=(box("s", "two/a", **SIDECAR),)), [at_once("x", "s", "request a")], id="P5"),
        pytest.param(
            pod(box("x", "two/c")),
            [
                "container x of pod lab/train uses request c of claim two, which has no such request, and would start without a "
                "GPU; the claim has a, b"
            ],
            id="P9",
        ),
        pytest.param(
            pod(box("x", "mixed/part", "mixed/all")),
            [Mentions("container x of pod lab/train also sees the whole GPU of request all of claim mixed")],
            id="a share and a whole GPU",
        ),
        pytest.param(
            pod(box("x", "two/a", "mixed/slice")),
            [Mentions("container x of pod lab/train also sees the MIG device of request slice of claim mixed")],
            id="a share and a MIG device",
        ),
    ],
)
def test_pod_that_can_never_work_is_rejected_on_every_node(document: dict[str, Any], expected: list[str]) -> None:
    assert faults(document) == expected
    assert faults(document, WITHOUT_NRI) == expected


@pytest.mark.parametrize(
    "document",
    [
        pytest.param(pod(box("x", "two/a", "two/b")), id="P2: several requests of a claim"),
        pytest.param(pod(box("x", "two/a"), box("y", "two/b")), id="P3: a request each"),
        pytest.param(pod(box("x", "two/a"), init=(box("i", "two/a"), box("j", "two/a"))), id="P6: in turns"),
        pytest.param(pod(box("x"), init=(box("i", "two/a"), box("s", "two/a", **SIDECAR))), id="P5: the sidecar comes later"),
        pytest.param(pod(box("x", "mixed/part"), box("y", "mixed/all"), box("z", "mixed/slice")), id="other GPUs elsewhere"),
        pytest.param(pod(box("x", "mixed/all"), box("y", "mixed/all")), id="a whole GPU for two"),
        pytest.param(pod(box("x", "two/a", "either")), id="not known before the allocation"),
    ],
)
def test_what_works_on_every_node_is_accepted(document: dict[str, Any]) -> None:
    assert faults(document, WITHOUT_NRI) == []


@pytest.mark.parametrize(
    ("document", "expected"),
    [
        pytest.param(
            pod(box("x", "two/a", "more")),
            Mentions(
                "claim two cannot be prepared without NRI: container x of pod lab/train uses claim more",
                "only one vGPU claim",
                "node gpu-7 works without NRI",
            ),
            id="P1",
        ),
        pytest.param(
            pod(box("x", "two/a"), box("y", "two/b"), init=(box("i", "two"),)),
            Mentions(
                "claim two: containers x and y of pod lab/train", "one partition", "requests a, b", "node gpu-7 works without NRI"
            ),
            id="P7",
        ),
    ],
)
def test_pod_that_needs_nri_is_rejected_only_if_a_node_lacks_it(document: dict[str, Any], expected: str) -> None:
    assert faults(document) == []
    assert faults(document, WITHOUT_NRI) == [expected]


def test_allocated_admin_device_beside_a_share_is_reported_as_such() -> None:
    assert faults(pod(box("x", "two/a", "either")), either=allocated(gpu="admin")) == [Mentions("also sees the admin access")]


def test_claim_that_another_driver_has_allocated_has_no_rules_and_no_node() -> None:
    network = allocated(vgpu="eth1")
    network["status"]["allocation"]["devices"]["results"][0]["driver"] = "dra.net"
    document = pod(box("x", "two/a", "either"), box("y", "either/typo"))

    assert faults(document, either=network) == []
    assert [used_claim.nodes for used_claim in used(document, either=network) if used_claim.name == "either"] == [set()]


def test_the_allocation_tells_what_the_claim_left_open() -> None:
    document = pod(box("x", "two/a", "either"))

    assert faults(document, WITHOUT_NRI, either=allocated(vgpu="vgpu-3")) == [
        Mentions(
            "claim two cannot be prepared without NRI: container x of pod lab/train uses claim either",
            "only one vGPU claim",
            "node gpu-7 works without NRI",
        )
    ]
    assert [message.split(":")[0] for message in faults(document, either=allocated(gpu="gpu-3"))] == [
        "container x of pod lab/train also sees the whole GPU of request any of claim either"
    ]


@pytest.mark.parametrize(
    ("resource", "is_gpu"),
    [("nvidia.com/gpu", True), ("nvidia.com/gpu.shared", True), ("nvidia.com/mig-1g.10gb", True), ("nvidia.com/gpumem", False)],
)
def test_a_gpu_of_a_device_plugin_has_no_place_beside_a_share(resource: str, is_gpu: bool) -> None:
    document = pod(box("x", "two/a"), box("y"))
    document["spec"]["containers"][0]["resources"]["limits"] = {resource: "1"}
    document["spec"]["containers"][1]["resources"]["limits"] = {"nvidia.com/gpu": "1"}

    found = faults(
        document, PodEnvironment(rules=RULES, extended=gpus_beside_claims(document), runtime_handler="", node_without_nri="")
    )

    assert [message.split(":")[0] for message in found] == (
        [f"container x of pod lab/train also sees the GPU that it gets as {resource}"] if is_gpu else []
    )


# Privileges, mounts, runtimes


def test_every_privilege_and_mount_that_undoes_the_limits_is_named() -> None:
    mounts = [
        {"name": "v", "mountPath": "/etc/vgpu-manager"},
        {"name": "v", "mountPath": "/data"},
        {"name": "h", "mountPath": "/h"},
    ]
    security = {"privileged": True, "capabilities": {"add": ["SYS_ADMIN"]}}
    volumes = [{"name": "v", "emptyDir": {}}, {"name": "h", "hostPath": {"path": "/etc"}}]

    found = faults(pod(box("x", "two/a", securityContext=security, volumeMounts=mounts), volumes=volumes))

    assert found == [
        Mentions("container x of pod lab/train is privileged"),
        Mentions("container x of pod lab/train", "SYS_ADMIN"),
        Mentions("container x of pod lab/train has a mount at '/etc/vgpu-manager'", "hide", "/etc/vgpu-manager"),
        Mentions("container x of pod lab/train mounts host path '/etc', which exposes /etc/vgpu-manager"),
    ]


def test_a_privileged_container_without_a_share_is_no_matter() -> None:
    privileged = {"securityContext": {"privileged": True}}

    assert faults(pod(box("x", "two/a"), box("y", **privileged), box("z", "mixed/all", **privileged))) == []


def test_only_the_container_with_the_hotplug_request_must_be_unprivileged() -> None:
    document = pod(box("x", "two/attach"), box("y", "two/nic"))
    results = [{"request": "attach", "driver": "manager.nvidia.com", "pool": "a", "device": "hotplug"}]
    two = claim({"attach": "vgpu-hotplug", "nic": "nic"}) | {"status": {"allocation": {"devices": {"results": results}}}}
    claims = used(document, two=two)

    assert list(explain_privileges(document, claims)) == [Mentions("container x", "allowPrivilegeEscalation: false")]


def test_a_sandbox_is_rejected_for_a_share_only() -> None:
    sandboxed = PodEnvironment(rules=RULES, runtime_handler="kata-qemu", node_without_nri="", extended={})

    assert faults(pod(box("x", "mixed/all")), sandboxed) == []
    assert faults(pod(box("x", "two/a")), sandboxed) == [
        Mentions("pod lab/train runs under runtime handler 'kata-qemu'", "the default one, nvidia*")
    ]


# Several pods


def beside(
    document: dict[str, Any], *others: dict[str, Any], place: PodEnvironment = NODES, **claims: dict[str, Any]
) -> list[str]:
    """What is wrong with the pod where others have the claim `two`."""
    ref = ClaimRef(namespace="lab", name="two", uid=ClaimUid("3f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10"))
    (two,) = [used_claim for used_claim in used(document, **claims) if used_claim.name == "two"]
    return list(faults_with_other_pods(two, [consumer_pod(other, ref) for other in others], place))


def test_a_request_that_another_pod_holds_is_rejected() -> None:
    """P8, C4"""
    assert beside(pod(box("x", "two/a")), pod(box("y", "two/a"), name="other")) == [
        Mentions("container x of pod lab/train needs request a of claim two, which container y of pod lab/other holds")
    ]
    assert beside(pod(box("x", "two/a")), pod(box("y", "more"), init=(box("i", "two/a"),), name="other")) == []


def test_pods_with_a_request_each_need_nri() -> None:
    pods = pod(box("x", "two/a")), pod(box("y", "two/b"), name="other")

    assert beside(*pods) == []
    assert beside(*pods, place=WITHOUT_NRI) == [
        Mentions("claim two: pods lab/train and lab/other use its vGPU requests", "one pod", "node gpu-7 works without NRI")
    ]


@pytest.mark.parametrize(
    ("own", "other", "rejections"),
    [
        ([box("x", "two/a"), box("proxy", "two/whole")], [box("y", "two/b"), box("proxy", "two/whole")], 1),
        ([box("x", "two/a")], [box("y", "two/whole")], 0),
        ([box("x", "two/whole")], [box("y", "two/b")], 0),
    ],
    ids=["both use shares", "only this pod", "only the other pod"],
)
def test_pods_on_one_claim_need_nri_only_if_both_use_its_shares(own: list[Any], other: list[Any], rejections: int) -> None:
    mixed = claim({"a": SHARE, "b": SHARE, "whole": WHOLE})

    assert len(beside(pod(*own), pod(*other, name="other"), place=WITHOUT_NRI, two=mixed)) == rejections


def test_pod_with_thousands_of_containers_is_validated_quickly() -> None:
    many = [box(f"c{i}", "two", "more") for i in range(5000)]

    assert len(list(islice(faults_of_pod(used(pod(*many)), NODES), 32))) == 32
