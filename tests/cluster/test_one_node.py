"""The blocks of docs/operate/one-node.md, pasted as printed, take a node with one GeForce to running shares and out again.

The control is `dns`, a pod without a GPU.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
import yaml

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import is_ready
from vgpu_simulator.cluster.vgpu.rollout import kubectl
from vgpu_simulator.containerd import image
from vgpu_simulator.polling import wait_until
from vgpu_testkit import manual
from vgpu_testkit.cluster.one_node import builds
from vgpu_testkit.cluster.one_node.node import NAME, OneNode, running_node
from vgpu_testkit.cluster.pods import PODS
from vgpu_testkit.cluster.shell import CommandFailed
from vgpu_testkit.cluster.vgpu.nvidia_plugin import DAEMON_SETS, GPU, plain_pod, wait_allocatable, write_plugin_image
from vgpu_testkit.cluster.vgpu.services import SLICES
from vgpu_testkit.kubectl.live import wait_for_doctor, wait_for_why

# All blocks of the page. Those that start with an underscore need systemd, another distribution or the GPU Operator.
STEPS = manual.steps_of("docs/operate/one-node.md")
_CONFIGURE_CONTAINERD, RUNTIME_CLASS, BUILD, IMPORT, _IMPORT_ON_K3S, _IMPORT_ON_MICROK8S = STEPS[:6]
LIST_GPU_PODS, PATCH_PLUGIN, _LABEL_FOR_THE_OPERATOR, STOP_PLUGIN = STEPS[6:10]
INSTALL, SELF_TEST, START_EXAMPLES, ADD_SHARES, SHOW_SHARES = STEPS[10:15]
UPGRADE, ROLL_BACK, DELETE_EXAMPLES, REMOVE_SHARES, UNINSTALL, DELETE_IMAGES = STEPS[15:]

FIRST, NEXT = builds.TAGS
PYTHON = "docker.io/library/python:3.11-slim"
UNPINNED = "localhost/unpinned:1"
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"
# Allocates blocks of 4 MiB until CUDA fails. Prints the MiB that it got, and the error.
FILL = """
import ctypes
cuda, handle, blocks = ctypes.CDLL("libcuda.so.1"), ctypes.c_void_p(), 0
assert cuda.cuInit(0) == cuda.cuDevicePrimaryCtxRetain(ctypes.byref(handle), 0) == cuda.cuCtxSetCurrent(handle) == 0
while not (error := cuda.cuMemAlloc_v2(ctypes.byref(handle), ctypes.c_size_t(4 << 20))):
    blocks += 1
