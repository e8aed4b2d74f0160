"""`TemplateStore` deletes only its own templates, and only those that no pod can need."""

from __future__ import annotations

import pytest

from vgpu_testkit.webhook.bench import Bench
from vgpu_testkit.webhook.objects import pod
from vgpu_webhook.old_names.template_store import TemplateStore

pytestmark = pytest.mark.usefixtures("tenth_of_march")

TEMPLATES = "resourceclaimtemplates"
DAY = "manager.nvidia.com/old-names-of"
EXPIRED = {DAY: "2026-03-08"}


def add_template(bench: Bench, name: str, **metadata: object) -> None:
    bench.server.put(TEMPLATES, {"metadata": {"namespace": "lab", "name": name, **metadata}, "spec": {"spec": {}}})


def add_pod(bench: Bench, name: str, template: str) -> None:
    claims = [{"name": "gpu", "resourceClaimTemplateName": template}, {"name": "nic", "resourceClaimName": "nic"}]
    document = pod(name=name, resourceClaims=claims)
    document["metadata"]["labels"] = {"manager.nvidia.com/old-names": "hami"}
    bench.server.put("pods", document)


async def start(bench: Bench) -> None:
    await bench.start({"store": TemplateStore(bench.api, bench.view.templates).serve(), "watch": bench.view.templates.serve()})


async def test_templates_of_users_are_never_deleted(bench: Bench) -> None:
    add_template(bench, "vgpu-0123456789abcdef")
    add_template(bench, "labelled", labels={"team": "2020-01-01"})
    add_template(bench, "ours", labels=EXPIRED)

    await start(bench)

    assert bench.server.names(TEMPLATES) == ["labelled", "vgpu-0123456789abcdef"]


async def test_templates_of_today_and_yesterday_are_kept(bench: Bench) -> None:
    for day in ("2025-12-31", "2026-03-08", "2026-03-09", "2026-03-10"):
        add_template(bench, day, labels={DAY: day})

    await start(bench)

    assert bench.server.names(TEMPLATES) == ["2026-03-09", "2026-03-10"]


async def test_template_is_kept_until_its_pod_is_deleted(bench: Bench) -> None:
    for name in ("a", "b"):
        add_template(bench, name, labels=EXPIRED)
        add_pod(bench, f"pod-{name}", name)
    await start(bench)
    assert bench.server.names(TEMPLATES) == ["a", "b"]

    bench.server.delete("pods", "pod-a", "lab")
    await bench.time.advance(3600)

    assert bench.server.names(TEMPLATES) == ["b"]


@pytest.mark.parametrize(("failing", "status"), [("list pods", 403), (f"delete {TEMPLATES}", 503)])
async def test_failed_cleanup_deletes_nothing_and_is_retried(bench: Bench, failing: str, status: int) -> None:
    add_template(bench, "ours", labels=EXPIRED)
    bench.server.failures[failing] = status
    await start(bench)
    assert bench.server.names(TEMPLATES) == ["ours"]

    bench.server.failures.clear()
    await bench.time.advance(3600)

    assert bench.server.names(TEMPLATES) == []


async def test_cleanup_continues_after_a_template_that_another_replica_deleted(bench: Bench) -> None:
    for name in ("a", "b"):
        add_template(bench, name, labels=EXPIRED)
    bench.server.failures[f"delete {TEMPLATES}"] = 404

    await start(bench)

    assert bench.server.requests.count(f"delete {TEMPLATES}") == 2


async def test_template_is_kept_for_an_unscheduled_copy_without_labels(bench: Bench) -> None:
    add_template(bench, "ours", labels=EXPIRED)
    bench.server.put("pods", pod(name="debug", resourceClaims=[{"name": "gpu", "resourceClaimTemplateName": "ours"}]))

    await start(bench)

    assert bench.server.names(TEMPLATES) == ["ours"]
