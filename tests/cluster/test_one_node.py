"""The blocks of the pages for one node, pasted as printed, take the used machine to running shares and out again.

The controls have no GPU: `dns` runs from the start, and `database` leaves 200Mi of the node's memory unrequested.
"""

import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import is_ready
from vgpu_simulator.cluster.vgpu.rollout import kubectl
from vgpu_simulator.containerd import image
from vgpu_simulator.polling import wait_until
from vgpu_testkit import manual
from vgpu_testkit.cluster.one_node import builds, installed
from vgpu_testkit.cluster.one_node.node import OneNode, running_node
from vgpu_testkit.cluster.pods import PODS
from vgpu_testkit.cluster.shell import CommandFailed
from vgpu_testkit.cluster.vgpu.nvidia_plugin import DAEMON_SETS, GPU, plain_pod, wait_allocatable, write_plugin_image
from vgpu_testkit.cluster.vgpu.services import SLICES
from vgpu_testkit.kubectl.live import wait_for_doctor, wait_for_why
from vgpu_testkit.messages import Mentions
from vgpu_testkit.used_machine.scene import GTX_1660, IMAGE, NODE, RTX_2070, TWO_CARDS, UsedMachine, Workload

# All blocks of the pages. Those that start with an underscore need systemd, another distribution or the GPU Operator.
FRESH_NODE, SWITCH, MAINTENANCE = map(manual.steps_of, manual.ONE_NODE_PAGES)
_KUBECONFIG_OF_K3S, _DISABLE_NRI_BESIDE_K3S, _CONFIGURE_CONTAINERD, RUNTIME_CLASS = FRESH_NODE[:4]
BUILD, _IMPORT_ON_K3S, IMPORT, INSTALL, SELF_TEST, START_EXAMPLES = FRESH_NODE[4:]
LIST_GPU_PODS, STOP_PLUGIN, _STOP_THE_OPERATORS_PLUGIN, STOP_WORKLOADS, ADD_SHARES = SWITCH
RESIZE, CHOOSE_CARD, UPGRADE, TEST_UPGRADE, ROLL_BACK, DELETE_EXAMPLES, REMOVE_SHARES, UNINSTALL, DELETE_IMAGES = MAINTENANCE

FIRST, NEXT = builds.TAGS
OUR_PODS = "/api/v1/namespaces/vgpu-manager/pods"
UNPINNED = "localhost/unpinned:1"
SERVICES = ("llm", "photos", "media")


@pytest.fixture
def node(containerd_program: Path, native: Path, machine: UsedMachine) -> Iterator[OneNode]:
    """The node runs `dns`, and has the image of the workloads."""
    with running_node(containerd_program, native, machine) as running:
        installed.preload_workload_image(running)
        kubectl(running.cluster, "create", "deployment", "dns", f"--image={image.BASE_IMAGE}")
        running.wait_ready("dns")
        yield running


@pytest.fixture
def released(tmp_path: Path) -> Path:
    builds.release(tmp_path, BUILD)
    return tmp_path


@pytest.mark.timeout(1200)
@pytest.mark.parametrize("machine", [TWO_CARDS], ids=["two cards"])
def test_node_without_a_plugin_runs_shares_through_a_power_cut_and_an_upgrade(node: OneNode, tmp_path: Path) -> None:
    images, stored_mib = node.images(), _stored_mib(node)
    # The page's services take turns on one card, until they choose the other. test_four_cards.py has the default.
    kubectl(node.cluster, "label", "namespace", "default", "manager.nvidia.com/gpu-policy=none")

    with _undisturbed(node, "dns"):
        _paste_twice(node, RUNTIME_CLASS)
        installed.import_build(node, builds.assemble(tmp_path / FIRST, FIRST))
        _install_beside_docker(node)
        assert "PASS short-form" in node.paste(SELF_TEST)
        assert node.cluster.api.get("/api/v1/events?fieldSelector=type=Warning,reason=VgpuLimitsNotKept")["items"] == []
        _paste_twice(node, START_EXAMPLES)
        with _undisturbed(node, *SERVICES):
            _check_limits(node)
            _check_desktop_keeps_its_memory(node)
            _check_fourth_share_stays_pending(node)
            _check_only_a_size_with_room_is_applied(node)
            _check_wrong_card_stops_nothing(node)
        installed.fill_node(node)
        _check_shares_choose_their_cards(node)

    _check_shares_return_after_a_power_cut(node)

    with _undisturbed(node, "dns", "database"):
        _check_shares_run_through_the_upgrade(node, builds.assemble(tmp_path / NEXT, NEXT))
        _paste_twice(node, DELETE_EXAMPLES)
        _check_removal(node)
        assert node.images() == images
        # Exited containers hold their layers until kubelet removes them, which it does once a minute.
        wait_until(lambda: _stored_mib(node) <= stored_mib + 2, "the images' disk space is free", timeout_s=180)


