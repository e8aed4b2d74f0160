"""The API server asks about the pods that the webhook would change, and about no others."""

import re
from pathlib import Path

import yaml

from vgpu_kube.pods.legacy_names import HAMI, VGPU_MANAGER
from vgpu_webhook.conversion.policy.asks import HAMI_ANNOTATIONS

_MANIFEST = Path(__file__).parents[4] / "deploy/kustomize/components/old-names/admission.yaml"


def test_the_api_server_asks_about_the_names_that_are_known_here() -> None:
    webhook, of_workloads = next(yaml.safe_load_all(_MANIFEST.read_text()))["webhooks"]
    expression = webhook["matchConditions"][1]["expression"]

    named = set(re.findall(r"'([a-z.]+/[a-z-]+)'", expression))

    marks = {"manager.nvidia.com/old-names", "manager.nvidia.com/old-names-node"}
    assert named == VGPU_MANAGER.all | HAMI.all | HAMI_ANNOTATIONS | marks
    assert of_workloads["matchConditions"][-1]["expression"] == expression


def test_the_policy_knows_the_names_that_request_a_share() -> None:
    _, policy, _ = yaml.safe_load_all(_MANIFEST.read_text())

    named = set(re.findall(r"'(.+?)'", policy["spec"]["variables"][0]["expression"]))

    assert named == VGPU_MANAGER.all | {HAMI.cores, HAMI.memory, HAMI.memory_percent}
