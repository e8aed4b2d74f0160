"""The real scheduler allocates each of mig-parted's default layouts from one GPU's placements, and nothing that overlaps.

The nodes are Node objects without a kubelet, with one GPU each and dra-plugin's own ResourceSlices.
"""

from collections.abc import Iterator, Mapping
from contextlib import ExitStack

import pytest

from vgpu_gpus.inventory import Gpu
from vgpu_simulator.cluster.api import Api, Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_testkit.cluster.vgpu import account
from vgpu_testkit.dynamic_mig import dynamic_gpu, pool_settings, with_instance
from vgpu_testkit.kubectl.scheduling import ATTRIBUTES, claim_for, pod_for, published, request
from vgpu_testkit.nvidia.mig_layouts import LAYOUTS, PROFILE_IDS

_DRA = "/apis/resource.k8s.io/v1"
_PODS = "/api/v1/namespaces/default/pods"
_CLAIMS = f"{_DRA}/namespaces/default/resourceclaims"
_NO_KUBELET = [{"key": f"node.kubernetes.io/{key}", "operator": "Exists"} for key in ("not-ready", "unreachable")]
_TIMEOUT_S = 120


class _Nodes:
    def __init__(self, api: Api, stack: ExitStack) -> None:
        self._api, self._stack = api, stack
        self._retries = 0

    def add(self, name: str, gpu: Gpu, pool: str) -> None:
        status = {"allocatable": {"pods": "110"}, "capacity": {"pods": "110"}}
        node = self._create("/api/v1/nodes", {"metadata": {"name": name, "labels": {"mig-test": name}}, "status": status})
        for resource_slice in published(name, gpu, settings=pool_settings(pool), uid=node["metadata"]["uid"]):
            self._create(f"{_DRA}/resourceslices", resource_slice)

    def submit(self, pod: str, node: str, *requests: Object) -> None:
        claim = claim_for(*requests, constraints=[{"matchAttribute": "manager.nvidia.com/parentUUID"}], name=pod)
        self._create(_CLAIMS, claim)
        spec: Object = {"nodeSelector": {"mig-test": node}, "tolerations": _NO_KUBELET, "terminationGracePeriodSeconds": 0}
        self._create(_PODS, pod_for(pod, claim, **spec))

    def allocated(self, pod: str) -> list[tuple[int, ...]]:
        """The profile ID, start and size of each device, once the pod is scheduled."""

        def is_scheduled(found: Object) -> bool:
            if "nodeName" not in found["spec"] and _rejection(found):
                # The attempt may have used a stale cache. A node's label change makes the scheduler retry.
                self._retries += 1
                node = found["spec"]["nodeSelector"]["mig-test"]
                self._api.patch(f"/api/v1/nodes/{node}", {"metadata": {"labels": {"retry": str(self._retries)}}})
            return "nodeName" in found["spec"]

        self._api.wait_for(f"{_PODS}/{pod}", is_scheduled, timeout_s=_TIMEOUT_S)
        results = self._api.get(f"{_CLAIMS}/{pod}")["status"]["allocation"]["devices"]["results"]
        return [tuple(map(int, result["device"].split("-")[3:])) for result in results]

    def is_rejected(self, pod: str) -> bool:
        def is_decided(found: Object) -> bool:
            return "nodeName" in found["spec"] or "cannot allocate all claims" in _rejection(found)

        return "nodeName" not in self._api.wait_for(f"{_PODS}/{pod}", is_decided, timeout_s=_TIMEOUT_S)["spec"]

    def _create(self, path: str, document: Object) -> Object:
        made = self._api.create(path, document)
        self._stack.callback(self._api.delete, f"{path}/{made['metadata']['name']}")
        return made


def _rejection(pod: Object) -> str:
    return "".join(
        condition.get("message", "") for condition in pod["status"].get("conditions", ()) if condition["type"] == "PodScheduled"
    )


def _profile(name: str, count: int = 1) -> Object:
    return request("mig-manager", f"{ATTRIBUTES}.profile == '{name}'", count=count)


@pytest.fixture(scope="module")
def running_cluster(control_plane: Cluster) -> Cluster:
    return control_plane


@pytest.fixture
def nodes(cluster: Cluster) -> Iterator[_Nodes]:
    account.install(cluster)
    with ExitStack() as stack:
        yield _Nodes(cluster.api, stack)
    cluster.api.wait_for(_CLAIMS, lambda found: not found["items"], timeout_s=_TIMEOUT_S)


@pytest.mark.parametrize("board", ["a100x4", "a100-80gbx1", "h100x8"])
def test_each_default_layout_fits_on_one_gpu_and_leaves_no_room_for_another_of_its_instances(nodes: _Nodes, board: str) -> None:
    ids = PROFILE_IDS[board]
    layouts: Mapping[str, Mapping[str, int]] = {
        f"{board}-{name}".replace(".", "-"): layout for name, layout in LAYOUTS[board].items()
    }
    for name in layouts:
        profiles = f"migProfiles: [{', '.join(ids)}]" if name.endswith("-me") else ""
        nodes.add(name, dynamic_gpu(0, board), f"mig: instances\n{profiles}")
    for name, layout in layouts.items():
        nodes.submit(name, name, *(_profile(profile, count) for profile, count in layout.items()))

    for name, layout in layouts.items():
        devices = nodes.allocated(name)
        slices = [memory_slice for _, start, size in devices for memory_slice in range(start, start + size)]
        assert [device[0] for device in devices] == [ids[profile] for profile, count in layout.items() for _ in range(count)]
        assert len(slices) == len(set(slices)), (name, devices)
        nodes.submit(f"{name}-more", name, _profile(next(iter(layout))))
    assert [name for name in layouts if not nodes.is_rejected(f"{name}-more")] == []
    assert len(layouts) == 8


def test_separate_claims_take_the_smallest_profile_at_the_highest_start_and_avoid_a_foreign_instance(nodes: _Nodes) -> None:
    nodes.add("beside-foreign", with_instance(dynamic_gpu(0), "1g.10gb", 0), "mig: instances\ndeviceKind: vgpu")
    taken = []

    for number, memory in enumerate(("11Gi", "11Gi", "11Gi", "1Gi", "1Gi")):
        nodes.submit(f"memory-{number}", "beside-foreign", request("mig-manager", capacity={"requests": {"memory": memory}}))
        taken += nodes.allocated(f"memory-{number}")
    nodes.submit("one-more", "beside-foreign", request("mig-manager"))

    assert taken == [(15, 6, 2), (15, 4, 2), (15, 2, 2), (19, 0, 1), (19, 1, 1)]
    assert nodes.is_rejected("one-more")
