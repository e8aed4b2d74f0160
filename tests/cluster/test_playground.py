"""`make playground` as its user meets it: it comes up by itself, its commands work, and Ctrl-C leaves nothing."""

import json
import os
import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from itertools import product
from pathlib import Path

import pytest

from vgpu_simulator.host import cgroup_trees
from vgpu_simulator.polling import wait_until
from vgpu_testkit import manual
from vgpu_testkit.logs.pod_logs import watch_pods
from vgpu_testkit.messages import Mentions
from vgpu_testkit.node import external_library

_ROOT = Path(__file__).parents[2]
_ENVIRONMENT = _ROOT / "build/playground/env"
_QUICKSTART = "docs/quickstart.md"


@pytest.fixture(scope="module")
def playground(native: Path) -> Iterator[tuple[subprocess.Popen[str], str]]:
    """The playground with two nodes, and what it has printed until it was ready."""
    del native
    environment = {**os.environ, "PYTHONPATH": f"{_ROOT}/playground"}
    command = [sys.executable, "-m", "vgpu_playground", "2"]
    with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        words = ""
        while (line := process.stdout.readline()) and "Ctrl-C" not in line:
            words += line
        with watch_pods(_folder()), watch_pods(_folder() / "1"):
            yield process, words
        if process.poll() is None:
            process.send_signal(signal.SIGINT)


def _type(command: str, *, expected: int = 0) -> str:
    done = subprocess.run(["bash", "-c", f"source {_ENVIRONMENT} && {command}"], capture_output=True, text=True, check=False)
    assert done.returncode == expected, done.stdout + done.stderr
    return done.stdout


def _folder() -> Path:
    return Path(re.findall(r"KUBECONFIG=(\S+)", _ENVIRONMENT.read_text())[0]).parent


def _selftest_objects(where: str = "-A") -> str:
    return _type(f"kubectl get jobs,pods,resourceclaims {where} -l app.kubernetes.io/name=vgpu-selftest -o name")


def _interrupt_selftest(namespace: str, number: signal.Signals, options: str = "") -> int:
    """Signals a self-test once it has its objects; Ctrl-C goes to the whole process group. Returns the exit code."""
    _type(f"kubectl create namespace {namespace} && kubectl label namespace {namespace} manager.nvidia.com/webhook=off")
    command = f"source {_ENVIRONMENT} && exec kubectl vgpu selftest -n {namespace} --memory 900Gi {options}"
    with subprocess.Popen(["env", "--default-signal=INT", "bash", "-c", command], start_new_session=True) as process:
        wait_until(lambda: len(_selftest_objects(f"-n {namespace}").split()) == 3, "the self-test has its objects")
        (os.killpg if number == signal.SIGINT else os.kill)(process.pid, number)
    return process.returncode


