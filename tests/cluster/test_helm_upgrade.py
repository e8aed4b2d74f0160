"""The last release's chart is upgraded to this one and rolled back, under running and waiting pods.

node-b serves memory-only shares. All other pods run on the first node.
"""

import json
import os
import signal
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

import pytest

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu.rollout import kubectl
from vgpu_simulator.node.manifests import GIB
from vgpu_simulator.polling import wait_until
from vgpu_state import __version__
from vgpu_testkit import manual
from vgpu_testkit.cluster.one_node.borrowing import PROGRAM
from vgpu_testkit.cluster.retries import create_retrying
from vgpu_testkit.cluster.shell import paste
from vgpu_testkit.cluster.vgpu import releases
from vgpu_testkit.cluster.vgpu.deployment import kubectl_vgpu
from vgpu_testkit.cluster.vgpu.pods import SCRIPT, SLEEP, TEMPLATES, Box, Namespace, claim_spec, only, pod, request, slices_in
from vgpu_testkit.cluster.vgpu.releases import NAMESPACE, SIMULATED_GPU_SETUP, SIMULATED_NODE, Release
from vgpu_testkit.cluster.vgpu.webhook import converts_short_form
from vgpu_testkit.compatibility import dmem_node
from vgpu_testkit.compatibility import release as last_release
from vgpu_testkit.compatibility.cuda_worker import evaluate, evaluate_in_new_process, worker_pod
from vgpu_testkit.compatibility.libraries import library_of, released_library, todays_library
from vgpu_testkit.compatibility.server import server_pod
from vgpu_testkit.containerd.vgpu_node import Slice
from vgpu_testkit.helm import CHART
from vgpu_testkit.messages import Mentions
from vgpu_testkit.node.mig_driver import MigDriver
from vgpu_testkit.sharing import config, mps, time_slicing
from vgpu_testkit.used_machine.scene import IMAGE

UPGRADE = "docs/operate/upgrade.md"
LIMITS = [Slice(memory_bytes=4 * GIB, cores_percent=20)]
MIG_GPU = 7
ROUTES = ("plain", "pitch", "managed", "host-managed", "async", "pool", "vmm", "graph", "array", "array-2d", "heap")
OK, OUT_OF_MEMORY = 0, 2
TEAM_PODS = "/api/v1/namespaces/team/pods"
VALUES = (
    SIMULATED_NODE,
    SIMULATED_GPU_SETUP,
    *dmem_node.VALUES,
    "--set=webhook.replicas=1,podLabels.team=gpu,components.gpu-setup=true,components.mps=true,featureGates.DynamicMIG=true",
    "--set=components.borrowing=true,selfTest.memory=8Gi",  # 8Gi do not fit beside the loan
)


@pytest.fixture
def old_chart(short_dir: Path) -> Path:
    return last_release.write_chart(short_dir / "release")


@pytest.fixture
def cluster(cluster_with: Callable[..., Cluster]) -> Iterator[Cluster]:
    """A cluster of its own, because a node cannot leave one."""
    with ExitStack() as stack:
        yield cluster_with(stack)


@pytest.fixture
def workloads(old_chart: Path, cluster: Cluster, native: Path, short_dir: Path) -> Iterator[Namespace]:
    """The default namespace, on labelled GPU nodes that have the images of both releases. Nothing is installed."""
    with dmem_node.dmem_node(cluster, native, short_dir) as node_b, releases.uninstalled_node(cluster, native) as namespace:
        for machine in (cluster.machine, node_b):
            last_release.tag_images(machine)
        node = namespace.vgpu.stack.node
        node.partition_gpu(MigDriver(node).gpus[MIG_GPU])
        yield Namespace(vgpu=replace(namespace.vgpu, shares=7 + 8))
        kubectl(cluster, "delete", "pods", "--all", "--namespace=team")


