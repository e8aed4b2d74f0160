"""A real cluster for the tests below this folder, of the Kubernetes release that K8S names, and our services on it.

A test of the services takes `namespace`, and its pods and claims are deleted afterwards. The services run in their DaemonSet, and
consecutive modules share that installation. A module can override the fixture `vgpu` to return:

* `disposable`, if it does not restore the installation;
* `processes`, to stop the services or change their options;
* `with_gpu_setup`, for dynamic MIG, sharing settings, the device `admin` and NVIDIA's class names.

A module that takes only `cluster` finds none of our services running, and none of their policies. If it needs no kubelet, it
overrides `running_cluster` to return `control_plane`. Consecutive modules of a pytest process share a cluster, so a test restores
whatever it changes outside the default namespace. The cluster stops before a module that does not use it.
"""

import os
import shutil
import tempfile
from collections.abc import Callable, Generator, Iterator
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from vgpu_simulator.cluster.kubernetes import CONTAINERD, Cluster
from vgpu_simulator.cluster.programs import DEFAULT_RELEASE
from vgpu_simulator.cluster.vgpu.rollout import KubectlFailed, ensure_image_store, kubectl
from vgpu_simulator.containerd.daemon import find_containerds
from vgpu_simulator.crio.daemon import find_crio
from vgpu_testkit.cluster.gpu_setup import deployed_with_gpu_setup
from vgpu_testkit.cluster.vgpu import account
from vgpu_testkit.cluster.vgpu.installation import SharedCluster, SharedInstallation
from vgpu_testkit.cluster.vgpu.pods import Namespace, opened
from vgpu_testkit.cluster.vgpu.services import VgpuCluster, installed
from vgpu_testkit.host.tmpfs import mounted_tmpfs

_HERE = Path(__file__).parent
_RELEASE = os.environ.get("K8S") or DEFAULT_RELEASE

# 1.38 adds the feature gate DRAPreemption and prefixed capacity names, and locks DRAPartitionableDevices.
collect_ignore = ["test_preemption.py", "test_prefixed_capacity.py"] if _RELEASE < "1.38" else ["test_without_counters.py"]
if _RELEASE < "1.37":  # DeviceTaintRules are off by default
    collect_ignore.append("test_preemption_control.py")
if _RELEASE != "1.37":  # only its scheduler counts a share twice for as long as it waits for a binding condition
    collect_ignore.append("test_counted_twice.py")

# With `--dist loadgroup`, a process runs a group's modules in this order, and then takes the next group. Long groups come first.
# A group keeps modules together that share a cluster or an installation. One that discards the installation follows those that
# keep it. A module in no group runs afterwards, in any process: list a new one only to save it an installation.
_GROUPS = {
    "workloads": "vgpu podresources kubectl_vgpu monitor tenant_usage drain devices examples recipes documented_manifests "
    "short_form unrequested_gpus right_size requests double_allocation advice events other_stacks library failing_gpus removal "
    "without_nri doctor_outages webhook_old_names helm_platforms helm_openshift",
    "rollouts": "deployment components typed_commands helm gpu_operator webhook_deployment site webhook_pods "
    "nvidia_claims dynamic_mig kubectl_mig sharing",
    "upgrades": "upgrade token webhook_budgets gpu_owners every_kind_of_pod device_plugin mps resize claim_consumers cluster "
    "health idle webhook_old_names_without_nodes claim_protection webhook_neighbours shares_pool helm_upgrade",
    "bystanders": "bystanders",
    # One long test. A process takes its next group with the last two tests of this one, so a short group follows.
    "one-node": "one_node",
    "transport": "kubectl_transport",
    "switching": "switching",  # it waits twice for five minutes, in which the others can work
    "control-plane": "admission unclaimed_pods quota_policies slice_rules extension_admission webhook_claims webhook_warnings "
    "webhook_migration manual_examples write_policies why_oracle mig_layouts packing placeholders waiting_pods counted_twice "
    "max_memory reapplied_manifests web_page",
    "processes": "assignment_modes rolling vgpu_kills pool_modes restore startup_taint small_shares",
}
# Each of these is a group by itself. It takes minutes, so the other processes would be idle if it started last. Modules with a
# single test stand apart, because one process would take them together.
_LONG_MODULES = (
    "used_machine_advice crio talos node_hints recommended_examples playground all_components preflight preemption_chart "
    "headroom advice_replay borrowing four_cards preemption_control preemption_rules upgrade_preflight preemption_rig"
)
_GROUPS |= {module: module for module in _LONG_MODULES.split()}
_GROUP_OF = {f"test_{module}": group for group, modules in _GROUPS.items() for module in modules.split()}

