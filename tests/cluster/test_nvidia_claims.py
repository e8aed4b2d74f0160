"""Claims for NVIDIA's DRA driver run with their own class, selector and configuration.

Source of the cases: dra-driver-nvidia-gpu demo/specs/quickstart and tests/bats; gpu-operator manifests/state-dcgm.
They cover gpu-test1 to gpu-test5, gpu-test-mps, gpu-test7 and gpu-test8 as v1, and those of dynamic MIG, time-slicing and MPS.
gpu-test6 runs with `minor` in place of `index`. The others need passthrough, ComputeDomains, consumable shares or a removed API.
"""

import json
import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from vgpu_simulator.cluster.api import ApiError, Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu.rollout import KubectlFailed, kubectl
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.gpu_setup import enable_webhook
from vgpu_testkit.cluster.vgpu.account import RESOURCES
from vgpu_testkit.cluster.vgpu.deployment import UNASKED
from vgpu_testkit.cluster.vgpu.pods import CLAIMS, SLEEP, Box, Namespace, pod, request
from vgpu_testkit.cluster.vgpu.services import VgpuCluster
from vgpu_testkit.cluster.vgpu.webhook import validates_claims
from vgpu_testkit.messages import Mentions
from vgpu_testkit.node.mig_driver import MigDriver

_GPU, _MIG = "gpu.nvidia.com", "mig.nvidia.com"
_ATTRIBUTES, _CAPACITY = "device.attributes['gpu.nvidia.com']", "device.capacity['gpu.nvidia.com']"
_IS_A100 = f"{_ATTRIBUTES}.productName.lowerAscii().matches('^.*a100.*$')"
_MPS = {"strategy": "MPS", "mpsConfig": {"defaultActiveThreadPercentage": 50, "defaultPinnedDeviceMemoryLimit": "10Gi"}}
_ADMIN_LABEL = "resource.kubernetes.io/admin-access"
_CLASSES = f"{RESOURCES}/deviceclasses"


@pytest.fixture(scope="module")
def vgpu(with_gpu_setup: VgpuCluster) -> Iterator[VgpuCluster]:
    kubectl(with_gpu_setup.cluster, "label", "namespace", "default", f"{_ADMIN_LABEL}=true")
    yield with_gpu_setup
    kubectl(with_gpu_setup.cluster, "label", "namespace", "default", f"{_ADMIN_LABEL}-")


def _of(device_class: str, selector: str = "", **fields: object) -> Object:
    return {"deviceClassName": device_class, **({"selectors": [{"cel": {"expression": selector}}]} if selector else {}), **fields}


def _spec(*, config: tuple[Object, ...] = (), constraints: tuple[Object, ...] = (), **requests: Object | list[Object]) -> Object:
    """A claim's spec with these requests. A list has alternatives."""
    listed = [
        {"name": name, "firstAvailable": [{"name": f"option-{n}", **option} for n, option in enumerate(options)]}
        if isinstance(options, list)
        else {"name": name, "exactly": options}
        for name, options in requests.items()
    ]
    return {"devices": {"requests": listed, "config": list(config), "constraints": list(constraints)}}


def _config(name: str, kind: str = "GpuConfig", **fields: object) -> Object:
    parameters = {"apiVersion": "resource.nvidia.com/v1beta1", "kind": kind, **fields}
    return {"requests": [name], "opaque": {"driver": _GPU, "parameters": parameters}}


def _time_slice(name: str, interval: str) -> Object:
    return _config(name, sharing={"strategy": "TimeSlicing", "timeSlicingConfig": {"interval": interval}})


def _start(namespace: Namespace, used: dict[str, str], **containers: str) -> str:
    """Creates a pod whose containers use these requests. An empty name stands for the whole claim."""
    boxes = [
        Box(name=name, uses=(request,) if request else (), script=SLEEP) for name, request in (containers or {"main": ""}).items()
    ]
    return namespace.create(pod(used, *boxes))


def _gpus(namespace: Namespace, name: str, container: str = "main") -> list[int]:
    """The minor numbers of the GPUs that the container has."""
    return sorted(map(int, re.findall(r"^nvidia(\d+)$", namespace.inside(name, "ls", "/dev", container=container), re.MULTILINE)))


def _mig_devices(namespace: Namespace, name: str, container: str = "main") -> list[str]:
    """The profiles of the MIG devices that nvidia-smi lists in the container."""
    return re.findall(r"MIG (\S+) +Device", namespace.inside(name, "nvidia-smi", "-L", container=container))


