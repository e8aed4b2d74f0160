"""`why` explains a share by the annotation with which it chose its GPU."""

import pytest

from vgpu_kube.cel.gpu_choice import USE_GPU, parse_choice
from vgpu_testkit.kubectl.scheduling import claim_for, evaluate, pod_for, share, snapshot_of
from vgpu_testkit.messages import Mentions
from vgpu_testkit.used_machine.documents import slices_of
from vgpu_testkit.used_machine.scene import TWO_CARDS


def why(created_with: str, annotation: str) -> list[str]:
    pod, claim = pod_for("new"), claim_for(share(6, 10, parse_choice(created_with).selector))
    record = '{"main": {"manager.nvidia.com/memory": "6Gi"}}'
    pod["metadata"]["annotations"] = {"manager.nvidia.com/short-form": record, USE_GPU: annotation}
    pod["spec"]["containers"] = [{"name": "main", "resources": {"claims": [{"name": "main"}]}}]
    pod["spec"]["resourceClaims"] = [{"name": "main", "resourceClaimTemplateName": "vgpu-0123456789abcdef"}]
    pod["status"] = {"resourceClaimStatuses": [{"name": "main", "resourceClaimName": claim["metadata"]["name"]}]}
    return list(evaluate(pod, [claim], snapshot_of(slices_of(TWO_CARDS))).reasons)


def test_choice_that_nothing_matches_is_told_the_models() -> None:
    assert why("RTX 3060", "RTX 3060") == [
        "no GPU matches the pod's annotation manager.nvidia.com/use-gpu: 'RTX 3060'; the GPUs with shares are NVIDIA GeForce GTX "
        "1660 SUPER, NVIDIA GeForce RTX 2070; change or remove the annotation in the manifest"
    ]


@pytest.mark.parametrize("annotation", ["RTX 2070", "", "1"])
def test_pod_whose_annotation_has_changed_must_be_recreated(annotation: str) -> None:
    assert why("RTX 3060", annotation) == [Mentions(USE_GPU, "that it was created with; recreate it")]


def test_choice_is_named_if_its_gpu_lacks_room() -> None:
    assert why("1660", "1660")[:2] == [Mentions("needs 6Gi", "5752Mi"), Mentions(f"{USE_GPU}: '1660'", "to allow others")]