def test_each_command_that_the_playground_names_works(playground: tuple[subprocess.Popen[str], str]) -> None:
    _, words = playground
    assert "2 nodes, each with eight simulated H100 GPUs" in words

    printed = {command: _type(command) for command in re.findall(r"^  (kubectl .*?) +#", words, re.M)}

    assert len(printed) == 6
    pods = [line.split()[:3] for line in printed["kubectl get pods"].splitlines()[1:]]
    assert [(name, ready, status) for name, ready, status in pods] == [
        ("cache", "1/1", "Running"),
        ("mig-1g", "1/1", "Running"),
        ("model", "1/1", "Running"),
        ("notebook", "1/1", "Running"),
        ("trainer", "1/1", "Running"),
        ("whole", "1/1", "Running"),
        ("worker", "2/2", "Running"),
    ]
    assert "MiB /   8192MiB" in printed["kubectl exec notebook -- nvidia-smi"]
    assert printed["kubectl get pods -n vgpu-manager"].count("4/4") == 2
    assert "default/notebook" in printed["kubectl vgpu top"]
    report = re.sub(r"reports [1-9]\d* %", "reports N %", re.sub("node-[ab]", "NODE", printed["kubectl vgpu selftest"]))
    report = re.sub("(capture|process-list) .*", r"\1", report)  # the first is long, and the second has times
    assert report.splitlines() == [
        "PASS  pod                 runs on NODE with a 2048 MiB share",
        "PASS  cuda                created a context on Simulated H100 80GB HBM3; no real GPU is tested",
        "PASS  memory-shown        CUDA reports 2048 MiB total, 1748 MiB free",
        "PASS  below-limit         allocated 256 MiB",
        "PASS  above-limit         with 256 MiB allocated, another 1794 MiB was rejected",
        "PASS  second-process      with 320 MiB in two processes, another 1492 MiB was rejected",
        "PASS  monitor             reports 922 MiB of 2048 MiB in 2 processes",
        "PASS  memory-counted      the context takes 300 MiB; free memory fell by 256 MiB after allocating 256 MiB",
        "PASS  share-usable        allocated 1680 MiB at once, with 1748 MiB free",
        "PASS  route-plain         allocated 1680 MiB; 128 MiB + 1680 MiB was rejected",
        "PASS  route-pitch         allocated 1680 MiB; 128 MiB + 1680 MiB was rejected",
        "PASS  route-managed       allocated 1680 MiB; 128 MiB + 1680 MiB was rejected",
        "PASS  route-host-managed  allocated 1680 MiB; 128 MiB + 1680 MiB was rejected",
        "PASS  route-async         allocated 1680 MiB; 128 MiB + 1680 MiB was rejected",
        "PASS  route-pool          allocated 1680 MiB; 128 MiB + 1680 MiB was rejected",
        "PASS  route-pool-reuse    reused 1040 MiB that a pool had cached",
        "PASS  route-vmm           allocated 1680 MiB; 128 MiB + 1680 MiB was rejected",
        "PASS  route-array         allocated 1680 MiB; 128 MiB + 1680 MiB was rejected",
        "PASS  route-array-2d      allocated 1680 MiB; 128 MiB + 1680 MiB was rejected",
        "PASS  route-graph         allocated 1680 MiB; 128 MiB + 1680 MiB was rejected",
        "SKIP  runtime             not answered: no libcudart was found",
        "PASS  own-pid             NVML counts 300 MiB for the process, found by getpid",
        "PASS  pool-growth         without synchronizing, NVML showed 128 MiB of 128 MiB; more than the share was rejected",
        "PASS  capture",
        "PASS  denied-context      a further context in a full share was rejected, and left 0 MiB",
        "PASS  graph-reuse         two graphs of 1040 MiB in turn took 1040 MiB",
        "PASS  imported-memory     importing 864 MiB added 0 MiB; half of the rest was allowed",
        "PASS  process-list",
        "SKIP  compute-short       not answered: it would load the whole GPU",
        "SKIP  compute-gaps        not answered: it would load the whole GPU",
        "SKIP  compute-shared      not answered: it would load the whole GPU",
        "PASS  utilization         the monitor reports N % while the pod runs short kernels",
        "PASS  short-form          a pod with manager.nvidia.com/memory is admitted in namespace default",
        "PASS  cleanup             the Job, its pod and its claim are deleted",
        Mentions("→ to answer `runtime`", "--cuda-image"),
        Mentions("→ to answer the `compute-` questions", "--compute"),
    ]
    assert _selftest_objects() == ""


@pytest.mark.usefixtures("playground")
def test_examples_use_memory_of_gpus_that_differ_between_nodes() -> None:
    def are_all_counted() -> bool:
        gpus = json.loads(_type("kubectl vgpu top -o json"))["gpus"]
        assert len({gpu["uuid"] for gpu in gpus}) == 16
        # 83 GiB, and 300 MiB for each of eight contexts.
        return sum(holder["memory_used_bytes"] or 0 for gpu in gpus for holder in gpu["holders"]) == 87392 << 20

    wait_until(are_all_counted, "the monitors report the memory of all examples")

    table = _type("kubectl exec notebook -- nvidia-smi")
    assert "3372MiB /   8192MiB" in table
    assert re.search(r" 1 +C +python +3372MiB", table)
    query = "--query-gpu=memory.used,memory.free --format=csv,noheader"
    assert _type(f"kubectl exec trainer -- nvidia-smi {query}") == "2348 MiB, 1748 MiB\n" * 2


@pytest.mark.usefixtures("playground")
def test_the_first_pod_of_the_quickstart_runs_beside_the_examples(tmp_path: Path) -> None:
    (manifest,) = re.findall(r"^```yaml\n(.*?)^```", (_ROOT / _QUICKSTART).read_text(), re.M | re.S)
    (tmp_path / "first.yaml").write_text(manifest)
    start = manual.step_with(_QUICKSTART, "first.yaml")

    started = _type(f"cd {tmp_path} && {start.script}")
    inspected = _type(manual.step_with(_QUICKSTART, "kubectl vgpu top").script)
    _type("kubectl delete pod first --now")

    assert started.splitlines()[-2:] == list(start.shown) == ["memory.total [MiB]", "4096 MiB"]
    assert "default/first" in inspected
    assert "PASS  above-limit" in inspected


