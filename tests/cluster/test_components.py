"""Optional components, applied to a running installation as a user's overlay names them."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.vgpu import rollout
from vgpu_simulator.cluster.vgpu.rollout import NAMESPACE, PODS, kubectl
from vgpu_simulator.node.manifests import GIB
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.pods import PODS as USER_PODS
from vgpu_testkit.cluster.retries import create_retrying
from vgpu_testkit.cluster.vgpu import deployment
from vgpu_testkit.cluster.vgpu.monitor import usage
from vgpu_testkit.cluster.vgpu.pods import CLAIMS, SLEEP, Box, Namespace, claim_spec, pod, request
from vgpu_testkit.cluster.vgpu.services import VgpuCluster
from vgpu_testkit.containerd.vgpu_node import Slice

_COMPONENTS = Path(__file__).parents[2] / "deploy/kustomize/components"
_TOGETHER = "cgroup-mode without-nvidia-runtime extended-resource network-policy"
_MONITOR = "monitor-virtual-memory shared-loads"
_SMALL = claim_spec(request("gpu", memory="8Gi", cores="30"))
_OF_SMALL = [Slice(memory_bytes=8 * GIB, cores_percent=30)]


@pytest.fixture(scope="module")
def vgpu(disposable: VgpuCluster) -> VgpuCluster:
    return disposable


@pytest.fixture(scope="module", autouse=True)
def components(vgpu: VgpuCluster, tmp_path_factory: pytest.TempPathFactory, request: pytest.FixtureRequest) -> Iterator[None]:
    """The product has these components instead of the previous test's. Their objects are deleted afterwards."""
    names = request.param.split()
    rollout.install(vgpu.cluster, deployment.overlay(tmp_path_factory.mktemp("components") / "overlay", components=names))
    kubectl(vgpu.cluster, "rollout", "status", "daemonset/vgpu-monitor", "-n", NAMESPACE, "--timeout=120s")
    if "without-nri" in names:
        wait_until(lambda: all("worksWithoutNri" in device["attributes"] for device in _shares(vgpu)), "the slices are updated")
    else:
        vgpu.settle()
    yield
    for folder in (_COMPONENTS / name for name in names):
        for file in yaml.safe_load((folder / "kustomization.yaml").read_text()).get("resources", ()):
            kubectl(vgpu.cluster, "delete", f"--filename={folder / file}")


def _shares(vgpu: VgpuCluster) -> list[Object]:
    return [device for device in vgpu.devices() if device["name"].startswith("vgpu-")]


@pytest.mark.parametrize("components", [_MONITOR], indirect=True)
def test_containers_find_the_load_of_the_gpus_where_the_user_wants_it(namespace: Namespace) -> None:
    name = namespace.run(pod(namespace.template(claim_spec(request("gpu", memory="8Gi", cores="30")))))

    assert namespace.seen(name)[-1]["sm_watcher"] == 1
    wait_until(
        lambda: "1311232" in namespace.inside(name, "wc", "-c", "/etc/vgpu-manager/watcher/sm_util.config"),
        "the container sees the file",
    )


# Managed memory is not in NVML's figures, so only the library's ledger has it.
MANAGED = """
import ctypes, signal
cuda, handle = ctypes.CDLL("libcuda.so.1"), ctypes.c_void_p()
assert cuda.cuInit(0) == cuda.cuDevicePrimaryCtxRetain(ctypes.byref(handle), 0) == cuda.cuCtxSetCurrent(handle) == 0
assert cuda.cuMemAllocManaged(ctypes.byref(handle), ctypes.c_size_t(64 << 20), 1) == 0
signal.pause()
"""


