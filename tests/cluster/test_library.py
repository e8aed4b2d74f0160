"""A node switches to an external enforcement library, loses it together with its image, and returns to the built-in one."""

import hashlib
import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from vgpu_simulator.cluster.vgpu import rollout
from vgpu_simulator.cluster.vgpu.rollout import PODS
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster import library_image
from vgpu_testkit.cluster.vgpu.deployment import overlay
from vgpu_testkit.cluster.vgpu.pods import SLEEP, Box, Namespace, claim_spec, pod, request
from vgpu_testkit.cluster.vgpu.services import VgpuCluster
from vgpu_testkit.node import external_library

_ASKED = claim_spec(request("gpu", memory="1Gi", cores="10"))
_WHOLE = {"devices": {"requests": [{"name": "gpu", "exactly": {"deviceClassName": "gpu-manager"}}]}}
_INSTALLER = ("daemonset/vgpu-library", "-n", rollout.NAMESPACE)
_RECOVERY_S = 180.0  # the scheduler tries a pod again when the slices change
_FILLED_MIB = 512  # in steps of 256 MiB, beside a context of 300


def test_pods_keep_their_library_and_limit_through_a_switch_and_back(namespace: Namespace, tmp_path: Path) -> None:
    vgpu, used = namespace.vgpu, namespace.template(_ASKED)
    builtin = _digest((vgpu.stack.node.manager_dir / "skeleton/builtin/libvgpu-control.so").read_bytes()), _FILLED_MIB
    external = _digest(external_library.library()), _FILLED_MIB
    before = namespace.run(pod(used))

    with _external_library(vgpu, tmp_path):
        during = namespace.run(pod(used))

        assert [_library_and_fill(namespace, name) for name in (before, during)] == [builtin, external]
        _check_only_whole_gpus_are_allocated_while_it_is_missing(namespace, running=(before, during))

    after = namespace.run(pod(used))
    assert [_library_and_fill(namespace, name) for name in (before, during, after)] == [builtin, external, builtin]


@contextmanager
def _external_library(vgpu: VgpuCluster, folder: Path) -> Iterator[None]:
    cluster = vgpu.cluster
    library_image.import_library_image(cluster.machine)
    try:
        rollout.install(cluster, overlay(folder / "overlay", components=["library-set"]))
        vgpu.settle()
        yield
    finally:
        rollout.kubectl(cluster, "delete", "--ignore-not-found", "--cascade=foreground", *_INSTALLER)
        rollout.install(cluster, rollout.PLAYGROUND)
        vgpu.settle()


def _check_only_whole_gpus_are_allocated_while_it_is_missing(namespace: Namespace, *, running: tuple[str, ...]) -> None:
    vgpu = namespace.vgpu
    _set_library_image(vgpu, "missing:1", pull_policy="Never")
    (vgpu.stack.node.manager_dir / "libvgpu-control.so").unlink()
    wait_until(lambda: _kept_away(vgpu) == {"vgpu"}, "the shares are tainted, and nothing else is")
    wait_until(lambda: any("VgpuLimitsNotKept" in line for line in vgpu.cluster.api.events("default")), "the node is told")

    waiting = namespace.create(pod(namespace.template(_ASKED)))
    namespace.wait_event(waiting, "cannot allocate all claims")
    whole = namespace.run(pod(namespace.template(_WHOLE), Box(script=SLEEP)))

    # The scheduler still knows of the shares that run.
    assert f"v{_device(namespace, whole)}" not in [_device(namespace, name) for name in running]
    assert {namespace.pod(name)["status"]["phase"] for name in running} == {"Running"}
    (ours,) = vgpu.cluster.api.get(PODS)["items"]
    ready = f"/api/v1/namespaces/vgpu-manager/pods/{ours['metadata']['name']}:9401/proxy/readyz"
    rollout.kubectl(vgpu.cluster, "get", "--raw", ready)  # fails unless the status is 200
    assert all(status["ready"] for status in ours["status"]["containerStatuses"])

    _set_library_image(vgpu, library_image.NAME, pull_policy="IfNotPresent")

    wait_until(lambda: _kept_away(vgpu) == set(), "the shares are published again", timeout_s=120)
    vgpu.cluster.api.wait_for(
        f"/api/v1/namespaces/default/pods/{waiting}",
        lambda found: bool(found["status"].get("phase") == "Running"),
        timeout_s=_RECOVERY_S,
    )


def _library_and_fill(namespace: Namespace, name: str) -> tuple[str, int]:
    """Returns the digest of the container's library, and the MiB that a new CUDA process gets."""
    digest, _ = namespace.inside(name, "sha256sum", "/etc/vgpu-manager/driver/libvgpu-control.so").split()
    return digest, int(namespace.inside(name, "sh", "-c", "echo fill | cuda-shell"))


def _digest(library: bytes) -> str:
    return hashlib.sha256(library).hexdigest()


def _device(namespace: Namespace, name: str) -> str:
    (result,) = namespace.claim_of(name)["status"]["allocation"]["devices"]["results"]
    return str(result["device"])


def _kept_away(vgpu: VgpuCluster) -> set[str]:
    """The kinds of the devices whose limits would not hold."""
    tainted = [device for device in vgpu.devices() for taint in device.get("taints", []) if "limits-not-kept" in taint["key"]]
    return {device["name"].partition("-")[0] for device in tainted}


def _set_library_image(vgpu: VgpuCluster, image: str, *, pull_policy: str) -> None:
    spec = {"initContainers": [{"name": "library-set", "image": image, "imagePullPolicy": pull_policy}]}
    rollout.kubectl(vgpu.cluster, "patch", *_INSTALLER, "-p", json.dumps({"spec": {"template": {"spec": spec}}}))