@pytest.mark.timeout(3600)
@pytest.mark.parametrize("machine", [UsedMachine()], ids=["one card"])
def test_time_sliced_node_runs_shares_from_a_release_and_gets_its_plugin_back(released: Path, node: OneNode) -> None:
    with _undisturbed(node, "dns"):
        node.install_toolkit()
        node.paste(RUNTIME_CLASS)
        installed.import_build(node, released / FIRST)
        node.paste(IMPORT)
    # Before the plugin starts: a restart of kubelet sets its capacity to 0 for a moment, which would end the page's wait.
    _start_image_collection(node)

    with _undisturbed(node, "dns"):
        _start_time_sliced_workloads(node)
        _replace_the_plugin(node)
        wait_until(lambda: UNPINNED not in node.images(), "kubelet has deleted the unused images", timeout_s=400)
        _check_forgotten_pod_keeps_the_gpu(node)
        _check_self_test_can_be_interrupted(node)
        node.paste(ADD_SHARES)
        with _undisturbed(node, *SERVICES):
            with pytest.raises(CommandFailed, match="Expected replicas to be 0"):
                node.shell(ADD_SHARES.script.replace("memory=1Gi", "memory=7Gi"))
            _check_services_take_turns(node)
            _check_fourth_share_stays_pending(node)
        installed.fill_node(node)
        with _undisturbed(node, "database", *SERVICES):
            node.paste(INSTALL)

    _check_shares_return_after_a_power_cut(node)

    with _undisturbed(node, "dns"):
        _check_shares_run_through_the_upgrade(node, released / NEXT)
        with _undisturbed(node, "database", *SERVICES):
            node.paste(UPGRADE)
            _paste_twice(node, replace(ROLL_BACK, script=ROLL_BACK.script.replace("REVISION", "3")))
            assert _image_tags(node) == {FIRST}
            with pytest.raises(CommandFailed, match=" on resourceclaims/llm-"):
                node.paste(UNINSTALL)
            _check_limits(node)
        _paste_twice(node, REMOVE_SHARES)
        _check_removal(node)
        node.wait_ready(*SERVICES)
        pods = [node.pods()[name]["spec"] for name in SERVICES]
        assert [(pod["containers"][0]["resources"]["limits"][GPU], "resourceClaims" in pod) for pod in pods] == [("1", False)] * 3


def _install_beside_docker(node: OneNode) -> None:
    """The reader has skipped the block for Docker's containerd, and follows `doctor` when the installation does not finish."""
    second = node.start_second_containerd()
    with node.interrupted(INSTALL):
        node.cluster.api.wait_for(OUR_PODS, lambda pods: "nri-plugin" in str(pods), timeout_s=180)
        wait_for_doctor(node.cluster, "another container runtime has taken the NRI socket", is_good=False)

    second.nri = False
    second.restart()
    node.cluster.containerd.restart()

    assert "has been upgraded" in node.paste(INSTALL)


def _start_time_sliced_workloads(node: OneNode) -> None:
    """NVIDIA's plugin has four time slices: for three rolling Deployments with volumes, and for the pod `forgotten`."""
    cluster, archive = node.cluster, node.checkout / "plugin.tar"
    sharing = {"timeSlicing": {"resources": [{"name": GPU, "replicas": 4}]}}
    daemon_set = write_plugin_image(archive, {"version": "v1", "sharing": sharing})
    node.preload(archive)
    cluster.api.create(DAEMON_SETS, daemon_set)
    wait_allocatable(cluster, NODE, "4")
    for name in SERVICES:
        workload = Workload(name=name, share_mib=0, used_mib=0, strategy="RollingUpdate")
        deployment = workload.deployment()
        pod = deployment["spec"]["template"]["spec"]
        pod["runtimeClassName"], pod["containers"][0]["resources"]["limits"] = "nvidia", {GPU: 1}
        installed.apply(node, [*workload.volumes(), deployment])
    forgotten = plain_pod("forgotten", "")
    forgotten["spec"]["containers"][0]["image"] = IMAGE
    cluster.api.create(PODS, forgotten)
    node.wait_ready("forgotten", *SERVICES)
    assert RTX_2070.uuid in node.shell("kubectl exec deployment/llm -- nvidia-smi -L")  # only NVIDIA's runtime has added it


