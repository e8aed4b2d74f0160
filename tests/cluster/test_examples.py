"""Each manifest of examples, applied unchanged, gives a running pod with the limits that it requests."""

import base64
import re
from dataclasses import replace
from pathlib import Path

import pytest

from vgpu_simulator.node.manifests import GIB
from vgpu_simulator.polling import wait_until
from vgpu_state.files.vgpu_config import decode_limits
from vgpu_testkit.cluster.vgpu.pods import Namespace
from vgpu_testkit.containerd.vgpu_node import Slice
from vgpu_testkit.node.topologies import PCIE_TWO_SOCKETS

_EXAMPLES = Path(__file__).parents[2] / "examples"
_GPU7 = "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000007"
# By file and pod, each container's slices, one per GPU.
_GIVEN: dict[str, dict[str, dict[str, list[Slice]]]] = {
    "one-slice.yaml": {"notebook": {"main": [Slice(memory_bytes=8 * GIB, cores_percent=30)]}},
    "two-gpus.yaml": {"trainer": {"main": [Slice(memory_bytes=4 * GIB, cores_percent=50)] * 2}},
    "two-containers.yaml": {
        "worker": {
            "train": [Slice(memory_bytes=40 * GIB, cores_percent=60)],
            "serve": [Slice(memory_bytes=4 * GIB, cores_percent=20)],
        }
    },
    "shared-claim.yaml": {
        "model": {"main": [Slice(memory_bytes=16 * GIB, cores_percent=40)]},
        "cache": {"main": [Slice(memory_bytes=2 * GIB, cores_percent=10)]},
    },
}


# By file, the pod and the attributes of the one device that it has, whole.
_WHOLE = {
    "whole-gpu.yaml": ("whole", {"type": {"string": "gpu"}}),
    "mig-device.yaml": ("mig-1g", {"type": {"string": "mig"}, "profile": {"string": "1g.10gb"}}),
}
_LINKED = "topology/nvlink-group.yaml"


def test_every_example_is_tried() -> None:
    elsewhere = ("fill_share.py", "short-form/pod.yaml", "one-node/shares.yaml")  # test_{helm,short_form,one_node}.py
    tried = [*_GIVEN, *_WHOLE, _LINKED, *elsewhere]

    assert sorted(str(path.relative_to(_EXAMPLES)) for path in _EXAMPLES.rglob("*.*")) == sorted(tried)


@pytest.mark.parametrize("file", _GIVEN)
def test_pods_of_an_example_run_with_the_slices_that_it_requests(namespace: Namespace, file: str) -> None:
    namespace.apply(_EXAMPLES / file)

    namespace.wait_running(*_GIVEN[file])
    seen = {
        pod: {container: _shares_in(namespace, pod, container) for container in containers}
        for pod, containers in _GIVEN[file].items()
    }
    assert seen == _GIVEN[file]


@pytest.mark.parametrize("file", _WHOLE)
def test_pods_of_an_example_get_the_one_device_that_it_requests(namespace: Namespace, file: str) -> None:
    vgpu = namespace.vgpu
    name, attributes = _WHOLE[file]
    vgpu.stack.node.partition_gpu(_GPU7, (19, 0))
    try:
        wait_until(lambda: "gpu-7-mig-19-0-1" in [d["name"] for d in vgpu.devices()], "the MIG device is published")

        namespace.apply(_EXAMPLES / file)

        wait_until(lambda: _is_scheduled(namespace, name), f"{name} has a node")
        (result,) = namespace.claim_of(name)["status"]["allocation"]["devices"]["results"]
        (device,) = [device for device in vgpu.devices() if device["name"] == result["device"]]
        assert device["attributes"].items() >= attributes.items()
    finally:
        namespace.delete(name)
        vgpu.stack.node.unite_gpu(_GPU7)


def test_the_nvlink_example_gets_a_bridged_pair(namespace: Namespace) -> None:
    vgpu = namespace.vgpu
    vgpu.stack.node.update_nvml(replace(PCIE_TWO_SOCKETS, nvlinks={(2, 5): 12}).connect)
    vgpu.stack.node.partition_gpu(_GPU7)  # a change of MIG mode makes dra-plugin read all links at its next poll
    try:
        wait_until(lambda: sum("nvlinkGroup" in d["attributes"] for d in vgpu.devices()) == 4, "the pair is published")

        namespace.apply(_EXAMPLES / _LINKED)

        wait_until(lambda: _is_scheduled(namespace, "linked"), "the pod has a node")
        results = namespace.claim_of("linked")["status"]["allocation"]["devices"]["results"]
        assert [result["device"] for result in results] == ["gpu-2", "gpu-5"]
    finally:
        vgpu.stack.node.update_nvml(PCIE_TWO_SOCKETS.connect)
        vgpu.stack.node.unite_gpu(_GPU7)


def _shares_in(namespace: Namespace, pod: str, container: str) -> list[Slice]:
    """Returns the memory that nvidia-smi shows, with the compute in the limits file."""
    shown = namespace.inside(pod, "nvidia-smi", container=container)
    memory = [int(mib) << 20 for mib in re.findall(r"/ +(\d+)MiB", shown)]
    encoded = namespace.inside(pod, "base64", "/etc/vgpu-manager/config/vgpu.config", container=container)
    cores = [slot.cores_percent for slot in decode_limits(base64.b64decode(encoded)).slots.values()]
    return [Slice(memory_bytes=size, cores_percent=percent) for size, percent in zip(memory, cores, strict=True)]


def _is_scheduled(namespace: Namespace, name: str) -> bool:
    return "nodeName" in namespace.pod(name)["spec"]
