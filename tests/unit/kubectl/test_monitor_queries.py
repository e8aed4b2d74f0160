"""How a command finds the monitors of the nodes whose usage it needs."""

from urllib.parse import parse_qs, urlsplit

import pytest

from vgpu_kubectl.model.services import read_uses
from vgpu_testkit.kubectl.api_server import ApiServer
from vgpu_testkit.kubectl.in_process import opened_api
from vgpu_testkit.kubectl.terminal import USE


@pytest.mark.parametrize(("others", "expected"), [(1, ["spec.nodeName=node-a", "spec.nodeName=other-0"]), (200, [""])])
def test_monitors_of_many_nodes_are_found_by_one_list(terminal, monkeypatch, others, expected):
    queries, answer = [], ApiServer.answer

    def record(server, path):
        queries.append(parse_qs(urlsplit(path).query))
        return answer(server, path)

    monkeypatch.setattr(ApiServer, "answer", record)

    with opened_api(terminal) as api:
        uses, _ = read_uses(api, ["node-a", *(f"other-{number}" for number in range(others))])

    for_monitors = (query for query in queries if query.get("labelSelector", [""])[0].endswith("component=monitor"))
    assert sorted(query.get("fieldSelector", [""])[0] for query in for_monitors) == expected
    assert uses == [USE]