def _rejection(cluster: Cluster, spec: Object) -> str:
    """Empty if the claim is admitted."""
    try:
        cluster.api.create(f"{CLAIMS}?dryRun=All", {"metadata": {"name": "tried"}, "spec": spec})
    except ApiError as error:
        return str(error)
    return ""


@contextmanager
def _without_webhook(cluster: Cluster) -> Iterator[None]:
    kubectl(cluster, "label", "namespace", "default", f"{UNASKED}=off")
    try:
        wait_until(lambda: not validates_claims(cluster, "asked"), "the webhook gets no claims")
        yield
    finally:
        enable_webhook(cluster)


@contextmanager
def _device_class(cluster: Cluster, name: str, selector: str) -> Iterator[None]:
    cluster.api.create(_CLASSES, {"metadata": {"name": name}, "spec": {"selectors": [{"cel": {"expression": selector}}]}})
    try:
        yield
    finally:
        cluster.api.delete(f"{_CLASSES}/{name}")


def test_pods_and_containers_get_or_share_whole_gpus(namespace: Namespace) -> None:
    """gpu-test1, gpu-test2 and gpu-test3."""
    template, claim = namespace.template(_spec(gpu=_of(_GPU))), namespace.claim(_spec(gpu=_of(_GPU)))

    separate = [_start(namespace, template) for _ in range(2)]
    pair = _start(namespace, template, main="", second="")
    sharing = [_start(namespace, claim) for _ in range(2)]
    namespace.wait_running(*separate, pair, *sharing)

    assert sorted(_gpus(namespace, pod_name) for pod_name in (*separate, pair, sharing[0])) == [[0], [1], [2], [3]]
    assert _gpus(namespace, pair, "second") == _gpus(namespace, pair)
    assert _gpus(namespace, sharing[1]) == _gpus(namespace, sharing[0])


def test_pods_get_two_gpus_by_two_claims_or_by_a_count(namespace: Namespace) -> None:
    """gpu-test7 and gpu-test8."""
    template = namespace.template(_spec(gpu=_of(_GPU)))
    document = pod(template, Box(script=SLEEP), Box(name="second", script=SLEEP))
    document["spec"]["resourceClaims"].append({"name": "other", **template})
    document["spec"]["containers"][1]["resources"] = {"claims": [{"name": "other"}]}

    claims, count = namespace.create(document), _start(namespace, namespace.template(_spec(gpu=_of(_GPU, count=2))))
    namespace.wait_running(claims, count)

    seen = [_gpus(namespace, claims), _gpus(namespace, claims, "second"), _gpus(namespace, count)]
    assert [len(minors) for minors in seen] == [1, 1, 2]
    assert sorted(minor for minors in seen for minor in minors) == [0, 1, 2, 3]


def test_time_slicing_and_mps_apply(namespace: Namespace) -> None:
    """gpu-test5, gpu-test-mps, and the end-to-end cases of sharing."""
    both = _spec(ts=_of(_GPU), mps=_of(_GPU), config=(_time_slice("ts", "Long"), _config("mps", sharing=_MPS)))
    only_mps = _spec(gpu=_of(_GPU), config=(_config("gpu", sharing=_MPS),))
    only_short = _spec(gpu=_of(_GPU), config=(_time_slice("gpu", "Short"),))

    mixed = _start(namespace, namespace.template(both), ts0="ts", ts1="ts", mps0="mps", mps1="mps")
    mps = _start(namespace, namespace.template(only_mps), main="gpu", second="gpu")
    short = _start(namespace, namespace.template(only_short), main="", second="")
    namespace.wait_running(mixed, mps, short)

    driver = MigDriver(namespace.vgpu.stack.node)
    containers = [(mixed, "ts1"), (mixed, "mps1"), (mps, "second"), (short, "second")]
    intervals = [driver.time_slice(driver.gpus[minor]) for container in containers for minor in _gpus(namespace, *container)]
    assert intervals == ["Long", "Default", "Default", "Short"]
    has_daemon = 'test -e "$CUDA_MPS_PIPE_DIRECTORY/control" && echo yes || echo no'
    answers = [namespace.inside(name, "sh", "-c", has_daemon, container=container).strip() for name, container in containers]
    assert answers == ["no", "yes", "yes", "no"]