# No test depends on the length of these periods. The playground and the benchmarks keep the longer ones.
_KUBELET = {
    "syncFrequency": "3s",
    "crashLoopBackOff": {"maxContainerRestartPeriod": "2s"},
    "nodeStatusUpdateFrequency": "2s",
    # The usual default. It follows the line above unless it is set, and kubelet would write an unchanged status as often.
    "nodeStatusReportFrequency": "5m",
}

_SHOWN_LINES = 60


@pytest.hookimpl(tryfirst=True)  # before pytest-xdist reads the groups
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Marks, groups and orders the tests below this folder. They need root, `make containerd` and `make cluster`."""
    for item in items:
        if item.path.is_relative_to(_HERE):
            item.add_marker(pytest.mark.cluster)
            if not item.get_closest_marker("timeout"):  # any test can be the one that starts the cluster and installs
                item.add_marker(pytest.mark.timeout(600))
            item.add_marker(pytest.mark.xdist_group(_GROUP_OF.get(item.path.stem, item.path.stem)))
    places = {_HERE / f"{module}.py": place for place, module in enumerate(_GROUP_OF)}
    items.sort(key=lambda item: places.get(item.path, len(places)))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Function) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Adds the cluster's pods and its last Events to the report of a failed test, because a timeout names no cause."""
    report = yield
    if report.when == "call" and report.failed and isinstance(cluster := item.funcargs.get("cluster"), Cluster):
        with suppress(KubectlFailed):  # the test may have stopped the API server
            for title, command in (("Pods", ("get", "pods", "--output=wide")), ("Events", ("events",))):
                lines = kubectl(cluster, *command, "--all-namespaces", "--request-timeout=10s").splitlines()
                report.sections.append((title, "\n".join(lines[-_SHOWN_LINES:])))
    return report


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Shows what became of the pods of test_vgpu_kills, by the process that was killed."""
    reports = [report for group in terminalreporter.stats.values() for report in group if getattr(report, "when", None) == "call"]
    rounds = [value for report in reports for name, value in report.user_properties if name == "round"]
    if not rounds:
        return
    terminalreporter.section("pods while a process was killed")
    terminalreporter.write_line("| killed | rounds | running | failed | stuck | slowest pod |")
    terminalreporter.write_line("|---" * 6 + "|")
    for killed in dict.fromkeys(result["killed"] for result in rounds):
        matching = [result for result in rounds if result["killed"] == killed]
        counts = [sum(result.get(kind, 0) for result in matching) for kind in ("running", "failed", "stuck")]
        cells = [killed, len(matching), *counts, f"{max(result['seconds'] for result in matching)} s"]
        terminalreporter.write_line(f"| {' | '.join(map(str, cells))} |")


@pytest.fixture(scope="session")
def containerd_program() -> Path:
    """containerd 2.1, or the newest with CONTAINERD=newest."""
    line = os.environ.get("CONTAINERD") or "2"
    program = find_containerds().get(line)
    if program is None:
        pytest.fail(f"containerd {line} is not installed: run make containerd containerd-newest")
    if os.geteuid() != 0:
        pytest.fail("kubelet and containerd run as root only: run the tests marked cluster as root")
    return program


@pytest.fixture(scope="session", autouse=True)
def go_runtime() -> Iterator[None]:
    """Several clusters share few cores, so their Go programs use one each and collect garbage less often."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("GOMAXPROCS", "1")
        patch.setenv("GOGC", "300")
        yield