@pytest.mark.timeout(900)
@pytest.mark.parametrize(("major", "way"), [(3, "--reuse-values"), (4, "manual")])
def test_running_pods_lose_nothing_in_an_upgrade_and_a_rollback(
    cluster: Cluster, workloads: Namespace, old_chart: Path, native: Path, major: int, way: str
) -> None:
    release = Release(cluster, major)
    release.helm("install", old_chart, "--create-namespace", "--wait=legacy" if major == 4 else "--wait", *VALUES)
    _wait_active(workloads, last_release.VERSION)
    borrower = _run_borrower(workloads)
    old, old_devices = _run_share(workloads), _run_devices(workloads)
    filling = {borrower: "holds 74000 of 79872"} | _run_filling(workloads)
    _fill_budget(cluster)
    before, written = {old: _state(workloads, old)}, releases.written_by_webhook(cluster)
    set_up = _set_up(workloads, old_devices)
    released, today = released_library(), todays_library()
    libraries = {old: released, borrower: released}
    assert _libraries(workloads, libraries) == libraries

    if way == "manual":
        tested = _paste(cluster, "helm upgrade")
    else:
        release.helm("upgrade", CHART, "--wait", way)
        tested = release.helm("test", "--logs")

    assert tested == Mentions("PASS  above-limit")
    _wait_active(workloads, __version__)
    assert _libraries(workloads, libraries) == libraries
    assert {name: _state(workloads, name) for name in before} == before
    assert _set_up(workloads, old_devices) == set_up
    assert releases.written_by_webhook(cluster) == written
    _assert_limits_held(workloads, filling, borrower)
    _add_waiting(cluster, "fourth")
    assert _make_room(cluster, "first") == {"second": "Running", "third": "Pending", "fourth": "Pending"}
    kubectl(cluster, "label", "pod", old, "upgraded=true")
    _release_devices(workloads, old_devices)
    new, new_devices = _run_share(workloads), _run_devices(workloads)
    filling |= _run_filling(workloads)
    before[new], set_up = _state(workloads, new), _set_up(workloads, new_devices)
    assert [_request_of(workloads, name) for name in (old, new)] == ["vgpu/spread-1", "vgpu/spread-1"]
    _assert_new_server_gets_its_share(workloads, native)
    terminated, kept = _run_resized_workers(workloads)
    libraries |= {new: today, kept: today}
    assert _libraries(workloads, [*libraries, terminated]) == libraries | {terminated: today}
    assert _terminate(workloads, terminated) == 128 + signal.SIGTERM

    if way == "manual":
        _paste(cluster, "helm rollback")
    else:
        release.helm("rollback", "--wait")

    _wait_active(workloads, last_release.VERSION)
    assert release.helm("test", "--logs") == Mentions("PASS  above-limit")
    assert {name: _state(workloads, name) for name in before} == before
    assert _set_up(workloads, new_devices) == set_up
    assert releases.written_by_webhook(cluster) == written
    _assert_limits_held(workloads, filling, borrower)
    _assert_worker_shares_its_limit_with_a_new_process(workloads, kept)
    assert _make_room(cluster, "second") == {"third": "Running", "fourth": "Pending"}
    assert _make_room(cluster, "third") == {"fourth": "Running"}
    _release_devices(workloads, new_devices)
    last = _run_share(workloads)
    assert _request_of(workloads, last) == "vgpu/spread-1"
    assert _libraries(workloads, [*libraries, last]) == libraries | {last: released}


def _paste(cluster: Cluster, command: str) -> str:
    """Runs the manual's block, with the option that its text gives for the component `mps`, and the size of `helm test`'s share.

    A share that fits beside the loan would lower the borrower's limit while the self-test runs.
    """
    step = manual.step_with(UPGRADE, command)
    script = step.script.replace("--wait", "--wait=legacy").replace("selftest", "selftest --memory=8Gi")
    return paste(cluster, replace(step, script=script))


def _run_share(workloads: Namespace) -> str:
    """A pod with the short form, which spreads."""
    wait_until(lambda: converts_short_form(workloads.vgpu.cluster), "the API server calls the webhook", timeout_s=120)
    document = pod({})
    document["metadata"]["annotations"] = {"manager.nvidia.com/gpu-policy": "spread"}
    del document["spec"]["resourceClaims"]
    limits = {"manager.nvidia.com/memory": "4Gi", "manager.nvidia.com/cores": "20"}
    document["spec"]["containers"][0]["resources"] = {"limits": limits}
    name = workloads.run(document)
    assert list(workloads.slices(name).values()) == LIMITS
    return name


