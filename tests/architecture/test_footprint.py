"""docs/operate/footprint.md counts what the chart renders."""

from collections import Counter

import pytest

from vgpu_testkit.helm import CHART, Object, template

pytestmark = pytest.mark.render

_PAGE = (CHART.parents[2] / "docs/operate/footprint.md").read_text()
_KINDS = {
    "DaemonSets": "DaemonSet",
    "Deployments": "Deployment",
    "DeviceClasses": "DeviceClass",
    "Validating admission policies": "ValidatingAdmissionPolicy",
    "Mutating admission policies": "MutatingAdmissionPolicy",
}


def test_the_page_counts_the_objects_with_and_without_shares_only() -> None:
    routes = [template({"platform": "generic", "sharesOnly": is_first}) for is_first in (True, False)]
    first, second = (Counter(manifest["kind"] for manifest in objects.values()) for objects in routes)
    entries = [_webhook_entries(objects) for objects in routes]

    assert f"renders {first.total()} objects, and one without `sharesOnly` {second.total()}." in _PAGE
    for title, kind in _KINDS.items():
        assert f"| {title} | {first[kind]} | {second[kind]} |" in _PAGE
    assert f"| Webhook entries | {len(entries[0])} | {len(entries[1])} |" in _PAGE
    assert f"| {sum(entry['failurePolicy'] == 'Fail' for entry in entries[0])} of them fail closed" in _PAGE


def _webhook_entries(objects: dict[str, Object]) -> list[Object]:
    return [entry for manifest in objects.values() for entry in manifest.get("webhooks", ())]
