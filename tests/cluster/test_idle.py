"""While nothing happens on the node, the API server's audit log has no write of ours."""

import os
import time

import pytest

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.vgpu.account import USER
from vgpu_testkit.cluster.vgpu.pods import Namespace, claim_spec, pod, request
from vgpu_testkit.cluster.vgpu.services import SLICES, VgpuCluster

_IDLE_S = float(os.environ.get("VGPU_IDLE_S") or 0)


@pytest.fixture(scope="module")
def vgpu(processes: VgpuCluster) -> VgpuCluster:
    return processes


@pytest.mark.timeout(_IDLE_S + 600)
def test_nothing_is_written_while_a_pod_runs_and_nothing_changes(namespace: Namespace) -> None:
    vgpu = namespace.vgpu
    earlier = len(vgpu.writes())
    namespace.run(pod(namespace.template(claim_spec(request("gpu", memory="8Gi", cores="30")))))
    if vgpu.cluster.version < "v1.38":
        wait_until(lambda: "update" in _verbs_of_slices(vgpu.writes()[earlier:]), "a slice is annotated for the new share")
    before = vgpu.writes()

    for _ in range(3):
        _resync(vgpu)
    time.sleep(_IDLE_S)  # real time: VGPU_IDLE_S=600 extends the observation by ten minutes

    assert [_line(event) for event in vgpu.writes()[len(before) :]] == []
    assert "create" in _verbs_of_slices(before)


def _verbs_of_slices(events: list[Object]) -> set[str]:
    return {event["verb"] for event in events if event["objectRef"]["resource"] == "resourceslices"}


def _resync(vgpu: VgpuCluster) -> None:
    """Triggers the comparison of the slices that dra-plugin also runs periodically. Each one ends with a new watch."""
    cluster, watches = vgpu.cluster, vgpu.cluster.slice_watches(USER)
    first, *_ = cluster.api.get(f"{SLICES}?fieldSelector=spec.nodeName%3D{cluster.node_name}")["items"]
    cluster.api.patch(f"{SLICES}/{first['metadata']['name']}", {"metadata": {"annotations": {"resync": str(watches)}}})
    wait_until(lambda: cluster.slice_watches(USER) > watches, "dra-plugin has compared its slices")


def _line(event: Object) -> str:
    about = event["objectRef"]
    return f"{event['requestReceivedTimestamp']} {event['verb']} {about['resource']}/{about.get('name')}"