def _run_borrower(workloads: Namespace) -> str:
    """A pod that holds 74000 MiB with a share of 4Gi, on the GPU that the scheduler tries first.

    It leaves enough compute there for the self-test, but not for the other shares.
    """
    api, spec = workloads.vgpu.cluster.api, claim_spec(only(request("gpu", memory="4Gi", cores="90"), "minor == 0"))
    maximum = {"annotations": {"manager.nvidia.com/max-memory": "78Gi"}}
    api.create(TEMPLATES, {"metadata": {"name": "borrower"}, "spec": {"metadata": maximum, "spec": spec}})
    return _run_cuda(workloads, _cuda_pod({"resourceClaimTemplateName": "borrower"}, 74000))


def _run_filling(workloads: Namespace) -> dict[str, str]:
    """Runs a share and a memory-only share that keep trying to exceed their limits. Returns what each must print, by pod.

    The share joins the first one that has spread. On a GPU of its own, it would leave none for the pods that select GPU 6.
    """
    share = _cuda_pod(workloads.template(claim_spec(only(request("gpu", memory="4Gi", cores="20"), "minor == 1"))), 9000)
    exactly = {"deviceClassName": "vgpu-memory-only", "capacity": {"requests": {"memory": "6Gi"}}}
    memory_only = _cuda_pod(workloads.template(claim_spec({"name": "gpu", "exactly": exactly})), 9000)
    memory_only["spec"]["containers"][0]["resources"]["limits"] = {"memory": "256Mi"}
    return {
        _run_cuda(workloads, share): "holds 4096 of 4096",
        _run_cuda(workloads, dmem_node.with_driver_limit(memory_only)): "holds 6144 of 6144",
    }


def _cuda_pod(used: dict[str, str], mib: int) -> Object:
    """A pod whose one CUDA process tries to grow to this size twice a second, and prints what it holds each time."""
    document = pod(used)
    script = f'while echo {mib}; do sleep 0.5; done | python -c "$0"'
    document["spec"]["containers"][0] |= {"image": IMAGE, "command": ["sh", "-c", script, PROGRAM]}
    return document


def _run_cuda(workloads: Namespace, document: Object) -> str:
    name = workloads.run(document)
    wait_until(lambda: _holdings(workloads, name), f"{name} has allocated")
    return name


def _holdings(workloads: Namespace, name: str) -> list[str]:
    return [line for line in workloads.vgpu.cluster.api.log("default", name).splitlines() if line.startswith("holds")]


def _assert_limits_held(workloads: Namespace, expected: dict[str, str], borrower: str) -> None:
    """Each first process still runs, and has had the same memory and limit at each attempt. A new process also sees the loan."""
    counts = {name: len(_holdings(workloads, name)) for name in expected}
    wait_until(lambda: all(len(_holdings(workloads, name)) > count for name, count in counts.items()), "each has tried again")
    assert {name: set(_holdings(workloads, name)) for name in expected} == {name: {line} for name, line in expected.items()}
    assert {status["restartCount"] for name in expected for status in workloads.pod(name)["status"]["containerStatuses"]} == {0}
    for name in (name for name in expected if workloads.pod(name)["spec"]["nodeName"] == "node-b"):
        assert dmem_node.written_limits(workloads.vgpu.cluster, name) == [6 * GIB]
    assert workloads.inside(borrower, "python", "-c", PROGRAM, "0") == Mentions("holds 300 of 79872")


def _libraries(workloads: Namespace, names: Iterable[str]) -> dict[str, str]:
    return {name: library_of(workloads, name) for name in names}


def _assert_new_server_gets_its_share(workloads: Namespace, native: Path) -> None:
    """The graph has twelve live allocations of 512 MiB. The kernel's frame of 24 KiB takes about as much on an H100."""
    used = workloads.template(claim_spec(only(request("gpu", memory="4Gi", cores="30"), "minor == 6")))
    name = workloads.run(server_pod(used, native))
    large_work = "launch_graph(step_of(*[512] * 12)), launch(function_of(ptx(frame=24 << 10))), error(call, 'cuCtxSynchronize')"

    assert 12 <= evaluate(workloads, name, "longest_light_request_ms()") <= 18
    assert 27 <= evaluate(workloads, name, "busy_percent()") <= 33
    assert evaluate(workloads, name, large_work) == [OUT_OF_MEMORY, OUT_OF_MEMORY, OK]
    kubectl_vgpu(workloads.vgpu.cluster, "resize", name, "--memory", "16Gi")
    assert evaluate(workloads, name, large_work) == [OK, OK, OK]
    workloads.delete(name, grace_s=1)


