"""From Kubernetes 1.38, a request may name a capacity with the driver's prefix: `make test-cluster K8S=1.38`."""

import pytest

from vgpu_simulator.node.manifests import GIB
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.users import denial
from vgpu_testkit.cluster.vgpu.account import allowed_prefix
from vgpu_testkit.cluster.vgpu.pods import TEMPLATES, Box, claim_spec, pod, request
from vgpu_testkit.containerd.vgpu_node import Slice


@pytest.fixture(scope="module")
def vgpu(processes):
    return processes


def test_share_with_prefixed_capacities_gets_its_limits(namespace):
    share = request("gpu", memory="8Gi", cores="30")
    share["exactly"]["capacity"]["requests"] = {"manager.nvidia.com/memory": "8Gi", "manager.nvidia.com/cores": "30"}
    api, template = namespace.vgpu.cluster.api, {"metadata": {"name": "trial"}, "spec": {"spec": claim_spec(share)}}

    with allowed_prefix(api):
        wait_until(lambda: not denial(api, "POST", TEMPLATES, template), "the policy allows the prefix")
        name = namespace.run(pod(namespace.template(claim_spec(share)), Box()))

        assert list(namespace.slices(name).values()) == [Slice(memory_bytes=8 * GIB, cores_percent=30)]