print(4 * blocks, error)
"""
# Each share, less the 300 MiB of a simulated context. 2 is CUDA_ERROR_OUT_OF_MEMORY.
FILLED = {"llm": "3796 2", "photos": "1748 2", "media": "1236 2"}


@pytest.fixture
def node(containerd_program: Path, native: Path, tmp_path: Path) -> Iterator[OneNode]:
    """The node runs the control, and has the image of the workloads."""
    with running_node(containerd_program, native) as running:
        builds.copy_images(tmp_path / "python.tar", {PYTHON: PYTHON})
        running.preload(tmp_path / "python.tar")
        kubectl(running.cluster, "create", "deployment", "dns", f"--image={image.BASE_IMAGE}")
        _wait_running(running, "dns")
        yield running


@pytest.fixture
def released(native: Path, tmp_path: Path) -> Path:
    builds.release(tmp_path, BUILD, native)
    return tmp_path


@pytest.mark.timeout(1200)
def test_node_without_a_plugin_runs_shares_through_a_power_cut_and_an_upgrade(node: OneNode, native: Path, tmp_path: Path):
    builds.assemble(tmp_path)
    builds.write_library_image(tmp_path / "library.tar", native)
    node.preload(tmp_path / "library.tar")

    with _undisturbed(node, "dns"):
        node.paste(RUNTIME_CLASS)
        _import(node, tmp_path / FIRST)
        node.paste(INSTALL)
        assert "PASS short-form" in node.paste(SELF_TEST)
        node.paste(START_EXAMPLES)
        _check_shares_fill_the_gpu(node)

    _check_shares_return_after_a_power_cut(node)

    with _undisturbed(node, "dns"):
        _check_shares_run_through_the_upgrade(node, tmp_path / NEXT)
        node.paste(DELETE_EXAMPLES)
        _check_removal(node)


@pytest.mark.timeout(3600)
def test_time_sliced_node_runs_shares_from_a_release_and_gets_its_plugin_back(released: Path, node: OneNode) -> None:
    cluster = node.cluster
    with _undisturbed(node, "dns"):
        node.paste(RUNTIME_CLASS)
        _import(node, released / FIRST)
    # Before the plugin starts: a restart of kubelet sets its capacity to 0 for a moment, which would end the page's wait.
    _start_image_collection(node)

    with _undisturbed(node, "dns"), builds.upstream_registry(released, cluster.command_prefix):
        _start_time_sliced_workloads(node)
        assert re.findall(r"default ([a-z]+)\S* 1", node.paste(LIST_GPU_PODS)) == ["forgotten", "llm", "media", "photos"]
        with _undisturbed(node, "forgotten"):
            node.paste(PATCH_PLUGIN)
            node.paste(STOP_PLUGIN)
        wait_until(lambda: UNPINNED not in node.images(), "kubelet has deleted the unused images", timeout_s=400)
        node.paste(INSTALL)
        _check_forgotten_pod_keeps_the_gpu(node)
        assert "PASS short-form" in node.paste(SELF_TEST)
        node.paste(ADD_SHARES)
        _check_shares_fill_the_gpu(node)

    _check_shares_return_after_a_power_cut(node)

    with _undisturbed(node, "dns"), builds.upstream_registry(released, cluster.command_prefix):
        _check_shares_run_through_the_upgrade(node, released / NEXT)
        with _undisturbed(node, *FILLED):
            node.paste(ROLL_BACK)
            assert _image_tags(node) == {FIRST}
            with pytest.raises(CommandFailed, match=" on resourceclaims/llm-"):
                node.paste(UNINSTALL)
            assert _fill(node) == FILLED
        node.paste(REMOVE_SHARES)
        _check_removal(node)
        _wait_running(node, *FILLED)
        pods = [_pods(node)[name]["spec"] for name in FILLED]
        assert [(pod["containers"][0]["resources"]["limits"][GPU], "resourceClaims" in pod) for pod in pods] == [("1", False)] * 3


def _start_time_sliced_workloads(node: OneNode) -> None:
    """NVIDIA's plugin has four time slices: for the examples, as rolling Deployments, and for the pod `forgotten`."""
    cluster, archive = node.cluster, node.checkout / "plugin.tar"
    sharing = {"timeSlicing": {"resources": [{"name": GPU, "replicas": 4}]}}
    daemon_set = write_plugin_image(archive, {"version": "v1", "sharing": sharing})
    node.preload(archive)
    cluster.api.create(DAEMON_SETS, daemon_set)
    wait_allocatable(cluster, NAME, "4")
    for deployment in yaml.safe_load_all((node.checkout / "examples/one-node/shares.yaml").read_text()):
        del deployment["spec"]["strategy"]
        deployment["spec"]["template"]["spec"]["containers"][0]["resources"] = {"limits": {GPU: 1}}
        cluster.api.create(DEPLOYMENTS, deployment)
    forgotten = plain_pod("forgotten", "")
    forgotten["spec"]["containers"][0]["image"] = PYTHON
    cluster.api.create(PODS, forgotten)
    _wait_running(node, "forgotten", *FILLED)


def _import(node: OneNode, build: Path) -> None:
    (node.checkout / "dist").unlink(missing_ok=True)
    (node.checkout / "dist").symlink_to(build)
    node.paste(IMPORT)


def _start_image_collection(node: OneNode) -> None:
    """kubelet finds the images when it starts. Five minutes later, it deletes those that are neither used nor pinned."""
    archive = node.checkout / "unpinned.tar"
    image.write_image(archive, name=UNPINNED, files={"/unpinned": b""})
    node.cluster.containerd.import_image(archive)
    node.cluster.restart("kubelet")
    assert UNPINNED in node.images()


def _check_forgotten_pod_keeps_the_gpu(node: OneNode) -> None:
    """kubelet knows its device as UUID::N."""

    def taints() -> list[bool]:
        slices = node.cluster.api.get(SLICES)["items"]
        return [bool(device.get("taints")) for found in slices for device in found["spec"].get("devices", ())]

    wait_for_doctor(node.cluster, "kubectl delete pod/forgotten", is_good=False)
    wait_until(lambda: taints() == [True], "the GPU is tainted")
    kubectl(node.cluster, "delete", "pod", "forgotten")
    wait_until(lambda: taints() == [False], "the GPU is available", timeout_s=120)


