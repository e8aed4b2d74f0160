"""A node whose enforcement library is missing, as is its image, until the installer can run."""

from __future__ import annotations

import json

from vgpu_simulator.cluster.vgpu import rollout
from vgpu_simulator.cluster.vgpu.rollout import PODS
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.vgpu.pods import SLEEP, Box, Namespace, claim_spec, pod, request
from vgpu_testkit.cluster.vgpu.services import VgpuCluster

_ASKED = claim_spec(request("gpu", memory="1Gi", cores="10"))
_WHOLE = {"devices": {"requests": [{"name": "gpu", "exactly": {"deviceClassName": "gpu-manager"}}]}}
_INSTALLER = ("daemonset/vgpu-library", "-n", rollout.NAMESPACE)
_RECOVERY_S = 180.0  # the scheduler tries a pod again when the slices change


def _is_ready(vgpu: VgpuCluster) -> bool:
    (found,) = vgpu.cluster.api.get(PODS)["items"]
    return all(status["ready"] for status in found["status"]["containerStatuses"])


def _kept_away(vgpu: VgpuCluster) -> set[str]:
    """The kinds of the devices whose limits would not hold."""
    tainted = [device for device in vgpu.devices() for taint in device.get("taints", []) if "limits-not-kept" in taint["key"]]
    return {device["name"].partition("-")[0] for device in tainted}


def _set_library_image(vgpu: VgpuCluster, image: str, *, pull_policy: str) -> None:
    spec = {"initContainers": [{"name": "library-set", "image": image, "imagePullPolicy": pull_policy}]}
    rollout.kubectl(vgpu.cluster, "patch", *_INSTALLER, "-p", json.dumps({"spec": {"template": {"spec": spec}}}))


def test_node_without_the_library_allocates_only_whole_gpus_until_it_is_installed(namespace: Namespace) -> None:
    vgpu = namespace.vgpu
    user = namespace.run(pod(namespace.template(_ASKED)))
    (shared,) = namespace.claim_of(user)["status"]["allocation"]["devices"]["results"]
    library = vgpu.stack.node.manager_dir / "libvgpu-control.so"
    _set_library_image(vgpu, "missing:1", pull_policy="Never")
    library.unlink()
    try:
        wait_until(lambda: _kept_away(vgpu) == {"vgpu"}, "the shares are tainted, and nothing else is")
        wait_until(lambda: any("VgpuLimitsNotKept" in line for line in vgpu.cluster.api.events("default")), "the node is told")
        waiting = namespace.create(pod(namespace.template(_ASKED)))
        namespace.wait_event(waiting, "cannot allocate all claims")
        whole = namespace.run(pod(namespace.template(_WHOLE), Box(script=SLEEP)))
        (alone,) = namespace.claim_of(whole)["status"]["allocation"]["devices"]["results"]
        assert alone["device"] != shared["device"].removeprefix("v")  # the scheduler still knows of the share that runs
        assert namespace.pod(user)["status"]["phase"] == "Running"
        (ours,) = vgpu.cluster.api.get(PODS)["items"]
        ready = f"/api/v1/namespaces/vgpu-manager/pods/{ours['metadata']['name']}:9401/proxy/readyz"
        rollout.kubectl(vgpu.cluster, "get", "--raw", ready)  # fails unless the status is 200
        assert _is_ready(vgpu)
    finally:
        _set_library_image(vgpu, "ghcr.io/coldzerofear/vgpu-manager-dra-driver:latest", pull_policy="IfNotPresent")
        rollout.kubectl(vgpu.cluster, "rollout", "status", *_INSTALLER, "--timeout=120s")

    wait_until(lambda: _kept_away(vgpu) == set(), "the shares are offered again")
    vgpu.cluster.api.wait_for(
        f"/api/v1/namespaces/default/pods/{waiting}",
        lambda found: bool(found["status"].get("phase") == "Running"),
        timeout_s=_RECOVERY_S,
    )