def make_cluster(runtime: Path, stack: ExitStack, *, image_store: Path | None = None, **feature_gates: bool) -> Cluster:
    """A cluster that was not started, in a folder of its own, which is removed with the stack."""
    # Not pytest's own folder: a socket's path has room for 107 bytes.
    root = Path(tempfile.mkdtemp(prefix="vk"))
    stack.callback(shutil.rmtree, root)
    return Cluster(
        root, containerd=runtime, release=_RELEASE, feature_gates=feature_gates, kubelet_config=_KUBELET, image_store=image_store
    )


def _cluster_in_memory(runtime: Path, stack: ExitStack, *, image_store: Path | None = None, **feature_gates: bool) -> Cluster:
    cluster = make_cluster(runtime, stack, image_store=image_store, **feature_gates)
    stack.enter_context(mounted_tmpfs(cluster.root))
    stack.callback(cluster.stop)
    return cluster


def _start_cluster(runtime: Path, stack: ExitStack, **feature_gates: bool) -> Cluster:
    image_store = ensure_image_store(runtime) if runtime.name == CONTAINERD else None
    cluster = _cluster_in_memory(runtime, stack, image_store=image_store, **feature_gates)
    cluster.start()
    return cluster


def _start_control_plane(runtime: Path, stack: ExitStack) -> Cluster:
    cluster = _cluster_in_memory(runtime, stack)
    cluster.start_control_plane()
    return cluster


@pytest.fixture(scope="session")
def cluster_with(containerd_program: Path) -> Callable[..., Cluster]:
    """Starts another cluster with the given feature gates. It stops when the given stack closes."""
    return partial(_start_cluster, containerd_program)


@pytest.fixture(scope="session")
def clusters(installations: dict[str, SharedInstallation]) -> Iterator[dict[str, SharedCluster]]:
    """The shared clusters, by the fixture that uses each."""
    by_fixture = {"with_node": SharedCluster(), "control_plane": SharedCluster()}
    with ExitStack() as stack:
        for shared_cluster in by_fixture.values():
            stack.callback(shared_cluster.stop)
        for installation in installations.values():
            stack.callback(installation.remove)
        yield by_fixture


@pytest.fixture(scope="module")
def with_node(
    clusters: dict[str, SharedCluster], installations: dict[str, SharedInstallation], containerd_program: Path
) -> Iterator[Cluster]:
    """A cluster of one node. The next module reuses it, without the objects of `account.install`."""
    running = clusters["with_node"].use(partial(_start_cluster, containerd_program))
    yield running
    if not any(installation.is_installed for installation in installations.values()):
        account.uninstall(running)


@pytest.fixture(scope="module")
def control_plane(clusters: dict[str, SharedCluster], containerd_program: Path) -> Iterator[Cluster]:
    """The same without a node: it has the API server, the controllers and the scheduler."""
    running = clusters["control_plane"].use(partial(_start_control_plane, containerd_program))
    yield running
    # They would compete for the next module's GPUs.
    for pod in running.api.get("/api/v1/pods?fieldSelector=spec.nodeName%3D")["items"]:
        running.api.delete(f"/api/v1/namespaces/{pod['metadata']['namespace']}/pods/{pod['metadata']['name']}", grace_s=0)
    account.uninstall(running)


@pytest.fixture(scope="module")
def running_cluster(with_node: Cluster) -> Cluster:
    """The module's cluster. Tests use `cluster`, which has every component running."""
    return with_node


@pytest.fixture
def cluster(running_cluster: Cluster, request: pytest.FixtureRequest) -> Cluster:
    """The module's cluster. Its node, if it has one, is Ready, whatever the test before killed."""
    if "control_plane" in request.fixturenames:
        return running_cluster
    for name in running_cluster.components:
        if running_cluster.pid(name) is None:
            running_cluster.restart(name)
    running_cluster.wait_node_ready()
    return running_cluster


