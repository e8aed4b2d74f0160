"""The store of the fake API servers rejects what a real API server rejects, so that no client's test passes by its kindness."""

from urllib.parse import parse_qsl

import pytest

from vgpu_testkit.api.store import Object, StatusError, Store, Target, bookmark, parse_target

PODS = "/api/v1/namespaces/team/pods"


def at(url: str) -> Target:
    path, _, query = url.partition("?")
    return parse_target(path, dict(parse_qsl(query)))


def pod(name: str, *, node: str = "", **metadata: object) -> Object:
    return {"kind": "Pod", "metadata": {"name": name, "namespace": "team", **metadata}, "spec": {"nodeName": node}}


@pytest.fixture
def store() -> Store:
    store = Store()
    store.put("pods", pod("b", node="node-a", labels={"app": "web"}))
    store.put("pods", pod("a", uid="1", labels={"app": "job"}))
    store.put("pods", pod("c", namespace="other"))
    return store


@pytest.mark.parametrize(
    ("url", "names"),
    [
        ("/api/v1/pods", "cab"),
        (PODS, "ab"),
        ("/api/v1/pods?fieldSelector=spec.nodeName=,metadata.namespace!=other", "a"),
        ("/api/v1/pods?labelSelector=app", "ab"),
        ("/api/v1/pods?labelSelector=!app", "c"),
        ("/api/v1/pods?labelSelector=app!=web", "ca"),
        ("/api/v1/pods?labelSelector=app in (web,db),app", "b"),
    ],
)
def test_list_has_the_selected_objects_in_order_and_without_their_kind(store: Store, url: str, names: str) -> None:
    items = store.page(at(url))["items"]

    assert [(item["metadata"]["name"], "kind" in item) for item in items] == [(name, False) for name in names]


@pytest.mark.parametrize("query", ["fieldSelector=spec.priority=1", "fieldSelector=spec.nodeName", "labelSelector=app in web"])
def test_unsupported_selector_is_rejected(query: str) -> None:
    with pytest.raises(StatusError) as rejected:
        at(f"{PODS}?{query}")

    assert rejected.value.code == 400


@pytest.mark.parametrize(("query", "remaining"), [("", 1), ("&labelSelector=app", None)])
def test_remaining_items_are_counted_only_without_a_selector(store: Store, query: str, remaining: int | None) -> None:
    first = store.page(at(f"{PODS}?limit=1{query}"))["metadata"]
    last = store.page(at(f"{PODS}?limit=1{query}&continue={first['continue']}"))

    assert first.get("remainingItemCount") == remaining
    assert (last["items"][0]["metadata"]["name"], last["metadata"]) == ("b", {"resourceVersion": "103"})


@pytest.mark.parametrize(
    ("operation", "name", "body", "code"),
    [
        ("admit_create", "", pod("a"), 409),
        ("admit_create", "", pod("New"), 422),
        ("admit_create", "", pod("new", resourceVersion="102"), 400),
        ("admit_create", "", pod("new", namespace="other"), 400),
        ("admit_update", "/new", pod("new"), 404),
        ("admit_update", "/a", pod("b", resourceVersion="102"), 400),
        ("admit_update", "/a", pod("a", resourceVersion="101"), 409),
        ("admit_update", "/a", pod("a"), 409),
        ("admit_update", "/a", pod("a", resourceVersion="102", uid="2"), 409),
        ("delete", "/a", {"preconditions": {"uid": "2"}}, 409),
        ("delete", "/a", {"preconditions": {"uid": "1", "resourceVersion": "101"}}, 409),
    ],
)
def test_invalid_or_stale_write_is_rejected(store: Store, operation: str, name: str, body: Object, code: int) -> None:
    with pytest.raises(StatusError) as rejected:
        getattr(store, operation)(at(PODS + name), body)

    assert (rejected.value.code, store.version) == (code, 103)


def test_update_that_changes_nothing_keeps_its_version(store: Store) -> None:
    target = at(f"{PODS}/a")

    stored = store.put("pods", store.admit_update(target, store.get(target)))

    assert (stored["metadata"]["resourceVersion"], store.version) == ("102", 103)


def test_watch_adds_and_deletes_an_object_when_it_starts_and_stops_matching(store: Store) -> None:
    for node in ("node-b", "node-b", "node-c", "node-d"):
        store.put("pods", pod("a", node=node))

    events = [store.event(at(f"{PODS}?fieldSelector=spec.nodeName=node-b"), version) for version in range(104, 108)]

    shown = [event and (event["type"], event["object"]["spec"]["nodeName"]) for event in events]
    assert shown == [("ADDED", "node-b"), ("MODIFIED", "node-b"), ("DELETED", "node-b"), None]


def test_watch_expires_only_before_the_compacted_version(store: Store) -> None:
    store.compact()

    assert (store.expiry(102)["object"]["code"], store.expiry(103)) == (410, None)


def test_bookmark_is_sent_only_on_request() -> None:
    assert (bookmark(at(PODS), 7), bookmark(at(f"{PODS}?allowWatchBookmarks=true"), 7)["type"]) == (None, "BOOKMARK")
