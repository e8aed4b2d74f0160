"""What `doctor` reports about objects that came back from a backup without their owners."""

from typing import Any

from vgpu_kubectl.commands.doctor.command import doctor
from vgpu_testkit.kubectl.documents import Object, claim, our_pod, share_device, slice_of, waiting_claim
from vgpu_testkit.kubectl.extended import extension_claim
from vgpu_testkit.kubectl.in_process import json_output
from vgpu_testkit.kubectl.terminal import Terminal
from vgpu_testkit.messages import Mentions

OWN = claim("small", "notebook", device="vgpu-3", gib=8, cores=30)
OTHER_UID = "99999999-2222-3333-4444-555555555555"
GENERATED = {"resource.kubernetes.io/pod-claim-name": "gpu"}
OWNER = [{"kind": "Pod", "name": "notebook", "uid": OTHER_UID}]


def _findings(terminal: Terminal, *claims: Object) -> list[tuple[str, str, str]]:
    terminal.objects["resourceclaims"] = [*claims, OWN]
    found = json_output(terminal, doctor, node="")["findings"]
    return [(finding["verdict"], finding["said"], finding["advice"]) for finding in found if "backup.md" in finding["advice"]]


def _with(document: Object, **metadata: Any) -> Object:
    return document | {"metadata": document["metadata"] | metadata}


def test_extension_that_holds_a_share_for_a_missing_pod_is_wrong(terminal: Terminal) -> None:
    stale = extension_claim("stale", podUID=OTHER_UID)
    stale["status"]["reservedFor"][0]["name"] = "holder"

    assert _findings(terminal, extension_claim("live"), stale) == [
        (
            "wrong",
            "these extensions are for pods that have terminated or no longer exist: default/stale",
            "run `kubectl delete -n default --ignore-not-found pod/holder resourceclaim/stale --timeout=5m`; "
            "see docs/operate/backup.md",
        )
    ]


def test_pending_extension_of_a_missing_pod_is_a_note(terminal: Terminal) -> None:
    pending = extension_claim("stale", podUID=OTHER_UID) | {"status": {}}

    assert _findings(terminal, pending) == [("note", Mentions("default/stale"), Mentions("pod/stale resourceclaim/stale"))]


def test_extension_that_kubernetes_is_about_to_delete_is_not_reported(terminal: Terminal) -> None:
    stale = extension_claim("stale", podUID=OTHER_UID)
    young = _with(stale, ownerReferences=OWNER, creationTimestamp="2999-01-01T00:00:00Z")

    assert _findings(terminal, young, _with(stale, deletionTimestamp="2999-01-01T00:00:00Z")) == []


def test_unused_generated_claims_without_an_owner_are_a_note_for_each_namespace(terminal: Terminal) -> None:
    restored = _with(waiting_claim(memory="8Gi"), annotations=GENERATED)
    selftest = _with(waiting_claim(memory="1Gi"), name="vgpu-selftest-1", labels={"app.kubernetes.io/name": "vgpu-selftest"})
    extended = _with(restored, namespace="lab", annotations={"resource.kubernetes.io/extended-resource-claim": "true"})

    assert _findings(terminal, restored, selftest, extended) == [
        (
            "note",
            Mentions("default/waiting"),
            Mentions("`kubectl delete -n default resourceclaims vgpu-selftest-1 waiting --timeout=5m`"),
        ),
        (
            "note",
            Mentions("ResourceQuotas", "lab/waiting"),
            Mentions("`kubectl delete -n lab resourceclaims waiting --timeout=5m`"),
        ),
    ]


def test_claims_of_users_owners_and_other_drivers_are_not_reported(terminal: Terminal) -> None:
    owned = _with(waiting_claim(), annotations=GENERATED, ownerReferences=OWNER)
    foreign = _with(waiting_claim(device_class="nic.example.com"), annotations=GENERATED)
    used = _with(claim("used", "trainer", device="vgpu-3"), annotations=GENERATED) | {"spec": waiting_claim()["spec"]}

    assert _findings(terminal, waiting_claim(), owned, foreign, used) == []


def test_resource_slices_of_a_missing_node_are_wrong(terminal: Terminal) -> None:
    terminal.objects["nodes"] = [{"metadata": {"name": "node-a"}}]
    terminal.objects["pods"].append(our_pod("dra-plugin", node="node-a", port=9401))
    terminal.objects["resourceslices"].append(slice_of("old-node", share_device(0)))
    command = "`kubectl delete resourceslices --field-selector spec.driver=manager.nvidia.com,spec.nodeName=old-node`"

    assert _findings(terminal) == [("wrong", Mentions("old-node"), Mentions(command))]