def _replace_the_plugin(node: OneNode) -> None:
    with _undisturbed(node, "forgotten", *SERVICES):
        with pytest.raises(CommandFailed, match="not found"):
            node.paste(STOP_PLUGIN)
        _install_beside_docker(node)
        wait_allocatable(node.cluster, NODE, "4")
        assert re.findall(r"default ([a-z]+)\S* 1", node.paste(LIST_GPU_PODS)) == ["forgotten", "llm", "media", "photos"]
        wait_for_doctor(node.cluster, "has no shares yet", "still runs", is_good=True)
        _paste_twice(node, STOP_PLUGIN)
        wait_for_doctor(node.cluster, "has stopped within the last five minutes", is_good=True)
    with _undisturbed(node, "forgotten"), node.interrupted(STOP_WORKLOADS):
        wait_until(lambda: node.pods().keys() == {"dns", "forgotten"}, "the workloads have stopped", timeout_s=600)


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
    node.paste(STOP_WORKLOADS)
    assert taints() == [False]


def _check_self_test_can_be_interrupted(node: OneNode) -> None:
    with node.interrupted(SELF_TEST):
        node.cluster.api.wait_for("/apis/batch/v1/namespaces/vgpu-manager/jobs", lambda jobs: jobs["items"], timeout_s=120)

    assert "PASS above-limit" in node.paste(SELF_TEST)


def _check_services_take_turns(node: OneNode) -> None:
    """A borrower gets the card's 7786Mi, less the desktop, the other shares and 384Mi for a context, in steps of 4 MiB."""
    for name, mib in (("llm", 5264), ("photos", 4752)):
        wait_until(partial(_gets, node, name, mib), f"{name} borrows all that no share has", timeout_s=420)
    with node.holding({"photos": 8192, "media": 8192}) as held_mib:
        assert held_mib == {"photos": 4752, "media": 1024}
        with node.holding({"llm": 1024}) as last_mib:
            assert last_mib == {"llm": 1024}
            node.desktop.use(mib=986)  # all that the three have left of the card
            with pytest.raises(MemoryError):
                node.desktop.use(mib=987)
            node.desktop.use(mib=600)
        wait_for_doctor(node.cluster, is_good=True)


def _check_desktop_keeps_its_memory(node: OneNode) -> None:
    """It can grow into the room for a context. The self-test has just ended, and its share is lent again."""
    with node.holding({"llm": 1024, "photos": 8192, "media": 8192}) as held_mib:
        assert held_mib == {"llm": 1024, "photos": 4752, "media": 1024}
        node.desktop.use(mib=935)
        node.desktop.use(mib=600)


def _check_fourth_share_stays_pending(node: OneNode) -> None:
    """It requests 1Mi more than the three shares leave of the 7018Mi that the card has beside the desktop."""
    container = {"name": "main", "image": IMAGE, "resources": {"limits": {"manager.nvidia.com/memory": "4459Mi"}}}
    metadata = {"name": "fourth", "annotations": {"manager.nvidia.com/use-gpu": "RTX 2070"}}
    node.cluster.api.create(PODS, {"metadata": metadata, "spec": {"containers": [container]}})

    node.shell("kubectl wait pod/fourth --for=condition=PodScheduled=false --timeout=2m")
    wait_for_why(node.cluster, "fourth", "4458Mi")
    assert "nodeName" not in node.pods()["fourth"]["spec"]
    kubectl(node.cluster, "delete", "pod", "fourth")


def _gets(node: OneNode, name: str, mib: int) -> bool:
    with node.holding({name: 8192}) as held_mib:
        return held_mib[name] == mib


def _check_only_a_size_with_room_is_applied(node: OneNode) -> None:
    wait_until(lambda: "+ borrowing:" not in node.shell("dist/kubectl-vgpu top"), "the monitor has seen the last loan end")
    with pytest.raises(CommandFailed, match="not resized"):
        node.shell(RESIZE.script.replace("1536Mi", "6Gi"))
    assert _gets(node, "media", 1024)

    _paste_twice(node, RESIZE)
    assert _gets(node, "media", 1536)
    node.shell(RESIZE.script.replace("--memory 1536Mi", "--reset"))


def _check_wrong_card_stops_nothing(node: OneNode) -> None:
    for card in ("GTX 1660 6GB", "1", f"GPU 1: NVIDIA GeForce GTX 1660 SUPER (UUID: {GTX_1660.uuid})"):
        with pytest.raises(CommandFailed, match="denied the request"):
            node.shell(CHOOSE_CARD.script.replace("GTX 1660", card))

    filler = {"name": "main", "image": IMAGE, "command": ["sleep", "infinity"]}
    filler["resources"] = {"limits": {"manager.nvidia.com/memory": "5200Mi"}}
    metadata = {"name": "filler", "annotations": {"manager.nvidia.com/use-gpu": "GTX 1660"}}
    node.cluster.api.create(PODS, {"metadata": metadata, "spec": {"containers": [filler], "terminationGracePeriodSeconds": 1}})
    node.wait_ready("filler")
    with pytest.raises(CommandFailed, match="timed out"):
        node.shell(CHOOSE_CARD.script.replace("--rm", "--rm --pod-running-timeout=5s"))
    assert "trial" not in node.pods()
    kubectl(node.cluster, "delete", "pod", "filler")


