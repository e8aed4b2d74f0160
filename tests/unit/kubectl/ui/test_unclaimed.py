"""The page lists pods whose claim was not created, whatever prevents it."""

import pytest

from vgpu_testkit.kubectl.documents import Object, waiting_claim
from vgpu_testkit.kubectl.in_process import waiting_on_page
from vgpu_testkit.kubectl.terminal import Terminal

NOT_CREATED = "its ResourceClaim has not been created from the template share"


def pod(name: str, **reference: str) -> Object:
    spec = {"containers": [], "resourceClaims": [{"name": "gpu", **reference}]}
    return {"metadata": {"namespace": "default", "name": name, "uid": "new"}, "spec": spec, "status": {"phase": "Pending"}}


def template(name: str, device_class: str) -> Object:
    spec = waiting_claim(device_class=device_class, memory="8Gi", cores="10")["spec"]
    return {"metadata": {"namespace": "default", "name": name}, "spec": {"spec": spec}}


def rejection(message: str, *, uid: str = "new") -> Object:
    """Source: Kubernetes, pkg/controller/resourceclaim."""
    return {
        "metadata": {"namespace": "default", "name": "job.1"},
        "involvedObject": {"kind": "Pod", "name": "job", "uid": uid},
        "type": "Warning",
        "reason": "FailedResourceClaimCreation",
        "message": message,
    }


def waiting(terminal: Terminal, **objects: list[Object] | None) -> dict[str, list[str]]:
    terminal.objects |= {
        "pods": [pod("job", resourceClaimTemplateName="share")],
        "resourceclaimtemplates": [template("share", "vgpu-manager"), template("nic", "network.example.com")],
        **objects,
    }
    return waiting_on_page(terminal)


@pytest.mark.parametrize("cause", ["namespace default is limited to 8 GiB", "failed calling webhook"])
def test_pod_is_listed_with_the_rejection_of_its_claim(terminal: Terminal, cause: str) -> None:
    assert waiting(terminal, events=[rejection(cause)]) == {
        "default/job": [NOT_CREATED, f"Kubernetes reports: FailedResourceClaimCreation: {cause}"]
    }


def test_quota_that_cannot_be_read_is_named_with_its_message(terminal: Terminal) -> None:
    assert waiting(terminal, events=[rejection("exceeded quota: gpus")]) == {
        "default/job": [
            "it waits for the ResourceQuota gpus; Kubernetes reports: FailedResourceClaimCreation: exceeded quota: gpus",
            "`kubectl vgpu why` prints the remedy",
        ]
    }


def test_pod_is_listed_without_permission_for_events_and_templates(terminal: Terminal) -> None:
    assert waiting(terminal, events=None, resourceclaimtemplates=None) == {"default/job": [NOT_CREATED]}


def test_rejection_of_an_earlier_pod_with_the_same_name_is_not_shown(terminal: Terminal) -> None:
    assert waiting(terminal, events=[rejection("exceeded quota", uid="old")]) == {"default/job": [NOT_CREATED]}


def test_pod_with_a_template_of_another_driver_is_not_listed(terminal: Terminal) -> None:
    spec = {"selectors": [{"cel": {"expression": "device.driver == 'network.example.com'"}}]}
    terminal.objects["deviceclasses"].append({"metadata": {"name": "network.example.com"}, "spec": spec})

    assert waiting(terminal, pods=[pod("job", resourceClaimTemplateName="nic")], events=[rejection("exceeded quota")]) == {}


def test_named_claim_is_called_missing_only_if_claims_can_be_listed(terminal: Terminal) -> None:
    pods = [pod("job", resourceClaimName="rejected"), pod("served", resourceClaimName="small")]

    assert waiting(terminal, pods=pods) == {
        "default/job": ["its ResourceClaim rejected does not exist in the namespace default; create it"]
    }
    assert waiting(terminal, pods=pods, resourceclaims=None) == {}