def _run_resized_workers(workloads: Namespace) -> list[str]:
    """Runs two workers that fill 4Gi by each route, and then 8Gi after a resize. Their contexts take 256 MiB.

    They have a GPU to themselves, because a resize needs unallocated compute.
    """
    used = workloads.template(claim_spec(only(request("gpu", memory="4Gi", cores="20"), "minor == 6")))
    names = [workloads.create(worker_pod(used)) for _ in range(2)]
    workloads.wait_running(*names)
    for name in names:
        _assert_each_route_fills(workloads, name, free_mib=3840, total_mib=4096)
        kubectl_vgpu(workloads.vgpu.cluster, "resize", name, "--memory", "8Gi")
        _assert_each_route_fills(workloads, name, free_mib=7936, total_mib=8192)
    return names


def _assert_each_route_fills(workloads: Namespace, name: str, *, free_mib: int, total_mib: int) -> None:
    steps = (
        f"error(allocate, route, {free_mib + 2})",
        f"(held := allocate(route, {free_mib})) and memory()",
        "error(allocate, 'plain', 2)",
        "free(held) or memory()",
    )
    seen = evaluate(workloads, name, f"{{route: [{', '.join(steps)}] for route in {ROUTES}}}")
    assert seen == {route: [OUT_OF_MEMORY, [0, total_mib], OUT_OF_MEMORY, [free_mib, total_mib]] for route in ROUTES}


def _terminate(workloads: Namespace, name: str) -> int:
    """Sends SIGTERM while the worker holds memory and waits for input. Returns the container's exit code."""
    assert evaluate(workloads, name, "error(allocate, 'plain', 1024)") == OK
    os.kill(workloads.processes(name)[0], signal.SIGTERM)
    wait_until(lambda: workloads.pod(name)["status"]["phase"] != "Running", f"{name} has exited")
    (status,) = workloads.pod(name)["status"]["containerStatuses"]
    return status["state"]["terminated"]["exitCode"]


def _assert_worker_shares_its_limit_with_a_new_process(workloads: Namespace, name: str) -> None:
    _assert_each_route_fills(workloads, name, free_mib=7936, total_mib=8192)
    assert evaluate(workloads, name, "error(allocate, 'plain', 4096)") == OK
    attempts = "memory(), error(allocate, 'plain', 3586), error(allocate, 'plain', 3584)"
    assert evaluate_in_new_process(workloads, name, attempts) == [[3584, 8192], OUT_OF_MEMORY, OK]


def _fill_budget(cluster: Cluster) -> None:
    """Gives the namespace `team` a budget for one pod. `first` runs, and `second` and `third` wait."""
    kubectl(cluster, "create", "namespace", "team")
    kubectl(cluster, "label", "namespace", "team", "manager.nvidia.com/gpu-memory-budget=8Gi")
    create_retrying(cluster.api, TEAM_PODS, _team_pod("first"))
    kubectl(cluster, "wait", "pod/first", "--namespace=team", "--for=condition=Ready", "--timeout=90s")
    for name in ("second", "third"):
        _add_waiting(cluster, name)


def _team_pod(name: str) -> Object:
    document = pod({}, Box(script=SLEEP), grace_s=1) | {"metadata": {"name": name}}
    del document["spec"]["resourceClaims"]
    document["spec"]["containers"][0]["resources"] = {
        "limits": {"manager.nvidia.com/memory": "6Gi", "manager.nvidia.com/cores": "20"}
    }
    return document


def _add_waiting(cluster: Cluster, name: str) -> None:
    create_retrying(cluster.api, TEAM_PODS, _team_pod(name))
    events = ("events", "--namespace=team", f"--for=pod/{name}")
    wait_until(lambda: "namespace team is limited to 8Gi" in kubectl(cluster, *events), f"{name} waits for the budget")


