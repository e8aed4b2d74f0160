"""A tenant starts a pod with the short form, and follows the advice of `recommend` and `why` as it is printed."""

import json
import os
import re
import subprocess
import sys
from contextlib import contextmanager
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
from vgpu_testkit.helm import helm
from vgpu_testkit.messages import Mentions

pytestmark = pytest.mark.usefixtures("frees_gpu_memory")

_ROLES = {"viewer": "view", "editor": "edit"}
_MEMORY, _BUDGET = "manager.nvidia.com/memory", "manager.nvidia.com/gpu-memory-budget"
_ONE_GPU = {"nvidia.com/gpu": "1"}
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


def _manifest(kind, name, limits, script=SLEEP, **fields):
    container = {"name": "main", "image": vgpu_node.IMAGE, "command": ["/bin/sh", "-c", script]}
    container["resources"] = {"limits": limits}
    labels, spec = {"app": name}, {"terminationGracePeriodSeconds": 1, "containers": [container], **fields}
    if kind == "Pod":
        return json.dumps({"apiVersion": "v1", "kind": kind, "metadata": {"name": name, "labels": labels}, "spec": spec})
    spec = {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": spec}}
    return json.dumps({"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": name}, "spec": spec})


def _only_pod(namespace, app):
    def names():
        return [name for name, pod in namespace.pods().items() if pod["metadata"].get("labels", {}).get("app") == app]

    wait_until(lambda: len(names()) == 1, f"{app} has one pod")
    (name,) = names()
    namespace.wait_running(name)
    return name


def _claim_statuses(namespace):
    """Also of the claims that the scheduler creates for `nvidia.com/gpu`, which a pod's spec does not name."""
    listed = json.loads(kubectl(namespace.vgpu.cluster, "get", "resourceclaims", "--output=json"))
    return [claim.get("status", {}) for claim in listed["items"]]


def _use(namespace, name, *, used_mib):
    (status,) = (
        status for status in _claim_statuses(namespace) if any(user["name"] == name for user in status.get("reservedFor", ()))
    )
    (allocated,) = status["allocation"]["devices"]["results"]
    number = int(allocated["device"].rpartition("-")[2])
    processes = [{"pid": namespace.processes(name)[0], "used_mib": used_mib, "sm_percent": 10}]
    namespace.vgpu.stack.node.update_nvml(lambda state: state["gpus"][number].update(processes=processes))


@pytest.fixture
def one_free_gpu(namespace):
    seven = claim_spec({"name": "gpu", "exactly": {"deviceClassName": "gpu-manager", "count": 7}})
    namespace.run(pod(namespace.template(seven), Box(script=SLEEP)))


@pytest.fixture
def budget(namespace, cluster):
    kubectl(cluster, "label", "namespace", "default", f"{_BUDGET}=70Gi")
    yield
    kubectl(cluster, "label", "namespace", "default", f"{_BUDGET}-")


@pytest.fixture
def extended_resource(cluster):
    """What components/extended-resource changes."""
    patch = partial(kubectl, cluster, "patch", "deviceclass", "gpu-manager", "--type=merge", "-p")
    patch('{"spec": {"extendedResourceName": "nvidia.com/gpu"}}')
    yield
    patch('{"spec": {"extendedResourceName": null}}')


def _commands(text):
    return re.findall("^    (kubectl .*)$", text, re.MULTILINE)


@contextmanager
def _advised(namespace, shell, manifest, *, used_mib):
    """Starts the workload `large`, and the pod `waiting` that needs its room. Yields what `recommend` then prints."""
    try:
        shell("editor", "kubectl apply -f -", manifest)
        _use(namespace, _only_pod(namespace, "large"), used_mib=used_mib)
        shell("editor", "kubectl apply -f -", _manifest("Pod", "waiting", {_MEMORY: "40Gi"}))
        namespace.wait_event("waiting", "Failed")
        recommend = partial(shell, "viewer", "kubectl vgpu recommend --min-observation 3s")
        answers = []

        def is_complete():
            answers.append(recommend())
            return re.search(rf"too large .* {used_mib / 1024:.1f} GiB", answers[-1]) and "log was not" not in answers[-1]

        wait_until(is_complete, "the claim's status has the peak, and the log was read")
        yield answers[-1].partition("Stop what is no longer needed")[0]
    finally:
        shell("editor", "kubectl delete deployment large --ignore-not-found --cascade=foreground")
        namespace.vgpu.stack.node.update_nvml(lambda state: [gpu.update(processes=[]) for gpu in state["gpus"]])


