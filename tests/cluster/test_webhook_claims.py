"""The webhook validates claims and their templates for a real API server. Each rejected one has an accepted counterpart."""

from collections.abc import Iterator
from typing import Any

import pytest

from vgpu_simulator.cluster.api import ApiError, Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.vgpu import account
from vgpu_testkit.cluster.vgpu.account import RESOURCES
from vgpu_testkit.cluster.vgpu.pods import CLAIMS, TEMPLATES, claim_spec
from vgpu_testkit.cluster.vgpu.webhook import webhook
from vgpu_testkit.webhook.slices import H100, L4, gpu, slice_of

_CLASSES, _SLICES = f"{RESOURCES}/deviceclasses", f"{RESOURCES}/resourceslices"
_OURS = "device.attributes['manager.nvidia.com']"
_MEMORY = "device.capacity['manager.nvidia.com'].memory"


@pytest.fixture(scope="module")
def running_cluster(control_plane: Cluster) -> Cluster:
    return control_plane


@pytest.fixture(scope="module", autouse=True)
def asked(running_cluster: Cluster) -> Iterator[None]:
    """The webhook, with a node with two H100, one with an L4, and a class of shares that the cluster's administrator has made."""
    api = running_cluster.api
    account.install(running_cluster)
    ours = api.get(f"{_CLASSES}/vgpu-manager")
    api.create(_CLASSES, {"metadata": {"name": "team-share"}, "spec": ours["spec"]})
    slices = [slice_of("large", gpu(0), gpu(1)), slice_of("small", gpu(0, L4))]
    for resource_slice in slices:
        api.create(_SLICES, resource_slice)
    with webhook(running_cluster):
        yield
    for resource_slice in slices:
        api.delete(f"{_SLICES}/{resource_slice['metadata']['name']}")
    api.delete(f"{_CLASSES}/team-share")


def _request(device_class: str = "team-share", *selectors: str, count: int = 1, **capacity: str) -> Object:
    exactly: Object = {
        "deviceClassName": device_class,
        "allocationMode": "ExactCount",
        "count": count,
        "selectors": [{"cel": {"expression": selector}} for selector in selectors],
    }
    return {"name": "gpu", "exactly": exactly | ({"capacity": {"requests": capacity}} if capacity else {})}


def _configured(**parameters: Any) -> Object:
    """The spec of a claim with this configuration for our driver."""
    shown = {"apiVersion": "resource.nvidia.com/v1beta1", "kind": "GpuConfig", **parameters}
    config = {"opaque": {"driver": "manager.nvidia.com", "parameters": shown}}
    return {"devices": {"requests": [_request()], "config": [config]}}


def _said(cluster: Cluster, spec: Object) -> list[str]:
    """What is said of a claim with this spec. Nothing: it is accepted."""
    return _answer(cluster, CLAIMS, spec)


def _said_of_template(cluster: Cluster, spec: Object) -> list[str]:
    return _answer(cluster, TEMPLATES, {"spec": spec})


def _answer(cluster: Cluster, collection: str, spec: Object) -> list[str]:
    try:
        cluster.api.create(f"{collection}?dryRun=All", {"metadata": {"name": "any"}, "spec": spec})
    except ApiError as rejection:
        words = str(rejection).partition('admission webhook "claims.manager.nvidia.com" denied the request: ')[2]
        return words.removeprefix("\n- ").split("\n- ")
    return []


def _check_faults(said: list[str], *expected: tuple[str, ...]) -> None:
    """There is one fault for each tuple of facts. Unit tests pin the wording."""
    assert len(said) == len(expected), said
    assert [fact for fault, facts in zip(said, expected, strict=True) for fact in facts if fact not in fault] == [], said


