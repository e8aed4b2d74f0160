"""Resize, attach and detach by a user with the role `edit`, under Pod Security `restricted`, a ResourceQuota and a GPU budget."""

import json
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu.rollout import kubectl
from vgpu_simulator.node.manifests import GIB
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.pods import PODS
from vgpu_testkit.cluster.vgpu.deployment import UNASKED, deployed, overlay
from vgpu_testkit.cluster.vgpu.pods import CLAIMS, SLEEP, Box, Namespace, claim_spec, only, pod, request
from vgpu_testkit.cluster.vgpu.services import VgpuCluster
from vgpu_testkit.containerd.vgpu_node import Slice

_LABELS = {"pod-security.kubernetes.io/enforce": "restricted", "manager.nvidia.com/gpu-memory-budget": "300Gi"}
_CUDA = (  # it exits after the process whose PID is written to `exit`
    "cd /dev/shm; mkfifo in out exit; cuda-shell <>in 1<>out & echo started; "
    "read pid <exit; while [ -d /proc/$pid ]; do sleep 1; done"
)
_RESTRICTED = {
    "runAsUser": 1000,
    "runAsNonRoot": True,
    "allowPrivilegeEscalation": False,
    "capabilities": {"drop": ["ALL"]},
    "seccompProfile": {"type": "RuntimeDefault"},
}


@dataclass(frozen=True)
class User:
    """Types kubectl commands with a kubeconfig."""

    cluster: Cluster
    config: Path

    def type(self, command: str, *, code: int = 0, stdin: str = "") -> str:
        """stdout of a command that succeeds, or stderr of one that fails."""
        path = f"{self.cluster.kubectl.parent}:{Path(sys.executable).parent}:{os.environ['PATH']}"
        environment = {**os.environ, "PATH": path, "KUBECONFIG": str(self.config)}
        done = subprocess.run(command.split(), env=environment, input=stdin, capture_output=True, text=True, check=False)
        sys.stdout.write(f"$ {command}\n{done.stderr}{done.stdout}")
        assert done.returncode == code
        return done.stderr if code else done.stdout