def _make_room(cluster: Cluster, running: str) -> dict[str, str]:
    """Deletes the team's only running pod. Returns the phase of each other pod, once one of them runs."""

    def phases() -> dict[str, str]:
        return {pod["metadata"]["name"]: pod["status"]["phase"] for pod in cluster.api.get(TEAM_PODS)["items"]}

    assert [name for name, phase in phases().items() if phase != "Pending"] == [running]
    kubectl(cluster, "delete", "pod", running, "--namespace=team")
    wait_until(lambda: "Running" in phases().values(), "a waiting pod has started", timeout_s=120)
    return phases()


def _request_of(workloads: Namespace, name: str) -> str:
    (result,) = workloads.claim_of(name)["status"]["allocation"]["devices"]["results"]
    return result["request"]


def _run_devices(workloads: Namespace) -> str:
    """A pod with a dynamic MIG device, a time-sliced GPU and a GPU with MPS."""
    requests = [{"name": name, "exactly": {"deviceClassName": "gpu-manager"}} for name in ("sliced", "served")]
    requests.append(only({"name": "mig", "exactly": {"deviceClassName": "mig-manager"}}, "profile == '1g.10gb'"))
    entries = [config(time_slicing("Long"), "sliced"), config(mps(), "served")]
    used = workloads.template({"devices": {"requests": requests, "config": entries}})
    name = workloads.run(pod(used, *(Box(name=asked["name"], uses=(asked["name"],), script=SLEEP) for asked in requests)))
    assert _changes(workloads) == (1, ["Long"], 1)
    return name


def _release_devices(workloads: Namespace, name: str) -> None:
    workloads.delete(name, grace_s=1)
    wait_until(lambda: _changes(workloads) == (0, [], 0), "this version has undone what the other one set up")


def _changes(workloads: Namespace) -> tuple[int, list[str], int]:
    """The number of MIG instances, the time slices that are not the default, and the number of GPUs in exclusive mode."""
    driver = MigDriver(workloads.vgpu.stack.node)
    return len(driver.instances()), driver.changed_time_slices(), driver.count_exclusive_gpus()


def _set_up(workloads: Namespace, name: str) -> Object:
    """What must not change for the pod of `_run_devices`."""
    return {
        "containers": [(status["containerID"], status["state"]) for status in workloads.pod(name)["status"]["containerStatuses"]],
        "changes": _changes(workloads),
        "instances": MigDriver(workloads.vgpu.stack.node).instances(),
        "daemon": workloads.inside(name, "sh", "-c", "ls -i $CUDA_MPS_PIPE_DIRECTORY/control", container="served"),
    }


def _wait_active(workloads: Namespace, version: str) -> None:
    """Waits until the webhook and three DaemonSets have only pods of this version, with the label from the first values."""
    pods = f"/api/v1/namespaces/{NAMESPACE}/pods?labelSelector=app.kubernetes.io/name notin (vgpu-mps,vgpu-test)"

    def running() -> list[tuple[str, str]]:
        found = workloads.vgpu.cluster.api.get(pods.replace(" ", "+"))["items"]
        found = [pod for pod in found if pod["metadata"]["ownerReferences"][0]["kind"] != "Job"]
        return [(pod["spec"]["containers"][0]["image"].split(":")[-1], pod["metadata"]["labels"]["team"]) for pod in found]

    wait_until(lambda: running() == [(version, "gpu")] * 7, f"only the pods of {version} are left", timeout_s=120)
    workloads.vgpu.settle()


def _state(workloads: Namespace, name: str) -> Object:
    """What must not change for a pod, including the limits of a process that registers now."""
    known = workloads.recorded(name)
    seen = json.loads(workloads.inside(name, "sh", "-c", f"{SCRIPT}true").splitlines()[-1])
    assert set(seen["pids"]) - set(known)
    (status,) = workloads.pod(name)["status"]["containerStatuses"]
    return {
        "container": (status["containerID"], status["restartCount"], status["state"]),
        "allocation": workloads.claim_of(name)["status"]["allocation"],
        "limits": slices_in(seen),
    }