def _sizes(namespace, app):
    return [share.memory_bytes for share in namespace.slices_now(_only_pod(namespace, app)).values()]


def _complete_stalled_rollout(shell, name):
    """Makes the change of strategy that `why` names. A tenant gets it only in words, because it stops the old pod first."""
    why = partial(shell, "viewer", f"kubectl vgpu why deploy/{name}")
    wait_until(lambda: "maxSurge: 0 and maxUnavailable: 1" in why(), "why names the strategy", timeout_s=60)
    assert _commands(why()) == []
    assert shell("viewer", f"kubectl get deployment/{name} -o jsonpath={{.status.readyReplicas}}") == "1"
    patch = '{"spec":{"strategy":{"rollingUpdate":{"maxSurge":0,"maxUnavailable":1}}}}'
    shell("editor", f"kubectl patch deployment/{name} -p '{patch}'")


@pytest.mark.usefixtures("one_free_gpu")
def test_edit_of_an_oversized_pod_is_in_words_and_lets_a_pending_pod_start(namespace, shell):
    with _advised(namespace, shell, _manifest("Pod", "large", {**_ONE_GPU, _MEMORY: "60Gi"}), used_mib=3072) as printed:
        assert re.search(r"memory too large +60Gi, 10 % +3\.0 GiB, \d+ % +(\S+ +)?4Gi, 10 % +56Gi", printed)
        assert printed == Mentions("Edit by hand", "pending now: default/waiting", f"`{_MEMORY}: 4Gi`", "recreate pod large")
        assert _commands(printed) == []

        shell("editor", "kubectl replace --force -f -", _manifest("Pod", "large", {**_ONE_GPU, _MEMORY: "4Gi"}))

        namespace.wait_running("waiting")
        assert _sizes(namespace, "large") == [4 * GIB]


def _shrink_without_room(namespace, shell, limits, *, used_mib):
    """Runs the command for a Deployment whose rollout then stalls, and completes that. Returns the new size."""
    with _advised(namespace, shell, _manifest("Deployment", "large", limits), used_mib=used_mib) as printed:
        (command,) = _commands(printed)

        shell("editor", command)
        assert _wait_for_cause(shell, "deploy/large", "maxSurge: 0.*pending now: default/waiting") == []
        shell("editor", "kubectl delete pod waiting")
        _complete_stalled_rollout(shell, "large")
        shell("viewer", "kubectl rollout status deployment/large --timeout=60s")

        shell("editor", "kubectl apply -f -", _manifest("Pod", "waiting", {_MEMORY: "40Gi"}))
        namespace.wait_running("waiting")
        return _sizes(namespace, "large")


@pytest.mark.usefixtures("budget")
def test_command_that_shrinks_a_deployment_stops_nothing_within_a_full_budget(namespace, shell):
    assert _shrink_without_room(namespace, shell, {_MEMORY: "60Gi"}, used_mib=20480) == [24 * GIB]


@pytest.mark.usefixtures("one_free_gpu", "extended_resource")
def test_command_that_turns_the_last_whole_gpu_into_a_share_stops_nothing(namespace, shell):
    assert _shrink_without_room(namespace, shell, _ONE_GPU, used_mib=3072) == [4 * GIB]


def test_command_for_a_pod_that_ran_out_of_memory_grows_its_share(namespace, shell):
    shell("editor", "kubectl apply -f -", _manifest("Pod", "trainer", {_MEMORY: "8Gi"}, f"echo '{_ERROR}' >&2; {SLEEP}"))
    _use(namespace, _only_pod(namespace, "trainer"), used_mib=3072)
    why = partial(shell, "viewer", "kubectl vgpu why trainer")
    wait_until(lambda: "Its share is 8Gi, and its peak usage is 3.0 GiB" in why(), "the claim's status has the peak")

    (command,) = _commands(why())
    recommend = partial(shell, "viewer", "kubectl vgpu recommend --min-observation 1s")
    assert f"    {command}" in recommend().splitlines()
    shell("editor", command)

    assert [share.memory_bytes for share in namespace.slices_now("trainer").values()] == [11 * GIB]
    assert "The share has room for that allocation" in why()


