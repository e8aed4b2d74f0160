"""`TemplateStore` deletes only its own templates, and only those that no pod can need."""

import pytest
from structlog.testing import capture_logs

from vgpu_testkit.webhook.bench import Bench
from vgpu_testkit.webhook.clocks import Clocks
from vgpu_testkit.webhook.objects import pod
from vgpu_webhook.conversion.template_store import TemplateStore

pytestmark = pytest.mark.usefixtures("tenth_of_march")

TEMPLATES = "resourceclaimtemplates"
DAY = "manager.nvidia.com/old-names-of"
EXPIRED = {DAY: "2026-03-08"}
A, B = "vgpu-aaaaaaaaaaaaaaaa", "vgpu-bbbbbbbbbbbbbbbb"


def add_template(bench: Bench, name: str, **metadata: object) -> None:
    bench.server.put(TEMPLATES, {"metadata": {"namespace": "lab", "name": name, **metadata}, "spec": {"spec": {}}})


def add_pod(bench: Bench, name: str, template: str) -> None:
    claims = [{"name": "gpu", "resourceClaimTemplateName": template}, {"name": "nic", "resourceClaimName": "nic"}]
    document = pod(name=name, resourceClaims=claims)
    document["metadata"]["labels"] = {"manager.nvidia.com/old-names": "hami"}
    bench.server.put("pods", document)


async def start(bench: Bench) -> None:
    await bench.start({"store": TemplateStore(bench.api, bench.view.templates).serve(), "watch": bench.view.templates.serve()})


async def test_template_is_created_once_and_not_in_a_dry_run(bench: Bench) -> None:
    await start(bench)
    store = TemplateStore(bench.api, bench.view.templates)
    template = {"metadata": {"namespace": "lab", "name": A}, "spec": {"spec": {}}}

    await store.ensure(template, is_dry_run=True)
    assert bench.server.names(TEMPLATES) == []

    for _ in range(2):
        await store.ensure(template, is_dry_run=False)
        await bench.settle()
    assert (bench.server.names(TEMPLATES), bench.server.requests.count(f"create {TEMPLATES}")) == ([A], 2)


async def test_only_generated_templates_are_deleted_and_each_deletion_is_logged(bench: Bench) -> None:
    add_template(bench, "vgpu-0123456789abcdef")
    add_template(bench, "labelled", labels={"team": "2020-01-01"})
    add_template(bench, "my-copy", labels=EXPIRED)
    add_template(bench, f"{A}-copy", labels=EXPIRED)
    add_template(bench, B, labels={DAY: "0"})
    add_template(bench, A, labels=EXPIRED)

    with capture_logs() as logs:
        await start(bench)

    assert bench.server.names(TEMPLATES) == ["labelled", "my-copy", "vgpu-0123456789abcdef", f"{A}-copy", B]
    assert logs == [{"event": "unused template deleted", "log_level": "info", "namespace": "lab", "resource": f"{TEMPLATES}/{A}"}]


@pytest.mark.parametrize("days_ahead", [0, 3, -3])
async def test_only_templates_within_a_day_of_the_api_servers_date_are_kept(
    bench: Bench, monkeypatch: pytest.MonkeyPatch, days_ahead: int
) -> None:
    for number, day in enumerate(("2025-12-31", "2026-03-08", "2026-03-09", "2026-03-10", "2026-03-11", "2099-01-01")):
        add_template(bench, f"vgpu-{number:016}", labels={DAY: day})

    with Clocks(bench.server, monkeypatch).ahead(days=days_ahead):
        await start(bench)

    kept = [bench.server.get(TEMPLATES, name, "lab")["metadata"]["labels"][DAY] for name in bench.server.names(TEMPLATES)]
    assert kept == ["2026-03-09", "2026-03-10", "2026-03-11"]


async def test_template_is_kept_for_a_scheduled_pod_that_was_not_converted(bench: Bench) -> None:
    for name in (A, B):
        add_template(bench, name, labels=EXPIRED)
    bench.server.put("pods", pod(name="own", nodeName="node-a", resourceClaims=[{"name": "gpu", "resourceClaimTemplateName": A}]))

    await start(bench)

    assert bench.server.names(TEMPLATES) == [A]


async def test_stale_cache_does_not_delete_a_new_template_of_the_same_name(bench: Bench) -> None:
    for name in (A, B):
        add_template(bench, name, labels=EXPIRED)
    await bench.start({"watch": bench.view.templates.serve()})

    with bench.server.watches_delayed():
        bench.server.delete(TEMPLATES, A, "lab")
        add_template(bench, A)
        await bench.start({"store": TemplateStore(bench.api, bench.view.templates).serve()})

    assert bench.server.names(TEMPLATES) == [A]


async def test_template_is_kept_until_its_pod_is_deleted(bench: Bench) -> None:
    for name in (A, B):
        add_template(bench, name, labels=EXPIRED)
        add_pod(bench, f"pod-{name}", name)
    await start(bench)
    assert bench.server.names(TEMPLATES) == [A, B]

    bench.server.delete("pods", f"pod-{A}", "lab")
    await bench.time.advance(3600)

    assert bench.server.names(TEMPLATES) == [B]


@pytest.mark.parametrize(("failing", "status"), [("list pods", 403), (f"delete {TEMPLATES}", 503)])
async def test_failed_cleanup_deletes_nothing_and_is_retried(bench: Bench, failing: str, status: int) -> None:
    add_template(bench, A, labels=EXPIRED)
    bench.server.failures[failing] = status
    await start(bench)
    assert bench.server.names(TEMPLATES) == [A]

    bench.server.failures.clear()
    await bench.time.advance(3600)

    assert bench.server.names(TEMPLATES) == []


async def test_cleanup_continues_after_a_template_that_another_replica_deleted(bench: Bench) -> None:
    for name in (A, B):
        add_template(bench, name, labels=EXPIRED)
    bench.server.failures[f"delete {TEMPLATES}"] = 404

    await start(bench)

    assert bench.server.requests.count(f"delete {TEMPLATES}") == 2


async def test_template_is_kept_for_an_unscheduled_copy_without_labels(bench: Bench) -> None:
    add_template(bench, A, labels=EXPIRED)
    bench.server.put("pods", pod(name="debug", resourceClaims=[{"name": "gpu", "resourceClaimTemplateName": A}]))

    await start(bench)

    assert bench.server.names(TEMPLATES) == [A]
