"""A tenant starts a pod with the short form, and follows the advice of `recommend` and `why` as it is printed."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from functools import partial
from pathlib import Path

import pytest

from vgpu_simulator.cluster.vgpu.rollout import kubectl
from vgpu_simulator.node.manifests import GIB
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.vgpu.deployment import UNASKED
from vgpu_testkit.cluster.vgpu.pods import SLEEP, Box, claim_spec, pod
from vgpu_testkit.cluster.vgpu.webhook import converts_short_form
from vgpu_testkit.containerd import vgpu_node

_ROLES = {"viewer": "view", "editor": "edit"}
_ERROR = (
    "torch.OutOfMemoryError: CUDA out of memory. Tried to allocate 6.00 GiB. GPU 0 has a total capacity of 8.00 GiB of which "
    "5.00 GiB is free."
)


@pytest.fixture(scope="module")
def shell(vgpu, tmp_path_factory):
    """Runs a command line as the viewer or the editor of the namespace `default`, and returns its stdout."""
    cluster, folder = vgpu.cluster, tmp_path_factory.mktemp("tenants")
    document = json.loads(kubectl(cluster, "config", "view", "--minify", "--raw", "--output=json"))
    for user, role in _ROLES.items():
        kubectl(cluster, "create", "rolebinding", f"right-size-{user}", f"--clusterrole={role}", f"--user={user}")
        document["users"][0]["user"]["as"] = user
        (folder / user).write_text(json.dumps(document))
    kubectl(cluster, "label", "namespace", "default", f"{UNASKED}-")
    wait_until(partial(converts_short_form, cluster), "the API server calls the webhook", timeout_s=120)

    def run(user, line, stdin=""):
        path = f"{cluster.kubectl.parent}:{Path(sys.executable).parent}:{os.environ['PATH']}"
        environment = {**os.environ, "PATH": path, "KUBECONFIG": str(folder / user)}
        command = ["bash", "-o", "pipefail", "-c", line]
        done = subprocess.run(command, env=environment, input=stdin, capture_output=True, text=True, check=False)
        sys.stdout.write(f"{user}$ {line}\n{done.stderr}{done.stdout}")
        assert done.returncode == 0, done.stderr
        return done.stdout

    yield run
    kubectl(cluster, "label", "namespace", "default", f"{UNASKED}=off")
    kubectl(cluster, "delete", "rolebinding", *(f"right-size-{user}" for user in _ROLES))


def _manifest(kind, name, memory, script=SLEEP):
    container = {"name": "main", "image": vgpu_node.IMAGE, "command": ["/bin/sh", "-c", script]}
    container["resources"] = {"limits": {"manager.nvidia.com/memory": memory}}
    labels, spec = {"app": name}, {"terminationGracePeriodSeconds": 1, "containers": [container]}
    if kind == "Pod":
        return json.dumps({"apiVersion": "v1", "kind": kind, "metadata": {"name": name, "labels": labels}, "spec": spec})
    spec = {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": spec}}
    return json.dumps({"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": name}, "spec": spec})


def _only_pod(namespace, app):
    def names():
        return [name for name, one in namespace.pods().items() if one["metadata"].get("labels", {}).get("app") == app]

    wait_until(lambda: len(names()) == 1, f"{app} has one pod")
    (name,) = names()
    namespace.wait_running(name)
    return name


def _use(namespace, name, *, used_mib):
    (allocated,) = namespace.claim_of(name)["status"]["allocation"]["devices"]["results"]
    number = int(allocated["device"].removeprefix("vgpu-"))
    processes = [{"pid": namespace.processes(name)[0], "used_mib": used_mib, "sm_percent": 20}]
    namespace.vgpu.stack.node.update_nvml(lambda state: state["gpus"][number].update(processes=processes))


@pytest.mark.parametrize("kind", ["Deployment", "Pod"])
def test_command_for_an_oversized_pod_lets_a_pending_pod_start(namespace, shell, kind):
    seven = claim_spec({"name": "gpu", "exactly": {"deviceClassName": "gpu-manager", "count": 7}})
    namespace.run(pod(namespace.template(seven), Box(script=SLEEP)))
    try:
        shell("editor", "kubectl apply -f -", _manifest(kind, "large", "60Gi"))
        _use(namespace, _only_pod(namespace, "large"), used_mib=3072)
        shell("editor", "kubectl apply -f -", _manifest("Pod", "waiting", "40Gi"))
        namespace.wait_event("waiting", "FailedScheduling")
        recommend = partial(shell, "viewer", "kubectl vgpu recommend --min-observation 3s")
        wait_until(lambda: "memory too large" in recommend(), "the claim's status has the peak")

        printed = recommend()
        assert re.search(r"memory too large +60Gi, 10 % +3\.0 GiB, \d+ % +\S+ +4Gi, 10 % +56Gi", printed)
        shell("editor", next(line for line in printed.splitlines() if "kubectl set resources" in line))

        namespace.wait_running("waiting")
        assert [one.memory_bytes for one in namespace.slices_now(_only_pod(namespace, "large")).values()] == [4 * GIB]
    finally:
        shell("editor", "kubectl delete deployment large --ignore-not-found --cascade=foreground")


def test_command_for_a_pod_that_ran_out_of_memory_grows_its_share(namespace, shell):
    shell("editor", "kubectl apply -f -", _manifest("Pod", "trainer", "8Gi", f"echo '{_ERROR}' >&2; {SLEEP}"))
    _use(namespace, _only_pod(namespace, "trainer"), used_mib=3072)
    why = partial(shell, "viewer", "kubectl vgpu why trainer")
    wait_until(lambda: "its share is 8Gi, and its peak usage is 3.0 GiB" in why(), "the claim's status has the peak")

    (command,) = re.findall("11Gi fits that allocation; run `(.*)`", why())
    shell("editor", command)

    assert [one.memory_bytes for one in namespace.slices_now("trainer").values()] == [11 * GIB]
    assert "the share has room for that allocation" in why()
