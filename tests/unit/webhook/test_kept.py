"""What the webhook caches of objects that have more fields than its validators read."""

from typing import Any

import pytest

from vgpu_kube.cluster.kept import keep_claim, keep_template
from vgpu_kube.connection import KubeApi
from vgpu_webhook.cluster.view import ClusterView

_CONFIG = [{"opaque": {"driver": "dra.net", "parameters": {"deep": [[[]]]}}}]
_METADATA = {"name": "train", "namespace": "team-a", "uid": "u1", "labels": {"a": "b"}}


def _spec(*selectors: str, **more: Any) -> dict[str, Any]:
    wish = {"deviceClassName": "vgpu-manager", "selectors": [{"cel": {"expression": selector}} for selector in selectors]}
    requests = [{"name": "one", "exactly": wish}, {"name": "two", "firstAvailable": [{"name": "a", **wish}]}]
    return {"devices": {"requests": requests, "constraints": [{"distinctAttribute": "x"}], **more}}


def test_only_the_claim_fields_that_validators_read_are_cached() -> None:
    results = [{"request": "one", "driver": "manager.nvidia.com", "pool": "node-a", "device": "vgpu-0"}]
    claim = {
        "apiVersion": "resource.k8s.io/v1",
        "metadata": {**_METADATA, "annotations": {"long": "x" * 1000}, "managedFields": [{}]},
        "spec": _spec("true", config=_CONFIG),
        "status": {
            "allocation": {"devices": {"results": results, "config": _CONFIG}},
            "reservedFor": [{"name": "pod"}],
            "devices": [{"data": {}}],
        },
    }

    assert keep_claim(claim) == {
        "metadata": _METADATA,
        "spec": _spec("true"),
        "status": {"allocation": {"devices": {"results": results}}, "reservedFor": [{"name": "pod"}]},
    }


@pytest.mark.parametrize(("length", "kept"), [(2048, ("x" * 2048, "y" * 2048)), (2049, ())])
def test_selectors_that_would_take_long_to_compile_count_as_if_there_were_none(length: int, kept: tuple[str, ...]) -> None:
    template = {"metadata": _METADATA, "spec": {"spec": _spec("x" * length, "y" * length)}}

    assert keep_template(template) == {"metadata": _METADATA, "spec": {"spec": _spec(*kept)}}


async def test_so_they_do_in_a_claim_that_is_about_to_be_stored() -> None:
    async def connect() -> Any:
        raise AssertionError("nothing is asked of the API server")

    requests = ClusterView(KubeApi(connect)).read_requests(_spec("x" * 4097))

    assert [asked.selectors for (asked,) in requests] == [(), ()]


def test_selectors_of_requests_and_alternatives_count_towards_one_limit() -> None:
    spec = _spec("x" * 2049)
    spec["devices"]["requests"][1] = _spec("y" * 2049)["devices"]["requests"][1]

    assert keep_template({"metadata": _METADATA, "spec": {"spec": spec}})["spec"]["spec"] == _spec()