def test_four_replicas_get_four_mig_profiles_of_one_gpu_each(namespace: Namespace) -> None:
    """gpu-test4."""
    profiles = {"a": "1g.5gb", "b": "1g.5gb", "c": "2g.10gb", "d": "3g.20gb"}
    requests = {name: _of(_MIG, f"{_ATTRIBUTES}.profile == '{profile}'") for name, profile in profiles.items()}
    same_gpu = {"requests": [], "matchAttribute": f"{_GPU}/parentUUID"}
    template = namespace.template(_spec(config=(), constraints=(same_gpu,), **requests))

    replicas = [_start(namespace, template, a="a", b="b", c="c", d="d") for _ in range(4)]
    namespace.wait_running(*replicas)

    seen = sorted([minor for profile in profiles for minor in _gpus(namespace, name, profile)] for name in replicas)
    assert seen == [[4] * 4, [5] * 4, [6] * 4, [7] * 4]
    assert [_mig_devices(namespace, replicas[0], profile) for profile in profiles] == [
        ["1g.5gb"],
        ["1g.5gb"],
        ["2g.10gb"],
        ["3g.20gb"],
    ]


def test_mig_devices_are_created_for_selectors_on_capacities(namespace: Namespace) -> None:
    """The end-to-end cases of dynamic MIG."""
    more_than = f'{_CAPACITY}.multiprocessors.isGreaterThan(quantity("%d"))\n'
    large = _of(_MIG, f'{more_than % 10}&&\n{_CAPACITY}.memory.isGreaterThan(quantity("10Gi"))\n')
    two = _spec(few=_of(_MIG, f'{_CAPACITY}.multiprocessors.isLessThan(quantity("30"))\n'), many=_of(_MIG, more_than % 50))
    sliced = _spec(
        mig=_of(_MIG, more_than % 10), config=(_config("mig", "MigDeviceConfig", sharing={"strategy": "TimeSlicing"}),)
    )

    single = [_start(namespace, namespace.template(spec)) for spec in (_spec(mig=_of(_MIG)), _spec(mig=large), sliced)]
    pair = _start(namespace, namespace.template(two), few="few", many="many")
    namespace.wait_running(*single, pair)

    assert [_mig_devices(namespace, pod_name) for pod_name in single] == [["1g.5gb"], ["3g.20gb"], ["1g.5gb"]]
    assert [_mig_devices(namespace, pair, container) for container in ("few", "many")] == [["1g.5gb"], ["4g.20gb"]]


def test_dcgm_gets_all_gpus_of_a_full_node_and_occupies_nothing(namespace: Namespace) -> None:
    dcgm = namespace.template(_spec(gpus=_of(_GPU, allocationMode="All", adminAccess=True)))
    everything = _spec(
        gpus=_of(_GPU, count=3),
        share=request("share", memory="8Gi", cores="100")["exactly"],
    )
    instances = _spec(mig=_of(_MIG, f"{_ATTRIBUTES}.profile == '7g.40gb'"))

    first = _start(namespace, dcgm)
    namespace.wait_running(first)
    users = [_start(namespace, namespace.template(everything), main="gpus", share="share")]
    users += [_start(namespace, namespace.template(instances)) for _ in range(4)]
    namespace.wait_running(*users)
    second = _start(namespace, dcgm)
    namespace.wait_running(second)

    assert [_gpus(namespace, pod_name) for pod_name in (first, second)] == [[0, 1, 2, 3, 4, 5, 6, 7]] * 2
    assert namespace.inside(second, "ls", "/dev/nvidia-caps").split() == ["nvidia-cap2"]  # mig/monitor; mig/config is 1


def test_claim_without_admin_access_never_gets_all_gpus(namespace: Namespace, cluster: Cluster) -> None:
    is_admin = "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'admin'"
    with _device_class(cluster, "own", is_admin):
        wait_until(lambda: "adminAccess" in _rejection(cluster, _spec(gpus=_of("own"))), "the webhook rejects the claim")
        with _without_webhook(cluster):
            for gpus in (_of("gpu-admin"), _of("gpu-admin", adminAccess=False), [_of(_GPU), _of("gpu-admin")]):
                assert _rejection(cluster, _spec(gpus=gpus)) == Mentions("vgpu-manager-requests", "set adminAccess: true")
            name = _start(namespace, namespace.claim(_spec(gpus=_of("own"))))
            namespace.wait_event(name, "adminAccess")

    assert namespace.pod(name)["status"]["phase"] == "Pending"
    assert namespace.vgpu.claims() == []