@pytest.fixture
def taint(namespace, cluster):
    """Adds a taint when it is called. Not `nvidia.com/gpu`, which converted pods tolerate in this cluster."""
    yield partial(kubectl, cluster, "taint", "node", cluster.node_name, "dedicated=gpu:NoSchedule")
    kubectl(cluster, "patch", "node", cluster.node_name, "--type=merge", "-p", '{"spec": {"taints": null}}')


def _wait_for_cause(shell, subject, cause):
    """Waits until `why` names this cause, and returns the commands that it prints."""
    why = partial(shell, "viewer", f"kubectl vgpu why {subject}")
    wait_until(lambda: re.search(cause, why(), re.DOTALL), f"why says: {cause}", timeout_s=60)
    return _commands(why())


@pytest.mark.usefixtures("budget")
def test_advice_of_why_starts_a_rollout_despite_a_full_budget_and_a_taint(namespace, shell, taint):
    try:
        shell("editor", "kubectl apply -f -", _manifest("Deployment", "web", {_MEMORY: "60Gi"}))
        _only_pod(namespace, "web")
        # A tenant cannot read the taint, so `why` learns the toleration from another GPU pod of the namespace.
        toleration = {"key": "dedicated", "value": "gpu", "effect": "NoSchedule"}
        shell("editor", "kubectl apply -f -", _manifest("Pod", "neighbor", {_MEMORY: "1Gi"}, tolerations=[toleration]))
        _only_pod(namespace, "neighbor")
        taint()
        shell("editor", f"kubectl set resources deployment/web --limits={_MEMORY}=25Gi")

        _wait_for_cause(shell, "deploy/web", "waits for the GPU budget.* 25Gi of GPU memory, and 61Gi of 70Gi are in use")
        _complete_stalled_rollout(shell, "web")
        (command,) = _wait_for_cause(shell, "deploy/web", "Every node has a taint.*kubectl patch deployment/web")
        shell("editor", command)

        shell("viewer", "kubectl rollout status deployment/web --timeout=60s")
        assert _sizes(namespace, "web") == [25 * GIB]
    finally:
        shell("editor", "kubectl delete deployment web --ignore-not-found --cascade=foreground")


@pytest.mark.usefixtures("one_free_gpu")
def test_helm_release_gets_no_command_and_its_upgrade_follows_the_advice(namespace, shell, cluster, tmp_path):
    """Helm 4 applies on the server, so its upgrade would conflict with `kubectl set resources`."""
    (tmp_path / "templates").mkdir()
    (tmp_path / "Chart.yaml").write_text("{apiVersion: v2, name: shop, version: 1.0.0}")
    (tmp_path / "templates/web.yaml").write_text(_manifest("Deployment", "web", {_MEMORY: "{{ .Values.memory }}"}))
    run_helm = partial(helm, kubeconfig=cluster.admin_kubeconfig)
    upgrade = partial(run_helm, "upgrade", "--install", "shop", tmp_path, "--set")
    recommend = partial(shell, "viewer", "kubectl vgpu recommend --min-observation 3s")
    try:
        upgrade("memory=60Gi")
        _use(namespace, _only_pod(namespace, "web"), used_mib=3072)
        shell("editor", "kubectl apply -f -", _manifest("Pod", "waiting", {_MEMORY: "40Gi"}))
        wait_until(lambda: re.search(r"too large .* 3\.0 GiB", recommend()), "the claim's status has the peak")

        advice = recommend()
        upgrade("memory=4Gi")

        assert advice == Mentions("Edit by hand", f"`{_MEMORY}: 4Gi`", "the Helm release shop")
        # The pod that fills the other GPUs is idle, so it gets a command.
        assert [command for command in _commands(advice) if not command.startswith("kubectl delete pod/v-")] == []
        namespace.wait_running("waiting")
    finally:
        # The default waiter of Helm 4 has races with objects that are still terminating; see helm/helm#31766.
        run_helm("uninstall", "shop", "--cascade=foreground", "--wait=legacy")
        namespace.vgpu.stack.node.update_nvml(lambda state: [gpu.update(processes=[]) for gpu in state["gpus"]])
