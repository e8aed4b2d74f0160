"""Objects that come back from a backup without their owners, and manifests that are applied again over mutated objects."""

import json
import os
import subprocess
import sys
import uuid
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.node.manifests import GIB
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.pods import PODS
from vgpu_testkit.cluster.vgpu.pods import CLAIMS, STAY, Box, Namespace, claim_spec, pod, request
from vgpu_testkit.cluster.vgpu.services import VgpuCluster
from vgpu_testkit.cluster.vgpu.webhook import packing_webhook
from vgpu_testkit.containerd import vgpu_node
from vgpu_testkit.containerd.vgpu_node import Slice

_KINDS = "pods,resourceclaims,resourceclaimtemplates"
_SHARE = Slice(memory_bytes=4 * GIB, cores_percent=20)
# Source: Velero pkg/restore/restore.go (resetMetadata) and pkg/restore/actions/pod_action.go.
_STRIPPED = ("generateName", "uid", "resourceVersion", "generation", "creationTimestamp", "ownerReferences")


@dataclass(frozen=True)
class _Shell:
    """Runs kubectl, with our plugin, as an administrator."""

    cluster: Cluster
    folder: Path

    def run(self, command: str, *objects: Object) -> subprocess.CompletedProcess[str]:
        """FILE in the command is a file with the objects."""
        file = self.folder / "manifest.json"
        file.write_text("\n".join(map(json.dumps, objects)))
        path = f"{self.cluster.kubectl.parent}:{Path(sys.executable).parent}:{os.environ['PATH']}"
        environment = {**os.environ, "PATH": path, "KUBECONFIG": str(self.cluster.admin_kubeconfig)}
        environment["KUBE_EDITOR"] = "sed -i 's/team: a/team: b/'"
        arguments = ["kubectl", *command.replace("FILE", str(file)).split()]
        return subprocess.run(arguments, env=environment, capture_output=True, text=True, check=False)

    def succeed(self, command: str, *objects: Object) -> str:
        done = self.run(command, *objects)
        assert done.returncode == 0, f"kubectl {command}: {done.stderr}"
        return done.stdout

    def back_up(self, kinds: str = _KINDS) -> list[Object]:
        """The namespace's objects as Velero restores them: pods first, and without status, identity, owner and node."""
        items = json.loads(self.succeed(f"get {kinds} -o json --show-managed-fields"))["items"]
        for item in items:
            item.pop("status", None)
            item["metadata"] = {key: value for key, value in item["metadata"].items() if key not in _STRIPPED}
            item["spec"] = {key: value for key, value in item["spec"].items() if key not in ("nodeName", "priority")}
        return sorted(items, key=lambda item: item["kind"])


@pytest.fixture(scope="module")
def vgpu(processes: VgpuCluster) -> Iterator[VgpuCluster]:
    with packing_webhook(processes.cluster):
        yield processes


@pytest.fixture
def shell(cluster: Cluster, tmp_path: Path) -> _Shell:
    return _Shell(cluster, tmp_path)


def _legacy_pod(*, cpu: str = "10m", **spec: object) -> Object:
    limits = {"nvidia.com/gpu": 1, "nvidia.com/gpumem": 4096, "nvidia.com/gpucores": 20}
    resources = {"limits": limits, "requests": {"cpu": cpu}}
    container = {"name": "main", "image": vgpu_node.IMAGE, "command": ["/bin/sh", "-c", STAY], "resources": resources}
    # `kubectl replace` fails for any pod whose manifest lacks what Kubernetes has added for the service account.
    defaults = {"serviceAccountName": "default", "automountServiceAccountToken": False}
    defaults |= {"terminationGracePeriodSeconds": 0, "schedulerName": "hami-scheduler"}
    metadata = {"name": f"v-{uuid.uuid4().hex[:8]}", "labels": {"team": "a"}}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": {**defaults, "containers": [container], **spec}}


def _share_pod(namespace: Namespace, *boxes: Box) -> Object:
    return pod(namespace.template(claim_spec(request("gpu", memory="4Gi", cores="20"))), *boxes)


def _allocated(namespace: Namespace) -> list[str]:
    """The pods that hold a claim."""
    claims = namespace.vgpu.cluster.api.get(CLAIMS)["items"]
    return sorted(user["name"] for claim in claims for user in claim["status"].get("reservedFor", ()))


def test_resized_pod_is_restored_at_its_own_size_and_doctor_names_what_is_left(namespace: Namespace, shell: _Shell) -> None:
    name = namespace.run(_share_pod(namespace))
    shell.succeed(f"vgpu resize {name} --memory 8Gi")
    generated, backup = namespace.claim_of(name)["metadata"]["name"], shell.back_up()
    namespace.clear()

    errors = shell.run("create -f FILE", *backup).stderr.splitlines()

    assert ["vgpu-manager-companions" in line and f'"{name}-vgpu-' in line for line in errors] == [True, True]
    namespace.wait_running(name)
    assert (list(namespace.slices(name).values()), list(namespace.pods()), _allocated(namespace)) == ([_SHARE], [name], [name])
    (finding,) = [
        finding for finding in json.loads(shell.run("vgpu doctor -o json").stdout)["findings"] if generated in finding["said"]
    ]
    shell.succeed(finding["advice"].split("`")[1].removeprefix("kubectl "))
    assert shell.succeed("get resourceclaims -o name").count("\n") == 1


