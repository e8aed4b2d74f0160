"""The requests that `kubectl vgpu recommend` sends to the API server."""

from argparse import Namespace

import pytest

from vgpu_kubectl.commands.recommend.command import recommend
from vgpu_testkit.kubectl.api_server import ApiServer
from vgpu_testkit.kubectl.in_process import opened_api
from vgpu_testkit.kubectl.recommending import Shares


@pytest.fixture
def shares(terminal):
    return Shares(terminal)


def _add_deployments(shares, count):
    shares.enlarge_gpu(40 * count)
    for name in (f"api{number}" for number in range(count)):
        pod, _ = shares.add(name, owner=shares.deployment(name, selector={"matchLabels": {"app": name}}))
        pod["metadata"]["labels"] = {"app": name, "pod-template-hash": "1"}


def _requests(shares, monkeypatch, *, forbidden=()):
    """The paths that `recommend -A` requests, and the controllers that get advice. `forbidden` cannot be listed."""
    paths, answer = [], ApiServer.answer
    shares.publish()
    denial = {"kind": "Status", "code": 403, "reason": "Forbidden", "message": "cannot list"}
    shares.terminal.answers |= {f"/apis/apps/v1/namespaces/default/{suffix}": denial for suffix in forbidden}
    monkeypatch.setattr(ApiServer, "answer", lambda api, path: paths.append(path.partition("?")[0]) or answer(api, path))
    with opened_api(shares.terminal) as api:
        found = recommend(Namespace(all_namespaces=True, output="json", min_observation=3600), api).document["recommendations"]
    return paths, {share["controller"] for share in found if share["actions"]}


@pytest.mark.parametrize("deployments", [20, 200])
def test_requests_do_not_grow_with_the_workloads(shares, monkeypatch, deployments):
    _add_deployments(shares, deployments)

    paths, controllers = _requests(shares, monkeypatch)

    assert (len(paths), sum(path.endswith("/log") for path in paths), len(controllers)) == (33, 20, deployments)
    assert [path for path in paths if "replicasets" in path] == []


def test_namesake_of_an_orphaned_replica_set_and_deployment_of_an_operator_get_no_advice(shares, monkeypatch):
    _add_deployments(shares, 6)
    recreated, operated, *_ = shares.terminal.objects["deployments"]
    recreated["spec"]["selector"]["matchLabels"]["tier"] = "new"
    shares.terminal.objects["replicasets"][0]["metadata"]["ownerReferences"] = []
    operator = {"apiVersion": "example.com/v1", "kind": "Model", "name": "llm", "uid": "llm", "controller": True}
    operated["metadata"]["ownerReferences"] = [operator]

    _, controllers = _requests(shares, monkeypatch)

    assert controllers == {"replicaset/api0-1", "model/llm", *(f"deployment/api{number}" for number in (2, 3, 4, 5))}


@pytest.mark.parametrize(("deployments", "forbidden", "reads"), [(2, (), 4), (6, ("deployments", "replicasets"), 12)])
def test_few_controllers_and_those_that_cannot_be_listed_are_read_singly(shares, monkeypatch, deployments, forbidden, reads):
    _add_deployments(shares, deployments)

    paths, controllers = _requests(shares, monkeypatch, forbidden=forbidden)

    assert (sum("sets/api" in path or "deployments/api" in path for path in paths), len(controllers)) == (reads, deployments)