def _check_shares_choose_their_cards(node: OneNode) -> None:
    """The first card has room for both shares that leave it."""
    _paste_twice(node, CHOOSE_CARD)
    node.shell(CHOOSE_CARD.script.replace("media", "photos").replace("GTX 1660", GTX_1660.uuid))

    query = "nvidia-smi --query-gpu=uuid --format=csv,noheader"
    cards = {name: node.shell(f"kubectl exec deployment/{name} -- {query}").strip() for name in SERVICES}
    assert cards == {"llm": RTX_2070.uuid, "photos": GTX_1660.uuid, "media": GTX_1660.uuid}


def _check_shares_return_after_a_power_cut(node: OneNode) -> None:
    names = ("dns", "database", *SERVICES)
    before = node.pods()

    node.cut_power()
    node.boot()

    def have_restarted() -> bool:
        pods = node.pods()
        return all(is_ready(pods[name]) and _container(pods[name]) != _container(before[name]) for name in names)

    wait_until(have_restarted, "the pods run again", timeout_s=300)
    assert [node.pods()[name]["metadata"]["uid"] for name in names] == [before[name]["metadata"]["uid"] for name in names]
    _check_limits(node)
    kubectl(node.cluster, "rollout", "status", "deployments,daemonsets", "--namespace=vgpu-manager", "--timeout=5m")


def _check_shares_run_through_the_upgrade(node: OneNode, build: Path) -> None:
    with _undisturbed(node, "database", *SERVICES):
        installed.import_build(node, build)

        node.paste(UPGRADE)

        assert node.paste(TEST_UPGRADE) == Mentions("SKIP pod", "enforcement was not tested")  # the card is full
        assert _image_tags(node) == {NEXT}
        _check_limits(node)


def _check_limits(node: OneNode) -> None:
    with node.holding({"llm": 512, "photos": 512, "media": 8192}) as held_mib:
        assert held_mib == {"llm": 512, "photos": 512, "media": 1024}
    wait_until(partial(_can_borrow, node), "llm gets more than its share", timeout_s=120)


def _can_borrow(node: OneNode) -> bool:
    with node.holding({"llm": 2048}) as held_mib:
        return held_mib == {"llm": 2048}


def _check_removal(node: OneNode) -> None:
    _paste_twice(node, UNINSTALL)
    stored_mib = _stored_mib(node)
    _paste_twice(node, DELETE_IMAGES)

    assert _stored_mib(node) < stored_mib - 100
    kinds = "deviceclasses,resourceslices,resourceclaimtemplates,mutatingwebhookconfigurations,validatingwebhookconfigurations"
    assert kubectl(node.cluster, "get", kinds, "--all-namespaces", "--output=name") == ""
    assert [name for name in node.images() if name.startswith("docker.io/")] == [IMAGE]


def _paste_twice(node: OneNode, step: manual.Step) -> None:
    node.paste(step)
    node.paste(step)


@contextmanager
def _undisturbed(node: OneNode, *names: str) -> Iterator[None]:
    """Fails if one of these pods is replaced, restarts or stops being Ready during the block."""

    def states() -> list[tuple[str, str, str]]:
        pods = [node.pods()[name] for name in names]
        ready = [next(entry for entry in pod["status"]["conditions"] if entry["type"] == "Ready") for pod in pods]
        return [(_container(pod), entry["status"], entry["lastTransitionTime"]) for pod, entry in zip(pods, ready, strict=True)]

    node.wait_ready(*names)
    before = states()
    yield
    assert states() == before


def _stored_mib(node: OneNode) -> int:
    """The size of containerd's blobs and unpacked layers on the node's disk."""
    root = node.cluster.containerd.root / "root"
    folders = (*root.glob("*.content/blobs"), *root.glob("*.overlayfs/snapshots"))
    # du fails if containerd deletes a file meanwhile, but still prints the total.
    done = subprocess.run(["du", "--summarize", "--total", "-m", *folders], capture_output=True, text=True, check=False)
    return int(done.stdout.split()[-2])


def _image_tags(node: OneNode) -> set[str]:
    """The tags of our pods that are not terminating, without the completed one of `helm test`."""
    pods = node.cluster.api.get(f"{OUR_PODS}?fieldSelector=status.phase=Running")["items"]
    staying = [pod for pod in pods if "deletionTimestamp" not in pod["metadata"]]
    return {container["image"].partition(":")[2] for pod in staying for container in pod["spec"]["containers"]}


def _container(pod: Object) -> str:
    return pod["status"]["containerStatuses"][0].get("containerID", "")