@pytest.mark.usefixtures("playground")
def test_selftest_tests_a_whole_gpu_and_a_mig_device() -> None:
    with ThreadPoolExecutor() as threads:
        whole, mig = map(
            json.loads, threads.map(_type, [f"kubectl vgpu selftest --kind {kind} -o json" for kind in ("gpu", "mig")])
        )

    assert [(check["name"], check["result"]) for check in whole["checks"]] == [
        *((name, "pass") for name in ("pod", "cuda", "device", "kernel", "utilization")),
        *(("mps", "skip"), ("time-slice", "skip"), ("cleanup", "pass")),
    ]
    passed = [check["name"] for check in mig["checks"] if check["result"] == "pass"]
    assert passed[2:] == ["device", "kernel", "above-limit", "xids", "cleanup"]
    assert re.search(r"which is the allocated gpu-\d-mig-", mig["checks"][2]["message"])


@pytest.mark.usefixtures("playground")
def test_selftest_leaves_nothing_when_it_is_killed_interrupted_or_blocked() -> None:
    """The other cases run while the Job of the killed client expires."""
    assert _interrupt_selftest("killed", signal.SIGKILL, "--timeout 10s") == -9
    _type("kubectl create namespace full && kubectl create quota no-pods -n full --hard=pods=0")
    _type("kubectl wait -n full quota/no-pods --for=jsonpath={.status.hard.pods}=0")
    with ThreadPoolExecutor() as threads:
        no_room = threads.submit(_type, "kubectl vgpu selftest node-a --memory 900Gi", expected=1)
        no_quota = threads.submit(_type, "kubectl vgpu selftest -n full", expected=1)
        assert _interrupt_selftest("interrupted", signal.SIGINT) == 130
        assert _selftest_objects("-n interrupted") == ""

    assert "900Gi" in no_room.result()
    assert "lower --memory" in no_room.result()
    assert "quota: no-pods" in no_quota.result()
    assert _selftest_objects("-n vgpu-manager") + _selftest_objects("-n full") == ""
    wait_until(lambda: _selftest_objects() == "", "the Job of the killed client has expired", timeout_s=120)


@pytest.mark.usefixtures("playground")
def test_selftest_needs_only_the_documented_permissions(tmp_path: Path) -> None:
    def allow(role: str, rule: str) -> None:
        _type(f"kubectl -n vgpu-manager create role {role} {rule}")
        _type(f"kubectl -n vgpu-manager create rolebinding {role} --role {role} --user tester")

    config = json.loads(_type("kubectl config view --flatten -o json"))
    config["users"][0]["user"]["as"] = "tester"
    (tmp_path / "config").write_text(json.dumps(config))
    command = f"kubectl vgpu selftest node-a --kubeconfig {tmp_path}/config"
    allow("pods", "--verb=get,list --resource=pods,pods/log")
    allow("jobs", "--verb=create,get,delete --resource=jobs")

    denied = _type(command, expected=1)
    allow("claims", "--verb=create,get --resource=resourceclaims")
    allowed = _type(command)

    assert 'cannot create resource "resourceclaims"' in denied
    assert "PASS  cleanup" in denied
    assert [line.split()[:2] for line in allowed.splitlines() if not line.startswith(("PASS", "→"))] == [
        ["SKIP", "monitor"],
        *(["SKIP", name] for name in ("runtime", "compute-short", "compute-gaps", "compute-shared")),
        ["SKIP", "attach"],
        ["SKIP", "short-form"],
    ]


