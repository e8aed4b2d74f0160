"""The limits in each file of recipes/short-form become one share, without a warning."""

from collections.abc import Iterator
from datetime import date
from pathlib import Path

import yaml

from vgpu_testkit.webhook.bare import conversion_context
from vgpu_testkit.webhook.legacy import patched, pod
from vgpu_testkit.webhook.slices import Object
from vgpu_webhook.conversion.policy.pod_changes import plan_changes
from vgpu_webhook.conversion.policy.short_form import SETTINGS

_RECIPES = Path(__file__).parents[4] / "recipes/short-form"
_GIVEN = conversion_context(day=date(2026, 3, 10), gpu_memories={80 << 30}, unit_mib=1, settings=SETTINGS)


def _gpu_limits(node: object) -> Iterator[Object]:
    if isinstance(node, dict) and any("nvidia.com/" in key for key in node):
        yield {name: str(amount) for name, amount in node.items()}
    elif isinstance(node, dict | list):
        children = node.values() if isinstance(node, dict) else node
        for child in children:
            yield from _gpu_limits(child)


def _share(file: Path) -> tuple[int, str]:
    (limits,) = _gpu_limits(list(yaml.safe_load_all(file.read_text())))
    document = pod({"name": "main", "resources": {"limits": limits, "requests": limits}})
    changes = plan_changes(document, "lab", _GIVEN)
    assert changes is not None
    assert changes.remarks == ()
    assert list(_gpu_limits(patched(document, changes.patch)["spec"])) == []
    (template,) = changes.templates
    (request,) = template["spec"]["spec"]["devices"]["requests"]
    return request["exactly"]["count"], request["exactly"]["capacity"]["requests"]["memory"]


def test_each_recipe_gets_its_share() -> None:
    assert {file.stem: _share(file) for file in _RECIPES.iterdir()} == {
        "immich-values": (1, "512Mi"),
        "inferenceservice": (1, "16384Mi"),
        "jellyfin-values": (1, "1024Mi"),
        "jupyterhub-values": (1, "7168Mi"),
        "llama-cpp": (1, "1024Mi"),
        "nim-values": (1, "24576Mi"),
        "ollama-borrowing-values": (1, "1024Mi"),
        "ollama-values": (1, "8192Mi"),
        "raycluster": (1, "16384Mi"),
        "trainjob": (1, "16384Mi"),
        "vllm-values": (1, "16384Mi"),
    }
