"""From Kubernetes 1.38, a request may name a capacity with the driver's prefix: `make test-cluster K8S=1.38`."""

from __future__ import annotations

from contextlib import suppress

import pytest

from vgpu_simulator.cluster.api import ApiError
from vgpu_simulator.node.manifests import GIB
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.vgpu.pods import TEMPLATES, Box, claim_spec, pod, request
from vgpu_testkit.containerd.vgpu_node import Slice

_POLICY = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies/vgpu-manager-requests"


@pytest.fixture(scope="module")
def vgpu(processes):
    return processes


@pytest.fixture
def allowed_prefix(vgpu):
    api = vgpu.cluster.api
    variables = api.get(_POLICY)["spec"]["variables"]
    allowing = [variable | {"expression": "true"} if variable["name"] == "allowsPrefix" else variable for variable in variables]
    api.patch(_POLICY, {"spec": {"variables": allowing}})
    yield
    api.patch(_POLICY, {"spec": {"variables": variables}})


@pytest.mark.usefixtures("allowed_prefix")
def test_share_with_prefixed_capacities_gets_its_limits(namespace):
    share = request("gpu", memory="8Gi", cores="30")
    share["exactly"]["capacity"]["requests"] = {"manager.nvidia.com/memory": "8Gi", "manager.nvidia.com/cores": "30"}

    def is_admitted():
        template = {"metadata": {"name": "trial"}, "spec": {"spec": claim_spec(share)}}
        with suppress(ApiError):
            return namespace.vgpu.cluster.api.create(f"{TEMPLATES}?dryRun=All", template)
        return False

    wait_until(is_admitted, "the policy allows the prefix")

    name = namespace.run(pod(namespace.template(claim_spec(share)), Box()))

    assert list(namespace.slices(name).values()) == [Slice(memory_bytes=8 * GIB, cores_percent=30)]