@pytest.fixture
def unenforcing_library(playground: object) -> Iterator[None]:
    """Both nodes have an external library that enforces nothing. dra-plugin would restore a replaced built-in one."""
    ours = "-n vgpu-manager -l app.kubernetes.io/component=node"
    pods = _type(f"kubectl get pods {ours} -o name").split()
    files = {"ld.so.preload": "ld.so.preload", "registry/device-client": "device-client"}
    for pod, (place, name) in product(pods, (files | {"libvgpu-control.so": "libvgpu-unenforced.so"}).items()):
        install = f"cd /etc/vgpu-manager && cat >new && chmod 755 new && mv new {place}"
        _type(f"kubectl exec -i -n vgpu-manager {pod} -- sh -c '{install}' <{external_library.folder() / name}")

    def roll_out(variable: str) -> None:
        _type(f"kubectl set env -n vgpu-manager daemonset/vgpu-manager --containers=dra-plugin {variable}")
        _type("kubectl rollout status -n vgpu-manager daemonset/vgpu-manager --timeout=180s")
        wait_until(lambda: len(_type(f"kubectl get pods {ours} -o name").split()) == 2, "the previous pods are gone")

    roll_out("VGPU_LIBRARY=external")
    yield
    _type("kubectl taint node node-b team-")
    roll_out("VGPU_LIBRARY-")


@pytest.mark.usefixtures("unenforcing_library")
def test_selftest_fails_with_a_library_that_enforces_nothing() -> None:
    """The node is also tainted and cordoned, and the namespace is restricted: the pod must run anyway."""
    _type("kubectl taint node node-b team=ml:NoSchedule && kubectl cordon node-b")
    _type("kubectl create namespace strict && kubectl label namespace strict pod-security.kubernetes.io/enforce=restricted")

    report = json.loads(_type("kubectl vgpu selftest node-b -n strict -o json", expected=1))

    assert (report["node"], report["passed"]) == ("node-b", False)
    remedy = "the memory limit is not enforced; install a working enforcement library: docs/operate/enforcement-library.md"
    assert [(check["name"], check["result"], check["remedy"]) for check in report["checks"] if check["result"] != "pass"][:4] == [
        ("memory-shown", "fail", remedy),
        ("above-limit", "fail", remedy),
        ("second-process", "fail", remedy),
        ("memory-counted", "fail", remedy),
    ]
    assert _selftest_objects() == ""


@pytest.mark.usefixtures("playground")
def test_the_documented_commands_create_a_mig_instance_on_demand() -> None:
    def placements() -> int:
        slices = json.loads(_type("kubectl get resourceslices --field-selector spec.nodeName=node-a -o json"))["items"]
        devices = [device for resource_slice in slices for device in resource_slice["spec"].get("devices") or ()]
        return sum(device["attributes"].get("uuid") == {"string": ""} and not device.get("taints") for device in devices)

    def instances() -> list[str]:
        where = "-n vgpu-manager -l app.kubernetes.io/name=vgpu-gpu-setup --field-selector spec.nodeName=node-a"
        find = "find /driver-root/proc/driver -name 'gi*' -printf '%P\\n'"
        return _type(f"kubectl exec -n vgpu-manager $(kubectl get pods {where} -o name) -- {find}").split()

    section = (_ROOT / "docs/use/simulated-gpus.md").read_text().partition("## Dynamic MIG")[2].partition("\n## ")[0]
    example, _, in_playground = section.partition("\n### ")
    (switch,) = re.findall(r"(?ms)^\$ (.*?)^```", in_playground)
    commands = [f"cd {_ROOT} && {command}" for command in re.findall(r"^\$ (.*)", example, re.M)]
    _type("kubectl cordon node-b")
    _type(f"cd {_ROOT} && {switch}")
    wait_until(lambda: placements() == 36, "two GPUs publish their placements")
    assert instances() == []

    *_, listed = map(_type, commands)

    assert re.findall(r"MIG (\S+) +Device", listed) == ["1g.10gb"]
    assert instances() == ["nvidia/capabilities/gpu7/mig/gi13"]
    _type("kubectl delete pod mig-1g")
    wait_until(lambda: instances() == [], "the instance is destroyed")


def test_ctrl_c_leaves_nothing_even_if_it_is_pressed_again_and_again(playground: tuple[subprocess.Popen[str], str]) -> None:
    process, _ = playground
    folder = _folder()
    assert folder.is_dir()

    while process.poll() is None:
        process.send_signal(signal.SIGINT)
        with suppress(subprocess.TimeoutExpired):
            process.wait(0.5)

    assert process.returncode == 0
    assert not folder.exists()
    assert not _ENVIRONMENT.exists()
    assert str(folder) not in Path("/proc/mounts").read_text()
    assert cgroup_trees.find(f"**/vgpu-cluster-{folder.name}*") == []