def test_index_is_rejected_and_minor_runs_in_its_place(namespace: Namespace) -> None:
    """gpu-test6."""

    def spec(attribute: str) -> Object:
        numbers = " ||\n".join(f"{_ATTRIBUTES}.{attribute} == {number}" for number in (2, 4, 6))
        return _spec(gpu=_of(_GPU, f"{_IS_A100}\n&&\n({numbers})\n"), config=(_time_slice("gpu", "Long"),))

    with pytest.raises(ApiError, match="attribute index, which this driver does not publish; use minor"):
        namespace.template(spec("index"))
    name = _start(namespace, namespace.template(spec("minor")))
    namespace.wait_running(name)

    assert _gpus(namespace, name) == [2]


@pytest.mark.parametrize("mode", ["--server-side=false", "--server-side=true"])
def test_translated_claim_can_be_applied_again(namespace: Namespace, cluster: Cluster, tmp_path: Path, mode: str) -> None:
    def apply(selector: str) -> None:
        spec = {"devices": {"requests": [{"name": "gpu", "exactly": _of(_GPU, selector)}]}}
        claim = {"apiVersion": "resource.k8s.io/v1", "kind": "ResourceClaim", "metadata": {"name": "again"}, "spec": spec}
        (tmp_path / "claim.json").write_text(json.dumps(claim))
        kubectl(namespace.vgpu.cluster, "apply", mode, f"--filename={tmp_path / 'claim.json'}")

    for _ in range(2):
        apply(f"{_ATTRIBUTES}.uuid != 'GPU-5e5a'")

    (stored,) = cluster.api.get(f"{CLAIMS}/again")["spec"]["devices"]["requests"][0]["exactly"]["selectors"]
    assert stored["cel"]["expression"] == "device.attributes['manager.nvidia.com'].uuid != 'gpu-5e5a'"
    with pytest.raises(KubectlFailed, match="immutable"):
        apply(_IS_A100)


def test_without_the_webhook_only_claims_that_cannot_be_allocated_are_rejected(vgpu: VgpuCluster) -> None:
    profile, same_gpu = f"{_ATTRIBUTES}.profile == '1g.5gb'", {"matchAttribute": f"{_GPU}/parentUUID"}
    hopeless = [
        _spec(a=_of(_GPU, _IS_A100)),
        _spec(a=_of(_MIG, f"{profile} ||\n  {_ATTRIBUTES}.profile in ['2g.10gb']")),
        _spec(a=_of(_GPU, 'device.capacity["gpu.nvidia.com"].memory.isGreaterThan(quantity("1Gi"))')),
        _spec(a=_of(_GPU), b=_of(_GPU, f"device.driver == '{_GPU}' && true")),
        _spec(a=[_of(_MIG, profile), _of(_MIG, profile)]),
        _spec(a=_of(_MIG, count=2), constraints=(same_gpu,)),
        _spec(a=[_of(_MIG)], constraints=({"requests": ["a/option-0"], "distinctAttribute": f"{_GPU}/uuid"},)),
    ]
    possible = [
        _spec(a=_of(_GPU)),
        _spec(a=_of(_GPU, f"!has({_ATTRIBUTES}.profile)")),
        _spec(a=_of(_GPU, f"{_ATTRIBUTES}.?brand.orValue('') != 'Tesla'")),
        _spec(a=_of(_GPU, f"{_ATTRIBUTES}.size() == 0")),
        _spec(a=_of(_GPU, f"{_IS_A100} || device.attributes[device.driver].minor == 0")),
        _spec(a=_of(_GPU, f"device.driver == '{_GPU}' && true ? {_IS_A100} : true")),
        _spec(a=[_of(_GPU, f"device.driver == '{_GPU}'"), _of(_GPU)]),
        _spec(a=[_of(_MIG), _of(_MIG)], constraints=({"requests": ["a/option-0"], **same_gpu},)),
        _spec(a=_of(_GPU), b=_of("vfio.gpu.nvidia.com", _IS_A100), constraints=({"requests": ["b"], **same_gpu},)),
    ]

    with _without_webhook(vgpu.cluster):
        assert [_rejection(vgpu.cluster, spec) for spec in hopeless] == [Mentions("was not translated")] * len(hopeless)
        assert [_rejection(vgpu.cluster, spec) for spec in possible] == [""] * len(possible)
    for name in ("vgpu-manager-nvidia-claims", "vgpu-manager-requests"):
        policy = json.loads(kubectl(vgpu.cluster, "get", "validatingadmissionpolicy", name, "-o", "json"))
        assert policy["status"]["typeChecking"] == {}