@pytest.mark.parametrize("components", [_MONITOR], indirect=True)
def test_memory_beside_the_gpu_is_read_inside_the_container_where_the_user_wants_it(namespace: Namespace) -> None:
    document = pod(namespace.template(_SMALL))
    document["spec"]["containers"][0] |= {"image": "python:3.14-slim", "command": ["python", "-c", MANAGED]}

    name = namespace.run(document)

    def virtual_memory() -> list[int | None]:
        parts = [
            part for container in usage(namespace.vgpu.cluster).containers if container.pod == name for part in container.parts
        ]
        return [part.virtual_memory_used_bytes for part in parts]

    wait_until(lambda: virtual_memory() == [64 << 20], "the monitor shows the memory beside the GPU")


@pytest.mark.parametrize("components", [_TOGETHER], indirect=True)
def test_components_can_be_used_together(namespace: Namespace) -> None:
    """A whole GPU by its classic name, and a share whose library finds its processes by their cgroups."""
    whole = pod({}, Box(script=SLEEP))
    del whole["spec"]["resourceClaims"]
    whole["spec"]["containers"][0]["resources"] = {"limits": {"nvidia.com/gpu": "1"}}

    names = [namespace.run(whole), namespace.run(pod(namespace.template(_SMALL), Box(script=f"read-limits && {SLEEP}")))]

    devices = [entry for entry in namespace.inside(names[0], "ls", "/dev").split() if entry.removeprefix("nvidia").isdigit()]
    assert len(devices) == 1
    assert list(namespace.slices_now(names[1]).values()) == _OF_SMALL


@pytest.fixture
def reviewed(vgpu: VgpuCluster) -> Iterator[None]:
    """In the test, the default namespace is not exempt from the webhook."""
    kubectl(vgpu.cluster, "label", "namespace", "default", f"{deployment.UNASKED}-")
    yield
    kubectl(vgpu.cluster, "label", "namespace", "default", f"{deployment.UNASKED}=off")


@pytest.mark.usefixtures("reviewed")
@pytest.mark.parametrize("components", [_TOGETHER], indirect=True)
def test_installed_webhook_has_the_permissions_for_packing_and_the_node_prepares_its_claim(namespace: Namespace) -> None:
    """The webhook fails open, so the test repeats dry runs until it has answered."""
    api = namespace.vgpu.cluster.api
    claim = {"metadata": {"name": "pair"}, "spec": claim_spec(request("gpu", memory="8Gi", cores="30", count=2))}
    steered = pod(namespace.template(_SMALL))
    specs: list[Object] = []
    has_preferences = namespace.vgpu.cluster.version != "v1.36.2"

    def is_changed() -> bool:
        specs.append(create_retrying(api, f"{CLAIMS}?dryRun=All", claim)["spec"])
        affinity = create_retrying(api, f"{USER_PODS}?dryRun=All", steered)["spec"].get("affinity")
        # The affinity selects other namespaces only if the webhook can list ResourceQuotas.
        return ("firstAvailable" in json.dumps(specs[-1])) == has_preferences and "namespaceSelector" in json.dumps(affinity)

    wait_until(is_changed, "the webhook changes the claim and the pod")
    name = namespace.run(pod(namespace.template(specs[-1]), Box(script=f"read-limits && {SLEEP}")))

    results = namespace.claim_of(name)["status"]["allocation"]["devices"]["results"]
    # The mock GPUs have no NVLink or sysfs entry.
    assert [result["request"] for result in results] == ["gpu/any" if has_preferences else "gpu"] * 2
    assert list(namespace.slices_now(name).values()) == _OF_SMALL * 2


@pytest.mark.parametrize("components", ["without-nri"], indirect=True)
def test_pods_get_their_share_from_the_pod_without_nri_plugin(namespace: Namespace) -> None:
    (ours,) = namespace.vgpu.cluster.api.get(PODS)["items"]
    assert [container["name"] for container in ours["spec"]["containers"]] == ["dra-plugin", "registry"]

    name = namespace.run(pod(namespace.template(_SMALL)))

    assert list(namespace.slices_now(name).values()) == _OF_SMALL
    assert set(namespace.vgpu.modes().values()) == {"nri_disabled"}
