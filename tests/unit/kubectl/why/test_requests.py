"""`why` sends no request twice."""

from collections import Counter
from collections.abc import Callable

import pytest

from vgpu_testkit.kubectl.api_server import ApiServer
from vgpu_testkit.kubectl.documents import CLASSES, Object, our_pod, share_device, slice_of
from vgpu_testkit.kubectl.tenant import NO_ROOM, Tenant


def over_budget(tenant: Tenant, owner: Object) -> None:
    tenant.set_budget(memory="64Gi")
    tenant.unclaimed("new", 25, owner)


def without_room(tenant: Tenant, owner: Object) -> None:
    tenant.pending("new", 25, NO_ROOM, owner)


def out_of_memory(tenant: Tenant, owner: Object) -> None:
    status = {"name": "main", "state": {"terminated": {"exitCode": 1}}}
    tenant.running("new", 8, owner)["status"] |= {"conditions": [], "containerStatuses": [status]}
    tenant.terminal.answers["/api/v1/namespaces/default/pods/new/log"] = {"status": 200, "text": "CUDA error: out of memory"}


def terminating(tenant: Tenant, owner: Object) -> None:
    tenant.running("new", 8, owner)["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z"


@pytest.mark.parametrize("is_operator", [False, True])
@pytest.mark.parametrize("name", ["new", "Deployment/web"])
@pytest.mark.parametrize(
    ("arrange", "cause"),
    [(over_budget, "budget"), (without_room, "predecessor"), (out_of_memory, "out of GPU memory"), (terminating, "Terminating")],
)
def test_each_path_is_requested_once(
    tenant: Tenant,
    monkeypatch: pytest.MonkeyPatch,
    arrange: Callable[[Tenant, Object], None],
    cause: str,
    name: str,
    is_operator: bool,
) -> None:
    web = tenant.workload("Deployment", "web", 25)
    tenant.running("old", 60, tenant.revision(web, 1, 60))
    arrange(tenant, tenant.revision(web, 2, 25))
    if is_operator:
        tenant.terminal.hidden = []
        tenant.objects |= {"resourceslices": [slice_of("node-a", share_device(0))], "deviceclasses": list(CLASSES), "nodes": []}
        tenant.objects["pods"].append(our_pod("dra-plugin", node="node-a", port=9401))
    paths: list[str] = []
    answer = ApiServer.answer
    monkeypatch.setattr(ApiServer, "answer", lambda server, path: paths.append(path) or answer(server, path))

    reasons = tenant.why(name)

    assert cause in " ".join(reasons)
    assert [path for path, count in Counter(paths).items() if count > 1] == []