def test_share_is_released_if_the_target_exits_before_its_extension_is_prepared(namespace: Namespace, shell: _Shell) -> None:
    name = namespace.run(_share_pod(namespace, Box(script="mkfifo /dev/shm/exit; echo {}; read line </dev/shm/exit")))
    namespace.seen(name, lines=1)
    claim, companion = json.loads(shell.succeed(f"vgpu resize {name} --memory 8Gi --dry-run -o json"))["items"]
    claim["metadata"] = {"name": claim["metadata"]["name"]}  # otherwise Kubernetes may delete it before it is allocated
    shell.run(f"exec {name} -- cp /proc/version /dev/shm/exit")
    wait_until(lambda: not _allocated(namespace), "the target has exited")

    shell.succeed("create -f FILE", claim, companion)

    wait_until(lambda: namespace.pod(companion["metadata"]["name"])["status"]["phase"] == "Succeeded", "the companion exits")
    wait_until(lambda: not _allocated(namespace), "the share is released")


def test_converted_pod_starts_if_it_is_restored_without_its_template_and_its_node(namespace: Namespace, shell: _Shell) -> None:
    name = namespace.create(_legacy_pod(nodeName="node-of-the-old-cluster"))
    backup = shell.back_up("pods")
    namespace.clear()

    shell.succeed("create -f FILE", *backup)

    namespace.wait_running(name)
    assert list(namespace.slices(name).values()) == [_SHARE]


def test_manifest_of_a_converted_and_steered_pod_can_be_applied_by_any_verb(namespace: Namespace, shell: _Shell) -> None:
    manifest = _legacy_pod(nodeName=shell.cluster.node_name)
    name = manifest["metadata"]["name"]
    shell.succeed("apply -f FILE", manifest)
    namespace.wait_running(name)
    unlabelled = manifest | {"metadata": {"name": name}}
    larger = _legacy_pod(cpu="20m", nodeName=shell.cluster.node_name) | {"metadata": manifest["metadata"]}
    steps = [
        ("apply -f FILE", manifest),
        (f"edit pod {name}", manifest),
        ("apply -f FILE", unlabelled),
        ("apply -f FILE", manifest),
        ("apply --server-side --force-conflicts -f FILE", manifest),
        (f"patch pod {name} --patch-file FILE", manifest),
        (f"patch pod {name} --type merge --patch-file FILE", manifest),
        (f"patch pod {name} --subresource status --patch-file FILE", manifest),
        ("replace -f FILE", manifest),
        ("replace --subresource resize -f FILE", manifest),
        ("apply --server-side --force-conflicts --subresource resize -f FILE", manifest),
        (f"patch pod {name} --subresource resize --patch-file FILE", larger),
        (f"debug {name} --image {vgpu_node.IMAGE} --profile baseline -- true", manifest),
    ]

    results = [(command, shell.run(command, document)) for command, document in steps]

    # Kubernetes 1.36 rejects every resize of a container with a claim.
    can_resize = not shell.cluster.version.startswith("v1.36.")
    failed = {command: done.stderr[:400] for command, done in results if done.returncode}
    assert list(failed) == [command for command, _ in steps if "resize" in command and not can_resize], failed
    after = namespace.pod(name)
    resources = after["spec"]["containers"][0]["resources"]
    assert resources == {"claims": [{"name": "main"}], "requests": {"cpu": "20m" if can_resize else "10m"}}
    assert after["metadata"]["labels"] == {
        "team": "a",
        "manager.nvidia.com/old-names": "hami",
        "manager.nvidia.com/packing": "binpack",
    }
    assert sorted(after["spec"]["affinity"]) == ["nodeAffinity", "podAffinity"]
    shell.cluster.api.create(
        f"{PODS}/{name}/eviction", {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
    )
    wait_until(lambda: not _allocated(namespace), "the evicted pod has released its share")


def test_converted_pod_can_be_recreated_and_copied_from_its_stored_form(namespace: Namespace, shell: _Shell) -> None:
    name = namespace.run(_legacy_pod())
    stored = json.loads(shell.succeed(f"get pod {name} -o json"))

    shell.succeed(f"debug {name} --copy-to copy --set-image main={vgpu_node.IMAGE} --profile baseline")
    shell.succeed("replace --force -f FILE", stored)

    namespace.wait_running(name, "copy")
    assert [list(namespace.slices(pod_name).values()) for pod_name in (name, "copy")] == [[_SHARE], [_SHARE]]
    wait_until(lambda: _allocated(namespace) == ["copy", name], "each pod holds one claim")


def test_manifest_of_a_grouped_claim_can_be_applied_by_any_verb_also_after_a_restore(namespace: Namespace, shell: _Shell) -> None:
    del namespace
    spec = claim_spec(request("gpu", memory="4Gi", cores="20", count=2), distinct="uuid")
    claim = {"apiVersion": "resource.k8s.io/v1", "kind": "ResourceClaim", "metadata": {"name": "pair"}, "spec": spec}
    template = claim | {"kind": "ResourceClaimTemplate", "spec": {"spec": spec}}
    shell.succeed("apply -f FILE", claim, template)
    backup = shell.back_up()
    commands = ("apply", "apply --server-side --force-conflicts", "replace", "replace --force")

    shell.succeed("replace --force -f FILE", *backup)
    results = [(command, shell.run(f"{command} -f FILE", claim, template)) for command in commands]
    patches = [f"patch resourceclaim pair {flags} --patch-file FILE" for flags in ("", "--type merge", "--subresource status")]
    results += [(command, shell.run(command, claim)) for command in patches]

    assert [(command, done.stderr[:400]) for command, done in results if done.returncode] == []
    assert [document["spec"] for document in shell.back_up()] == [document["spec"] for document in backup]