@pytest.mark.parametrize(
    ("accepted", "rejected", "facts"),
    [
        pytest.param(
            _request(memory="79Gi"),
            _request(memory="100Gi"),
            ("100Gi", "81079Mi (large, GPU 0)"),
            id="more memory than any GPU has",
        ),
        pytest.param(
            _request(cores="100"),
            _request(cores="300"),
            ("300 cores", "100"),
            id="more than all of the compute",
        ),
        pytest.param(
            _request(cores="30"),
            _request(cores="30500m"),
            ("cores is 30.5", "1 to 100"),
            id="a part of a percent",
        ),
        pytest.param(
            _request(memory="8Gi"),
            _request(memory="8192"),
            ("8192 bytes", "256Mi", "8192Mi"),
            id="a forgotten unit",
        ),
        pytest.param(
            _request(memory="8Gi"),
            _request(mem="8Gi"),
            ("`mem`", "mean `memory`"),
            id="a misspelt capacity",
        ),
        pytest.param(
            _request("gpu-manager", count=2),
            _request("gpu-manager", count=3),
            ("3 GPUs", "more than 2"),
            id="more whole GPUs than a node has",
        ),
        pytest.param(
            _request("vgpu-manager", f"{_OURS}.productName == '{L4}'"),
            _request("vgpu-manager", f"{_OURS}.productName == 'L4'"),
            ("`productName`", "`L4`", f"`{H100}`, `{L4}`"),
            id="a model that nobody has",
        ),
        pytest.param(
            _request("vgpu-manager", f"{_OURS}.uuid == 'gpu-00000001-1111-2222-3333-444444444444'"),
            _request("vgpu-manager", f"{_OURS}.uuid == 'gpu-7'"),
            ("`uuid`", "`gpu-7`", "`gpu-00000000-1111-", "`gpu-00000001-1111-"),
            id="a GPU that nobody has",
        ),
        pytest.param(
            _request("vgpu-manager", f"{_OURS}.productName == '{L4}'", memory="20Gi"),
            _request("vgpu-manager", f"{_OURS}.productName == '{L4}'", memory="40Gi"),
            ("40Gi", "22554Mi (small, GPU 0, of those that match its selectors)"),
            id="more memory than the chosen model has",
        ),
        pytest.param(
            _request("vgpu-manager", f"{_MEMORY}.compareTo(quantity('70Gi')) >= 0"),
            _request("vgpu-manager", f"{_MEMORY}.compareTo(quantity('90Gi')) >= 0"),
            ("selector", "90Gi", "81079Mi"),
            id="a larger GPU than any",
        ),
        pytest.param(
            _request("vgpu-manager", f"{_OURS}.productName.startsWith('NVIDIA')"),
            _request("vgpu-manager", f"{_OURS}.productName.startsWith('AMD')"),
            ("no GPU of this cluster matches its selectors and those of its device class",),
            id="selectors that match nothing",
        ),
    ],
)
def test_request_that_no_gpu_can_satisfy_is_rejected(
    cluster: Cluster, accepted: Object, rejected: Object, facts: tuple[str, ...]
) -> None:
    assert _said(cluster, claim_spec(accepted)) == []
    _check_faults(_said(cluster, claim_spec(rejected)), ("request gpu", *facts))
    _check_faults(_said_of_template(cluster, claim_spec(rejected)), ("request gpu", *facts))


def test_all_faults_of_a_configuration_are_told_at_once_with_their_paths(cluster: Cluster) -> None:
    faulty = _configured(sharing={"strategy": "MPS", "mpsConfig": {"defaultActiveThreadPercentage": 300, "memory": "8Gi"}})
    place = "devices.config[0].opaque.parameters.sharing.mpsConfig"
    paths = [f"{place}.'memory'", f"{place}.defaultActiveThreadPercentage"]

    assert [fault.split()[0] for fault in _said(cluster, faulty)] == [f"spec.{path}" for path in paths]
    assert [fault.split()[0] for fault in _said_of_template(cluster, faulty)] == [f"spec.spec.{path}" for path in paths]
    assert _said(cluster, _configured()) == []


def test_time_slicing_of_a_share_is_rejected(cluster: Cluster) -> None:
    said = _said(cluster, _configured(sharing={"strategy": "TimeSlicing"}))

    _check_faults(said, ("spec.devices.config[0]", "TimeSlicing", "a share has other tenants"))


def test_one_alternative_that_a_gpu_can_serve_is_enough(cluster: Cluster) -> None:
    def claim(*amounts: str) -> Object:
        wishes = [
            {"name": f"w{place}", "deviceClassName": "team-share", "capacity": {"requests": {"memory": amount}}}
            for place, amount in enumerate(amounts)
        ]
        return claim_spec({"name": "gpu", "firstAvailable": wishes})

    assert _said(cluster, claim("200Gi", "40Gi")) == []
    _check_faults(_said(cluster, claim("200Gi", "100Gi")), ("gpu/w0", "200Gi"), ("gpu/w1", "100Gi"))


def test_a_larger_gpu_follows_the_slices(cluster: Cluster) -> None:
    """The node stays known when its slices go, since it may come back. So this test is the last with these sizes."""
    wish = claim_spec(_request("gpu-manager", count=4))
    assert _said(cluster, wish) != []

    huge = slice_of("huge", *(gpu(number) for number in range(4)))
    cluster.api.create(_SLICES, huge)
    wait_until(lambda: _said(cluster, wish) == [], "the new node is known")
    cluster.api.delete(f"{_SLICES}/{huge['metadata']['name']}")
    assert _said(cluster, wish) == []