@pytest.fixture
def second_cluster(containerd_program: Path) -> Iterator[Cluster]:
    """One more, not started."""
    with ExitStack() as stack:
        cluster = make_cluster(containerd_program, stack)
        stack.callback(cluster.stop)
        yield cluster


@pytest.fixture(scope="module")
def crio_cluster() -> Iterator[Cluster]:
    """A running cluster whose node has CRI-O, for one module."""
    program = find_crio()
    if program is None:
        pytest.fail("CRI-O is not installed: run make crio")
    with ExitStack() as stack:
        yield _start_cluster(program, stack)


@pytest.fixture(scope="session")
def installation() -> SharedInstallation:
    return SharedInstallation(_HERE / "overlay")


@pytest.fixture(scope="session")
def installations(installation: SharedInstallation) -> dict[str, SharedInstallation]:
    """By the fixture that uses each. At most one is installed."""
    return {"shared": installation, "with_gpu_setup": SharedInstallation(_HERE / "overlay-gpu-setup", deployed_with_gpu_setup)}


@pytest.fixture(scope="module", autouse=True)
def isolated_module(
    request: pytest.FixtureRequest, clusters: dict[str, SharedCluster], installations: dict[str, SharedInstallation]
) -> Iterator[None]:
    """Removes the shared installations and clusters that the module does not use, and each installation after a failure."""
    session, failures = request.session, request.session.testsfailed
    used = {name for item in session.items if item.path == request.path for name in getattr(item, "fixturenames", ())}
    for name in installations.keys() - used:
        installations[name].remove()
    for name in clusters.keys() - used:
        clusters[name].stop()
    yield
    if session.testsfailed > failures:
        for installation in installations.values():
            installation.remove()


@pytest.fixture(scope="module")
def shared(installation: SharedInstallation, running_cluster: Cluster, native: Path) -> Iterator[VgpuCluster]:
    """The product, installed by its manifests and images. The next module reuses it."""
    with installation.use(running_cluster, native) as running:
        yield running


@pytest.fixture(scope="module")
def with_gpu_setup(installations: dict[str, SharedInstallation], running_cluster: Cluster, native: Path) -> Iterator[VgpuCluster]:
    """overlay-gpu-setup, with the webhook enabled in `default`. Of eight A100-40GB, 4 to 7 are in MIG mode without instances."""
    with installations["with_gpu_setup"].use(running_cluster, native) as running:
        yield running


@pytest.fixture(scope="module")
def disposable(installation: SharedInstallation, shared: VgpuCluster) -> Iterator[VgpuCluster]:
    """The same, but uninstalled after the module."""
    yield shared
    installation.remove()


@pytest.fixture(scope="module")
def vgpu(shared: VgpuCluster) -> VgpuCluster:
    """The services that `namespace` uses."""
    return shared


@pytest.fixture(scope="module")
def processes(running_cluster: Cluster, native: Path) -> Iterator[VgpuCluster]:
    """The services as processes of this host, for tests that end and start them, or give them other options."""
    with installed(running_cluster, native) as running:
        yield running


@pytest.fixture(scope="module")
def eager_claims(running_cluster: Cluster) -> Iterator[None]:
    """dra-plugin may read pods, and so prepare claims without NRI."""
    with account.eager_claims(running_cluster):
        yield


@pytest.fixture
def namespace(vgpu: VgpuCluster, cluster: Cluster) -> Iterator[Namespace]:
    """Yields a namespace without pods and claims, on a healthy cluster."""
    with opened(vgpu) as found:
        yield found


@pytest.fixture
def frees_gpu_memory(vgpu: VgpuCluster) -> Iterator[None]:
    """For tests that put usage into the mock NVML. Left there, it would be memory outside all shares in the later tests."""

    def free(state: dict[str, Any]) -> None:
        for gpu in state["gpus"]:
            gpu.update(processes=[], used_mib=0)

    yield
    vgpu.stack.node.update_nvml(free)
