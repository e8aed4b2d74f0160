"""The page never shows old or unknown figures as live ones. It reads an API server and its monitors, as the command does."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from threading import Event

from vgpu_kubectl.commands.ui.reading import PageReader
from vgpu_kubectl.model.source import Budgets
from vgpu_kubectl.transport.errors import ApiFailed, TimedOut
from vgpu_state.usage import encode_usage
from vgpu_testkit.kubectl.documents import CLASSES, claim, our_pod, share_device, slice_of
from vgpu_testkit.kubectl.page import Page
from vgpu_testkit.kubectl.program import proxied
from vgpu_testkit.kubectl.terminal import USE
from vgpu_testkit.kubectl.ui.watched import FailingApi, watching

GIB = 1 << 30
LAST = "node-204"


def report(server: FailingApi, node: str, used_gib: int) -> None:
    """Sets the usage of the node's pod, which has a share of 8 GiB."""
    (container,), (gpu,) = USE.containers, USE.gpus
    part = replace(container.parts[0], claim=node, memory_used_bytes=used_gib * GIB, memory_max_bytes=40 * GIB)
    gpu = replace(gpu, trend_memory_bytes=(GIB,) * 60)
    use = replace(USE, node=node, gpus=(gpu,), containers=(replace(container, pod=f"on-{node}", parts=(part,)),))
    server.answers[proxied(node, 9405, "usage")] = encode_usage(use).decode()


@contextmanager
def cluster(page: Page, nodes: int) -> Iterator[FailingApi]:
    """Each node has a monitor, and a borrower that uses 7 GiB."""
    names = [f"node-{number}" for number in range(nodes)]
    claims = [claim(name, f"on-{name}", node=name, device="vgpu-3", gib=8, cores=30) for name in names]
    monitors = [our_pod("monitor", node=name, port=9405) for name in names]
    for name, monitor, resource_claim in zip(names, monitors, claims, strict=True):
        monitor["metadata"]["name"] = name
        resource_claim["metadata"]["annotations"] = {"manager.nvidia.com/max-memory": "40Gi"}
    objects = {
        **{kind: [] for kind in ("nodes", "events", "devicetaintrules")},
        "resourceslices": [slice_of(name, share_device(3)) for name in names],
        "resourceclaims": claims,
        "pods": monitors,
        "deviceclasses": list(CLASSES),
    }
    server = FailingApi({"objects": objects, "answers": {}})
    for name in names:
        report(server, name, 7)
    with watching(server) as api:
        page.read = PageReader(api, find_budgets=lambda _: Budgets(), clock=page.clock).read
        yield server


def state(page: Page) -> str:
    return str(page.run("return document.body.dataset.connection"))


def first_row(page: Page) -> list[str]:
    """The first pod with its marks, and its used memory."""
    return list(
        page.run(
            "const { cells } = document.querySelector('#pods tbody tr'); return [0, 3].map((at) => cells[at].innerText.trim())"
        )
    )


def test_outage_shows_the_age_of_the_figures_and_ends_with_the_next_request(page: Page) -> None:
    with cluster(page, 1) as server:
        page.open()
        assert page.texts("#connection, .times span") == ["live", "60 min ago", "used", "now"]

        server.is_down = True
        server.drop_watches()
        page.refresh(after_s=120)

        page.wait(lambda: page.texts("#connection small"))
        assert page.texts("#connection > *") == [
            "The API server is unreachable. The figures are 2 minutes old.",
            "cannot reach the API server: no healthy upstream",
        ]
        assert page.texts(".times span, .node h2") == ["62 min ago", "used", "2 min ago", "node-0"]

        server.is_down = False
        page.refresh(after_s=2)

        page.wait(lambda: page.texts("#connection, .times span") == ["live", "60 min ago", "used", "now"])


def test_first_load_during_an_outage_shows_no_figure(page: Page) -> None:
    with cluster(page, 1) as server:
        server.is_down = True
        page.open()

        assert page.texts("body") == ["GPUs\nThe API server is unreachable.\ncannot reach the API server: no healthy upstream"]


def test_failed_login_is_not_called_an_outage(page: Page) -> None:
    def read(_: object) -> dict[str, object]:
        raise ApiFailed("authentication failed; run `oc login`")

    page.read = read
    page.open()

    assert page.texts("#connection > *") == ["The cluster cannot be read.", "authentication failed; run `oc login`"]


def test_hanging_request_ends_live_and_the_page_recovers_at_once_after_it(page: Page) -> None:
    page.open()
    read, timeout = page.read, Event()

    def hang(_: object) -> dict[str, object]:
        timeout.wait()
        raise TimedOut("the request to the API server timed out after 30 s")

    page.read = hang
    try:
        page.begin_refresh()
        page.skip(60)
        page.wait(lambda: page.texts("#connection") == ["The API server is not responding. The figures are 1 minute old."])
    finally:
        timeout.set()
    page.wait(lambda: page.texts("#connection small") == ["the request to the API server timed out after 30 s"])

    page.read = read
    page.refresh(after_s=2)

    page.wait(lambda: state(page) == "live")


def test_every_node_of_a_large_cluster_is_ranked_and_the_rows_on_screen_are_live(page: Page) -> None:
    with cluster(page, 205) as server:
        report(server, LAST, 1)
        page.open("&view=pods")
        assert page.texts("#pods footer p")[0].endswith("shares is unknown.")

        for _ in range(7):
            page.refresh()
        page.wait(lambda: first_row(page) == [f"default/on-{LAST}", "1 GiB"])
        page.search(LAST)
        page.wait(lambda: page.refresh() or page.near == {LAST})
        report(server, LAST, 25)
        page.refresh()

        page.wait(lambda: first_row(page) == [f"default/on-{LAST} borrowing", "25 GiB"])

        # These nodes come into view a minute after their last query.
        page.refresh(after_s=60)
        page.wait(lambda: page.texts("#notes li")[-1].endswith("rankings lag by up to 2 min."))
        page.search("node-")
        assert "usage is 1 minute old" in page.texts("#pods tbody tr:nth-child(-n + 50) .tag")
        page.all("[data-view=gpus]")[0].click()
        assert page.run("return document.querySelector('#nodes').textContent.includes('Usage is 1 minute old')")


def test_memory_beside_a_borrower_of_unknown_usage_is_not_called_free(page: Page) -> None:
    with cluster(page, 3) as server:
        report(server, "node-0", 25)
        for number in (1, 2):
            refusal = {
                "kind": "Status",
                "code": 503,
                "reason": "ServiceUnavailable",
                "message": f"dial tcp 10.0.0.{number}: refused",
            }
            server.answers[proxied(f"node-{number}", 9405, "usage")] = refusal
        page.open()

        assert [text.partition(" · ")[0] for text in page.texts(".node h2 + p")] == [
            "72 GiB allocatable: 55 GiB free, 17 GiB lent",
            *["72 GiB allocatable: the loan to 1 share is unknown"] * 2,
        ]
        assert page.texts("#notes li")[-1:] == [
            "GPU usage on node-1, node-2 is unknown: the monitor is not responding; on node-1: dial tcp 10.0.0.1: refused."
        ]
