"""`WatchCache` follows the API server through changes, expired watches and outages."""

import pytest

from vgpu_kube.cluster.watched import WatchCache
from vgpu_testkit.webhook.bench import Bench
from vgpu_testkit.webhook.slices import Object

Changes = list[tuple[object, ...]]


def pod(name: str, node: str) -> Object:
    return {"metadata": {"namespace": "lab", "name": name}, "spec": {"nodeName": node}}


async def watch_pods(bench: Bench, *, fields: str = "") -> tuple[WatchCache[str], Changes]:
    changes: Changes = []
    watched = WatchCache[str](
        bench.api,
        "/api/v1/pods",
        lambda pod: pod["spec"]["nodeName"],
        fields=fields,
        on_change=lambda *args: changes.append(args),
    )
    await bench.start({"pods": watched.serve()})
    return watched, changes


async def test_each_change_of_what_is_kept_is_reported_once(bench: Bench) -> None:
    watched, changes = await watch_pods(bench)

    for node in ("a", "a", "b"):
        await bench.put("pods", pod("one", node))
    assert (watched.get("lab", "one"), watched.get("other", "one")) == ("b", None)
    bench.server.delete("pods", "one", "lab")
    await bench.settle()

    assert changes == [(("lab", "one"), None, "a"), (("lab", "one"), "a", "b"), (("lab", "one"), "b", None)]
    assert list(watched) == []


async def test_all_pages_of_a_long_list_are_cached(bench: Bench) -> None:
    for number in range(101):
        bench.server.put("pods", pod(f"pod-{number}", "a"))

    watched, _ = await watch_pods(bench)

    assert len(list(watched)) == 101
    assert bench.server.requests == ["list pods", "list pods", "watch pods"]


async def test_field_selector_applies_to_the_list_and_the_watch(bench: Bench) -> None:
    bench.server.put("pods", pod("listed", "b"))
    watched, _ = await watch_pods(bench, fields="spec.nodeName=a")

    await bench.put("pods", pod("watched", "b"))
    await bench.put("pods", pod("selected", "a"))

    assert list(watched) == ["a"]


async def test_watch_resumes_from_its_bookmark_without_another_list(bench: Bench) -> None:
    watched, _ = await watch_pods(bench)
    await bench.put("namespaces", {"metadata": {"name": "unrelated"}})
    bench.server.compact()

    await bench.time.advance(310)
    await bench.put("pods", pod("one", "a"))

    assert list(watched) == ["a"]
    assert bench.server.requests == ["list pods", "watch pods", "watch pods"]


async def test_changes_missed_by_an_expired_watch_are_recovered_without_an_error(bench: Bench) -> None:
    bench.server.put("pods", pod("deleted", "a"))
    bench.server.put("pods", pod("unchanged", "b"))
    watched, changes = await watch_pods(bench)
    changes.clear()

    bench.server.delete("pods", "deleted", "lab")
    bench.server.put("pods", pod("created", "c"))
    bench.server.compact()
    await bench.settle()
    assert (changes, watched.fault) == ([], None)
    await bench.time.advance(1)

    assert changes == [(("lab", "deleted"), "a", None), (("lab", "created"), None, "c")]


@pytest.mark.parametrize("status", [403, 429, 503])
async def test_cache_is_kept_and_reported_as_stale_during_an_outage(bench: Bench, status: int) -> None:
    bench.server.put("pods", pod("one", "a"))
    watched, _ = await watch_pods(bench)

    bench.server.failures["list pods"] = status
    bench.server.put("pods", pod("one", "b"))
    bench.server.compact()
    await bench.time.advance(11)
    assert list(watched) == ["a"]
    assert "cannot list pods" in str(watched.fault)
    assert bench.server.requests.count("list pods") < 15  # retries back off

    bench.server.failures.clear()
    await bench.time.advance(20)
    assert (list(watched), watched.fault) == (["b"], None)


async def test_find_queries_the_api_server_only_for_what_the_cache_lacks(bench: Bench) -> None:
    bench.server.put("pods", pod("cached", "a"))
    watched, _ = await watch_pods(bench)

    with bench.server.watches_delayed():
        bench.server.put("pods", pod("new", "b"))
        assert [await watched.find("lab", name) for name in ("cached", "new", "missing")] == ["a", "b", None]
        assert bench.server.requests.count("get pods") == 2
        bench.server.failures["get pods"] = 503
        assert await watched.find("lab", "new") is None


async def test_throttled_watch_resumes_without_another_list(bench: Bench) -> None:
    bench.server.failures["watch pods"] = 429
    watched, _ = await watch_pods(bench)

    await bench.time.advance(30)
    assert "429 cannot watch pods" in str(watched.fault)
    bench.server.failures.clear()
    bench.server.put("pods", pod("one", "a"))
    await bench.time.advance(2)

    assert (list(watched), watched.fault, bench.server.requests.count("list pods")) == (["a"], None, 1)


async def test_fault_of_a_throttled_watch_ends_without_an_event(bench: Bench) -> None:
    bench.server.failures["watch pods"] = 429
    watched, _ = await watch_pods(bench)
    await bench.time.advance(30)

    bench.server.failures.clear()
    await bench.time.advance(5)

    assert (watched.fault, bench.server.requests.count("list pods")) == (None, 1)


async def test_relist_keeps_no_second_copy_of_an_unchanged_object(bench: Bench) -> None:
    class Kept(dict[str, str]):
        def __del__(self) -> None:
            discarded.append(self["name"])

    discarded: list[str] = []
    discarded_before_last: list[str] = []

    def keep(document: Object) -> Kept:
        if document["metadata"]["name"] == "last":
            discarded_before_last.extend(discarded)
        return Kept(name=document["metadata"]["name"])

    bench.server.put("pods", pod("first", "a"))
    watched = WatchCache(bench.api, "/api/v1/pods", keep)
    await bench.start({"pods": watched.serve()})
    cached = watched.get("lab", "first")

    bench.server.put("pods", pod("last", "a"))
    bench.server.compact()
    await bench.time.advance(1)

    assert discarded_before_last == ["first"]
    assert watched.get("lab", "first") is cached
