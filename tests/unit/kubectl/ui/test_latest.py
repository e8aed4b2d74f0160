"""How often the cluster is read for the page, and what happens when it does not answer."""

import json
from collections.abc import Collection

import pytest

from vgpu_kube.documents import MutableDocument
from vgpu_kubectl.commands.ui.latest import DocumentCache
from vgpu_kubectl.transport.errors import ApiFailed

NODE = {"name": "a", "gpus": [{"number": 0}]}


class Cluster:
    """Counts how often it is read. A read takes `slow_s`."""

    def __init__(self) -> None:
        self.now_s = 1000.0
        self.slow_s = 0.0
        self.reads = 0
        self.fault = ""

    def read(self, near: Collection[str]) -> MutableDocument:
        self.now_s += self.slow_s
        self.reads += 1
        if self.fault:
            raise ApiFailed(self.fault)
        return {"nodes": [NODE]}


def test_many_pages_read_the_cluster_once_in_three_seconds() -> None:
    cluster = Cluster()
    latest = DocumentCache(cluster.read, clock=lambda: cluster.now_s)
    assert {latest.get().body for _ in range(20)} == {b'{"nodes":[{"gpus":[{"number":0}],"name":"a"}]}'}
    assert cluster.reads == 1

    cluster.now_s += 3
    latest.get()
    assert cluster.reads == 2


@pytest.mark.parametrize(
    ("reads", "pause_s"),
    [([(5, ""), (5, "")], 20), ([(5, "")], 3), ([(0, ""), (25, "")], 3), ([(5, ""), (30, "timed out")], 1)],
    ids=["always-slow", "first-list", "hung-once", "failed"],
)
def test_only_a_cluster_that_is_always_slow_is_left_alone_for_longer(reads: list[tuple[int, str]], pause_s: int) -> None:
    cluster = Cluster()
    latest = DocumentCache(cluster.read, clock=lambda: cluster.now_s)
    for cluster.slow_s, cluster.fault in reads:
        cluster.now_s += 60
        latest.get()

    cluster.now_s += pause_s - 0.5
    latest.get()
    assert cluster.reads == len(reads)

    cluster.now_s += 0.5
    latest.get()
    assert cluster.reads == len(reads) + 1


def test_the_cluster_is_read_for_all_nodes_that_some_page_shows() -> None:
    now_s, asked = [0.0], []

    def read(near: Collection[str]) -> MutableDocument:
        asked.append(set(near))
        return {}

    latest = DocumentCache(read, clock=lambda: now_s[0])
    latest.get(["a"])
    latest.get(["b"])
    latest.get(["c"])
    now_s[0] = 3
    latest.get(["b"])
    now_s[0] = 6
    latest.get()

    assert asked == [{"a"}, {"b", "c"}, set()]


def test_the_last_state_stays_with_the_reason_when_the_cluster_does_not_answer() -> None:
    cluster = Cluster()
    latest = DocumentCache(cluster.read, clock=lambda: cluster.now_s)
    good = latest.get()
    cluster.now_s, cluster.fault = cluster.now_s + 3, "the API server is away"
    bad = latest.get()
    cluster.now_s, cluster.fault = cluster.now_s + 3, ""

    assert json.loads(bad.body) == {"nodes": [NODE], "problem": "the API server is away", "is_unreachable": False}
    assert (good.age_s, bad.age_s) == (0, 3)
    assert (latest.get(), good.version != bad.version) == (good, True)


def test_body_follows_each_change_of_a_node_beside_one_that_stays() -> None:
    documents = [
        {"nodes": [NODE, {"name": "b", "gpus": []}], "notes": []},
        {"nodes": [{**NODE, "usage_age_s": 40}, {"name": "b", "gpus": [{"number": 1}]}], "notes": ['"nodes":']},
        {"nodes": [{"gpus": []}]},
    ]
    bodies: list[object] = []
    latest = DocumentCache(lambda _: documents[len(bodies)], clock=lambda: 60.0 * len(bodies))

    for _ in documents:
        bodies.append(json.loads(latest.get().body))  # noqa: PERF401 - each body moves the clock

    assert bodies == documents