def _check_shares_fill_the_gpu(node: OneNode) -> None:
    node.paste(SHOW_SHARES)
    assert _fill(node) == FILLED

    smallest = {"name": "main", "image": PYTHON, "resources": {"limits": {"manager.nvidia.com/memory": "256Mi"}}}
    node.cluster.api.create(PODS, {"metadata": {"name": "fourth"}, "spec": {"containers": [smallest]}})
    wait_for_why(node.cluster, "fourth", "0.1 GiB")
    assert "nodeName" not in _pods(node)["fourth"]["spec"]
    kubectl(node.cluster, "delete", "pod", "fourth")


def _check_shares_return_after_a_power_cut(node: OneNode) -> None:
    names = ("dns", *FILLED)
    before = _pods(node)

    node.cut_power()
    node.boot()

    def have_restarted() -> bool:
        pods = _pods(node)
        return all(is_ready(pods[name]) and _container(pods[name]) != _container(before[name]) for name in names)

    wait_until(have_restarted, "the pods run again", timeout_s=300)
    assert [_pods(node)[name]["metadata"]["uid"] for name in names] == [before[name]["metadata"]["uid"] for name in names]
    assert _fill(node) == FILLED
    kubectl(node.cluster, "rollout", "status", "deployments,daemonsets", "--namespace=vgpu-manager", "--timeout=5m")


def _check_shares_run_through_the_upgrade(node: OneNode, build: Path) -> None:
    with _undisturbed(node, *FILLED):
        _import(node, build)
        assert "enforcement was not tested" in node.paste(UPGRADE)
        assert _image_tags(node) == {NEXT}
        assert _fill(node) == FILLED


def _check_removal(node: OneNode) -> None:
    node.paste(UNINSTALL)
    node.paste(DELETE_IMAGES)

    kinds = "deviceclasses,resourceslices,resourceclaimtemplates,mutatingwebhookconfigurations,validatingwebhookconfigurations"
    assert kubectl(node.cluster, "get", kinds, "--all-namespaces", "--output=name") == ""
    assert [name for name in node.images() if name.startswith("docker.io/")] == [PYTHON]


@contextmanager
def _undisturbed(node: OneNode, *names: str) -> Iterator[None]:
    """Fails if one of these pods is replaced, restarts or stops being Ready during the block."""

    def states() -> list[tuple[str, str, str]]:
        pods = [_pods(node)[name] for name in names]
        ready = [next(entry for entry in pod["status"]["conditions"] if entry["type"] == "Ready") for pod in pods]
        return [(_container(pod), entry["status"], entry["lastTransitionTime"]) for pod, entry in zip(pods, ready, strict=True)]

    _wait_running(node, *names)
    before = states()
    yield
    assert states() == before


def _fill(node: OneNode) -> dict[str, str]:
    return {name: kubectl(node.cluster, "exec", f"deployment/{name}", "--", "python", "-c", FILL).strip() for name in FILLED}


def _image_tags(node: OneNode) -> set[str]:
    """The tags of our pods that are not terminating, without the completed one of `helm test`."""
    pods = node.cluster.api.get("/api/v1/namespaces/vgpu-manager/pods?fieldSelector=status.phase=Running")["items"]
    staying = [pod for pod in pods if "deletionTimestamp" not in pod["metadata"]]
    return {container["image"].partition(":")[2] for pod in staying for container in pod["spec"]["containers"]}


def _pods(node: OneNode) -> dict[str, Object]:
    """The pods of the default namespace that are not terminating, by the name of their workload."""
    pods = [pod for pod in node.cluster.api.get(PODS)["items"] if "deletionTimestamp" not in pod["metadata"]]
    return {pod["metadata"]["name"].partition("-")[0]: pod for pod in pods}


def _wait_running(node: OneNode, *names: str) -> None:
    wait_until(lambda: all(is_ready(_pods(node).get(name, {})) for name in names), f"{names} are Ready", timeout_s=180)


def _container(pod: Object) -> str:
    return pod["status"]["containerStatuses"][0].get("containerID", "")