@pytest.fixture(scope="module")
def vgpu(running_cluster: Cluster, native: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[VgpuCluster]:
    cluster, folder = running_cluster, tmp_path_factory.mktemp("resize")
    with deployed(cluster, native, overlay(folder / "overlay", components=["gpu-hotplug"])) as running:
        kubectl(cluster, "rollout", "status", "deployment/vgpu-webhook", "-n", "vgpu-manager", "--timeout=120s")
        for command in (
            "quota resize --hard=requests.cpu=2,limits.cpu=9,limits.memory=2Gi",
            "role no-patch --verb=get,list,create,delete --resource=pods,resourceclaims",
            "rolebinding no-patch --role=no-patch --user=no-patch",
            "rolebinding editor --clusterrole=edit --user=editor",
        ):
            kubectl(cluster, "create", *command.split())
        kubectl(cluster, "label", "namespace", "default", f"{UNASKED}-", *map("=".join, _LABELS.items()))
        cluster.api.wait_for("/api/v1/namespaces/default/resourcequotas/resize", lambda quota: "used" in quota["status"])
        yield running
        kubectl(cluster, "label", "namespace", "default", *(f"{label}-" for label in _LABELS))
        kubectl(cluster, "delete", "quota/resize", "role/no-patch", "rolebinding/no-patch", "rolebinding/editor")


@pytest.fixture
def editor(cluster: Cluster, tmp_path: Path) -> User:
    return _user(cluster, tmp_path, "editor")


def _user(cluster: Cluster, folder: Path, name: str) -> User:
    document = json.loads(kubectl(cluster, "config", "view", "--minify", "--raw", "--output=json"))
    document["users"][0]["user"]["as"] = name
    (folder / name).write_text(json.dumps(document))
    return User(cluster, folder / name)


def _pod(namespace: Namespace, asked: Object, script: str = SLEEP) -> Object:
    document = pod(namespace.template(claim_spec(asked)), Box(script=script), grace_s=1)
    document["metadata"]["labels"] = {"app.kubernetes.io/name": "resize-test"}
    (container,) = document["spec"]["containers"]
    environment = {"VGPU_MOCK_CONTEXT_MIB": "256", "LD_LIBRARY_PATH": "/usr/lib64"}
    container["env"] = [{"name": name, "value": value} for name, value in environment.items()]
    container["resources"] |= {"requests": {"cpu": "10m"}, "limits": {"cpu": "1", "memory": "128Mi"}}
    container["securityContext"] = _RESTRICTED
    return document


def _share(memory: str, gpu: int = 3) -> Object:
    return only(request("gpu", memory=memory, cores="20"), f"minor == {gpu}")


def _notebooks(namespace: Namespace, *gpus: int) -> list[str]:
    """A running pod with 4Gi and one CUDA process on each GPU."""
    names = [namespace.create(_pod(namespace, _share("4Gi", gpu), _CUDA)) for gpu in gpus]
    namespace.wait_running(*names)
    wait_until(lambda: all("started" in namespace.vgpu.cluster.api.log("default", name) for name in names), "the FIFOs exist")
    return names


def _cuda(namespace: Namespace, name: str, command: str) -> int:
    """The MiB that the pod's CUDA process holds after the command, without its context of 256."""
    return int(namespace.inside(name, "sh", "-c", f"echo {command} >/dev/shm/in; head -n1 /dev/shm/out"))


def _extensions(namespace: Namespace, target: str, *collections: str) -> list[str]:
    objects = [document for path in collections or (PODS, CLAIMS) for document in namespace.vgpu.cluster.api.get(path)["items"]]
    return [name for document in objects if (name := document["metadata"]["name"]).startswith(f"{target}-vgpu-")]


def _limits(namespace: Namespace, name: str) -> list[Slice]:
    return list(namespace.slices_now(name).values())


def test_process_grows_and_its_memory_is_released_only_when_usage_fits(namespace: Namespace, editor: User) -> None:
    shrunk, evicted, forced = targets = _notebooks(namespace, 1, 2, 3)
    for name in targets:
        assert _cuda(namespace, name, "fill") == 3840
        editor.type(f"kubectl vgpu resize pod/{name} --memory 8Gi")
        assert _cuda(namespace, name, "fill") == 7936
    rivals = [namespace.create(_pod(namespace, _share("73Gi", gpu))) for gpu in (1, 2, 3)]
    for rival in rivals:
        namespace.wait_event(rival, "cannot allocate all claims")

    editor.type(f"kubectl vgpu resize {shrunk} --reset --force --timeout 1s", code=1)
    (companion,) = _extensions(namespace, evicted, PODS)
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": companion}}
    editor.cluster.api.create(f"{PODS}/{companion}/eviction", eviction)
    namespace.delete(*_extensions(namespace, forced, PODS), grace_s=0)

    for name in targets:
        namespace.wait_event(name, "VgpuShrinkPending")
        assert (_cuda(namespace, name, "total"), _cuda(namespace, name, "fill")) == (4096, 7936)
    namespace.wait_event(rivals[2], "VgpuPrepareRefused")
    assert [namespace.pod(rival)["status"]["phase"] for rival in rivals] == ["Pending"] * 3
    assert ["nodeName" in namespace.pod(rival)["spec"] for rival in rivals] == [False, False, True]

    assert [_cuda(namespace, name, "free") for name in targets] == [0] * 3
    editor.type(f"kubectl vgpu resize {shrunk} --reset")
    namespace.wait_running(*rivals)
    wait_until(lambda: not any(_extensions(namespace, name) for name in targets), "the extensions are deleted")
    assert [_cuda(namespace, name, "fill") for name in targets] == [3840] * 3


def test_share_that_spreads_grows_on_its_own_gpu(namespace: Namespace, editor: User) -> None:
    documents = [_pod(namespace, request("gpu", memory="4Gi", cores="20")) for _ in range(2)]
    for document in documents:
        document["metadata"]["annotations"] = {"manager.nvidia.com/gpu-policy": "spread"}
    first, second = map(namespace.run, documents)

    editor.type(f"kubectl vgpu resize {second} --memory 8Gi")

    assert namespace.slices_now(first) == {0: Slice(memory_bytes=4 * GIB, cores_percent=20)}
    assert namespace.slices_now(second) == {1: Slice(memory_bytes=8 * GIB, cores_percent=21)}  # an extension adds a core


def test_rejections_change_nothing(namespace: Namespace, editor: User, tmp_path: Path) -> None:
    (name,) = _notebooks(namespace, 3)
    admin, no_patch = User(editor.cluster, editor.cluster.admin_kubeconfig), _user(editor.cluster, tmp_path, "no-patch")
    resize = f"kubectl vgpu resize {name} --memory"
    claim, _ = json.loads(no_patch.type(f"{resize} 8Gi --dry-run -o json"))["items"]

    assert "no room on GPU 3" in editor.type(f"{resize} 82Gi", code=1)
    assert "`--memory 81079Mi`" in admin.type(f"{resize} 82Gi", code=1)
    assert f"patch pod {name}" in no_patch.type(f"{resize} 8Gi", code=1)
    assert "vgpu-manager-extensions" in no_patch.type("kubectl create --validate=false -f -", stdin=json.dumps(claim), code=1)
    namespace.claim(claim_spec(request("gpu", memory="70Gi", cores="1", count=4)))
    assert "limited to 300Gi" in editor.type(f"{resize} 40Gi", code=1)

    assert _extensions(namespace, name) == []
    assert _limits(namespace, name) == [Slice(memory_bytes=4 * GIB, cores_percent=20)]


def test_advice_under_a_budget_can_be_followed_and_companions_stay_few(namespace: Namespace, editor: User) -> None:
    (name,) = _notebooks(namespace, 3)
    admin, resize = User(editor.cluster, editor.cluster.admin_kubeconfig), f"kubectl vgpu resize {name}"

    def follow(flags: str, words: str) -> list[str]:
        (line,) = (line for line in editor.type(f"{resize} {flags}", code=1).splitlines() if words in line)
        advised: list[str] = re.findall(r"`(--[^`]+)`", line)
        for advice in advised:
            editor.type(f"{resize} {advice}")
        return advised

    def used_bytes() -> int | None:
        (part,) = json.loads(admin.type(f"kubectl vgpu describe {name} -o json"))["parts"]
        return part["use"] and part["use"]["memory_used_bytes"]

    for gib in (5, 6, 7, 8):
        editor.type(f"{resize} --memory {gib}Gi")
    assert len(_extensions(namespace, name, PODS)) == 3
    namespace.claim(claim_spec(request("gpu", memory="72Gi", cores="1", count=4)))  # 12Gi of the budget remain for the pod

    assert follow("--memory 20Gi", "closest size") == ["--memory 12Gi"]
    assert _limits(namespace, name) == [Slice(memory_bytes=12 * GIB, cores_percent=24)]

    _cuda(namespace, name, "fill")
    wait_until(lambda: used_bytes() == 12 * GIB, "the monitor reports the usage")
    assert "uses 12Gi of GPU 3, more than 4Gi" in admin.type(f"{resize} --reset --dry-run", code=1)


def test_extensions_end_with_their_target_and_a_drain_completes(namespace: Namespace, editor: User) -> None:
    cluster = editor.cluster
    exited, deleted, drained = targets = _notebooks(namespace, 1, 2, 3)
    manifests = [editor.type(f"kubectl vgpu resize {name} --memory 8Gi --cores 50 --dry-run=server -o yaml") for name in targets]
    editor.type("kubectl apply -f -", stdin="---\n".join(manifests))
    namespace.wait_running(*(extension for name in targets for extension in _extensions(namespace, name, PODS)))
    editor.type(f"kubectl vgpu resize {drained} --memory 6Gi")
    assert _limits(namespace, drained) == [Slice(memory_bytes=6 * GIB, cores_percent=50)]
    assert [_cuda(namespace, name, "fill") for name in targets] == [7936, 7936, 5888]

    namespace.inside(exited, "sh", "-c", "echo $$ >/dev/shm/exit")
    namespace.delete(deleted)
    wait_until(lambda: not _extensions(namespace, exited, CLAIMS) + _extensions(namespace, deleted), "the extensions are deleted")
    assert [namespace.pod(extension)["status"]["phase"] for extension in _extensions(namespace, exited)] == ["Succeeded"]

    try:
        selector = "--pod-selector=app.kubernetes.io/name in (resize-test,vgpu-extension)"
        kubectl(cluster, "drain", cluster.node_name, selector, "--force", "--timeout=120s")
    finally:
        kubectl(cluster, "uncordon", cluster.node_name)
    assert namespace.pods() == {}
    wait_until(lambda: not cluster.api.get(CLAIMS)["items"], "all claims are deleted")


def test_pod_without_a_gpu_can_open_one_only_while_it_is_attached(namespace: Namespace, editor: User) -> None:
    name = namespace.run(_pod(namespace, {"name": "hotplug", "exactly": {"deviceClassName": "vgpu-hotplug"}}))
    # No driver is behind the simulated device nodes, so even a permitted open fails, with another error.
    permitted = 'for n in 0 1 2 3 4 5 6 7; do case "$(cat /dev/nvidia$n 2>&1)" in *[Pp]ermi*) ;; *) echo $n;; esac; done'
    assert namespace.inside(name, "sh", "-c", permitted).split() == []

    (change,) = json.loads(editor.type(f"kubectl vgpu attach {name} --memory 4Gi --cores 20 -o json"))["changes"]
    assert namespace.inside(name, "sh", "-c", permitted).split() == [str(change["gpu"])]
    assert namespace.inside(name, "sh", "-c", "echo fill | cuda-shell").split() == ["3840"]

    editor.type(f"kubectl vgpu detach {name} --force")  # the claim's status can still show the process that has exited
    assert namespace.inside(name, "sh", "-c", permitted).split() == []
    assert _extensions(namespace, name) == []


def test_selftest_checks_attach_and_leaves_nothing(cluster: Cluster, namespace: Namespace) -> None:
    del namespace

    lines = User(cluster, cluster.admin_kubeconfig).type("kubectl vgpu selftest --timeout 3m").splitlines()

    names = ["attach-closed", "attach", "attach-visible", "attach-limit", "short-form", "cleanup"]
    assert [line.split()[:2] for line in lines if not line.startswith("→")][-6:] == [["PASS", name] for name in names]
    assert "vgpu-selftest" not in kubectl(cluster, "get", "jobs,pods,resourceclaims", "-A", "-o", "name")


def test_the_views_count_a_resize_for_its_target(cluster: Cluster, namespace: Namespace) -> None:
    admin, (name,) = User(cluster, cluster.admin_kubeconfig), _notebooks(namespace, 3)

    def enforced_bytes() -> int | None:
        (part,) = json.loads(admin.type(f"kubectl vgpu describe {name} -o json"))["parts"]
        return part["use"] and part["use"]["memory_limit_bytes"]

    admin.type(f"kubectl vgpu resize {name} --memory 8Gi")

    wait_until(lambda: enforced_bytes() == 8 * GIB, "the monitor reports the new limit")
    (holder,) = json.loads(admin.type(f"kubectl vgpu who {cluster.node_name}/3 -o json"))["gpus"][0]["holders"]
    assert (holder["pods"], holder["memory_bytes"], len(holder["extensions"])) == ([name], 8 * GIB, 1)
