"""Real Helm installs the chart in place of the device plugin, runs CUDA, then upgrades, rolls back and uninstalls under a pod."""

import json
import re
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from vgpu_simulator.cluster.api import ApiError, Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu.gpu_host import run_on
from vgpu_simulator.cluster.vgpu.rollout import LABEL, kubectl
from vgpu_simulator.node.manifests import GIB
from vgpu_simulator.polling import wait_until
from vgpu_testkit import manual
from vgpu_testkit.cluster.crds import custom_resources
from vgpu_testkit.cluster.retries import create_retrying
from vgpu_testkit.cluster.shell import CommandFailed, paste, type_commands
from vgpu_testkit.cluster.users import denial
from vgpu_testkit.cluster.vgpu import releases
from vgpu_testkit.cluster.vgpu.account import RESOURCES
from vgpu_testkit.cluster.vgpu.cuda_pods import spreading_replicas, with_cuda_bindings, with_server
from vgpu_testkit.cluster.vgpu.deployment import kubectl_vgpu
from vgpu_testkit.cluster.vgpu.nvidia_plugin import plain_pod
from vgpu_testkit.cluster.vgpu.pods import CLAIMS, SCRIPT, Box, Namespace, claim_spec, only, pod, request, slices_in
from vgpu_testkit.cluster.vgpu.releases import ENFORCE, NAMESPACE, VALUES, Release
from vgpu_testkit.containerd.vgpu_node import Slice
from vgpu_testkit.helm import CHART, HelmFailed, helm
from vgpu_testkit.kubectl.live import wait_for_doctor, wait_for_output, wait_for_why
from vgpu_testkit.messages import Mentions

ROOT = Path(__file__).parents[2]
FILL_SHARE = ROOT / "examples/fill_share.py"
PODS = f"/api/v1/namespaces/{NAMESPACE}/pods"
LIMITS = {Slice(memory_bytes=4 * GIB, cores_percent=20)}
# Enough to unprepare a claim.
MINIMAL = "--set=components.webhook=false,components.monitor=false"
GPU_TAINT = "nvidia.com/gpu=present:NoSchedule"
EXISTING = str(Path(__file__).with_name("existing-workloads.yaml"))
TENANT_WORKLOADS = str(Path(__file__).with_name("tenant-workloads.yaml"))
NO_GPUS = str(Path(__file__).with_name("no-gpus-policy.yaml"))
SETUP = "docs/operate/setup.md"


@pytest.fixture(scope="module")
def workloads(running_cluster: Cluster, native: Path) -> Iterator[Namespace]:
    """The default namespace, on a GPU node that has the images under the registry's names. Nothing is installed."""
    cluster = running_cluster
    with releases.uninstalled_node(cluster, native) as namespace:
        releases.tag_images(cluster.machine)
        yield namespace


@pytest.fixture(scope="module")
def notes(running_cluster: Cluster, workloads: Namespace) -> Iterator[str]:
    """Replaces the device plugin on a tainted node with a GPU Deployment and a quota, and returns what the commands print.

    The last tests replace this release.
    """
    cluster = running_cluster
    release, label, _, test, example = manual.step_with(SETUP, "make release").commands
    (install,) = manual.step_with("docs/migrate/node-by-node.md", "helm install").commands
    kubectl(cluster, "label", "node", cluster.node_name, LABEL.replace("=true", "-"))
    try:
        with _tainted(cluster, GPU_TAINT):
            kubectl(cluster, "apply", "-f", EXISTING)
            output = type_commands(cluster, release, label, install, test, example)
            workloads.wait_running("first", _plain_pod(workloads))
        yield output
    finally:
        kubectl(cluster, "delete", "--ignore-not-found", "-f", EXISTING)


@pytest.fixture
def labelled(cluster: Cluster) -> Iterator[None]:
    """Dry runs need neither GPUs nor images. `workloads` would also expect a running driver at its end."""
    with releases.labelled_node(cluster):
        yield


@pytest.mark.usefixtures("labelled")
def test_an_installation_that_cannot_work_names_what_to_set(cluster: Cluster) -> None:
    node = cluster.node_name
    with pytest.raises(HelmFailed, match="the RuntimeClass absent does not exist: on a managed cluster, set platform=eks"):
        _dry_run(cluster, "runtimeClassName=absent")
    with _tainted(cluster, GPU_TAINT), _tainted(cluster, "sku=gpu:NoSchedule"):
        with pytest.raises(HelmFailed, match=f"kubectl label --overwrite node {node} nvidia.com/gpu.deploy.client=true\n"):
            _dry_run(cluster, "platform=gpu-operator")
        with pytest.raises(HelmFailed, match=f"node {node}: add {{key: sku, operator: Exists}} to tolerations"):
            _dry_run(cluster, "platform=aks")
        assert "cannot work" not in _dry_run(cluster, "platform=aks,preflight=false")

    scaled_to_zero = _dry_run(cluster, "platform=generic,nodeSelector.pool=gpu,runtimeClassName=absent")

    assert "WARNING: no node has the labels pool=gpu" in scaled_to_zero
    assert "WARNING: the RuntimeClass absent does not exist" in scaled_to_zero


@pytest.mark.usefixtures("notes")
def test_the_second_route_runs_an_existing_deployment_beside_a_share(cluster: Cluster, workloads: Namespace) -> None:
    plain = workloads.pod(_plain_pod(workloads))
    claim = cluster.api.get(f"{CLAIMS}/{plain['status']['extendedResourceClaimStatus']['resourceClaimName']}")

    assert [result["device"][:4] for result in claim["status"]["allocation"]["devices"]["results"]] == ["gpu-"]
    assert "0MiB /   4096MiB" in workloads.inside("first", "nvidia-smi")
    assert "preferredDuringSchedulingIgnoredDuringExecution" in workloads.pod("first")["spec"]["affinity"]["podAffinity"]
    assert "experimental" not in wait_for_doctor(cluster, "the enforcement library is the built-in build", is_good=True)


@pytest.mark.usefixtures("notes")
def test_the_setup_page_adds_budgets_and_monitoring(cluster: Cluster) -> None:
    budgets, monitoring = manual.step_with(SETUP, "gpu-memory-budget"), manual.step_with(SETUP, "components.prometheus")
    for team in ("team-a", "team-b"):
        kubectl(cluster, "create", "namespace", team)
    with custom_resources(cluster, "monitoring.coreos.com", "PodMonitor", "PrometheusRule"):
        try:
            paste(cluster, budgets)
            paste(cluster, monitoring)

            created = kubectl(cluster, "get", "podmonitors,prometheusrules", "-n", NAMESPACE, "-l", "release", "-o", "name")
            assert [name.partition(".")[0] for name in created.split()] == ["podmonitor", "prometheusrule"]
            assert "200Gi" in kubectl(cluster, "get", "namespace", "team-a", "-L", "manager.nvidia.com/gpu-memory-budget")
            Release(cluster).helm("rollback")
        finally:
            kubectl(cluster, "delete", "namespace", "team-a", "team-b")


@pytest.mark.usefixtures("notes")
def test_a_budget_of_zero_stops_the_share_that_escapes_a_policy_on_limits(cluster: Cluster) -> None:
    (forbid,) = manual.steps_of("docs/operate/security.md")
    pods, plain, share = "/api/v1/namespaces/team-c/pods", plain_pod("plain", ""), plain_pod("share", "", gpus=2)
    share["spec"]["containers"][0]["resources"]["limits"]["manager.nvidia.com/memory"] = "14Gi"
    claim = {"metadata": {"name": "own"}, "spec": claim_spec(request("gpu", memory="1Gi", cores="10"))}
    claims = f"{RESOURCES}/namespaces/team-c/resourceclaims"
    kubectl(cluster, "apply", "-f", NO_GPUS)
    try:
        wait_until(lambda: "no GPUs here" in denial(cluster.api, "POST", pods, plain), "the policy is enforced")
        assert denial(cluster.api, "POST", pods, share) == ""

        paste(cluster, forbid)

        wait_until(lambda: "team-c" in denial(cluster.api, "POST", claims, claim), "the budget is enforced")
        assert "is limited to 0" in denial(cluster.api, "POST", pods, share)
    finally:
        kubectl(cluster, "delete", "-f", NO_GPUS, "--wait=false")


@pytest.mark.usefixtures("notes")
def test_helm_test_fails_behind_a_firewall_and_names_the_port(cluster: Cluster) -> None:
    rule = ("ipproto", "tcp", "dport", "9443", "prohibit")
    run_on(cluster.machine, "ip", "rule", "add", *rule)
    try:
        with pytest.raises(HelmFailed) as failure:
            Release(cluster).helm("test", "--logs")
    finally:
        run_on(cluster.machine, "ip", "rule", "delete", *rule)

    assert re.findall(r"^FAIL +(\S+)", str(failure.value), re.M) == ["short-form"]
    assert "allow the control plane to reach port 9443" in str(failure.value)


def test_a_stricter_pod_security_level_is_reported_and_kept(cluster: Cluster) -> None:
    cluster.api.create("/api/v1/namespaces", {"metadata": {"name": "helm-baseline", "labels": {ENFORCE: "baseline"}}})
    try:
        with pytest.raises(HelmFailed, match="namespace helm-baseline enforces the Pod Security level baseline"):
            helm("install", "vgpu", CHART, "--namespace=helm-baseline", kubeconfig=cluster.admin_kubeconfig)
    finally:
        kubectl(cluster, "delete", "namespace", "helm-baseline")


def test_cuda_bindings_fills_a_share_by_each_route_and_the_self_test_passes(
    cluster: Cluster, workloads: Namespace, notes: str
) -> None:
    template = workloads.template(claim_spec(request("gpu", memory="8Gi", cores="30")))
    name = workloads.create(with_cuda_bindings(pod(template), FILL_SHARE))
    wait_until(lambda: workloads.pod(name)["status"]["phase"] in ("Succeeded", "Failed"), "the pod has exited", timeout_s=120)

    assert cluster.api.log("default", name).splitlines() == [
        "total 8192 MiB, free 7892 MiB",  # the CUDA context takes 300 MiB
        "allocated 7892 MiB, free 0 MiB, 2 MiB more: CUDA_ERROR_OUT_OF_MEMORY from cuMemAlloc",
        "allocated 7892 MiB, free 0 MiB, 2 MiB more: CUDA_ERROR_OUT_OF_MEMORY from cuMemAllocAsync",
        "allocated 7892 MiB, free 0 MiB, 2 MiB more: CUDA_ERROR_OUT_OF_MEMORY from cuMemCreate",
        "released all, free 7892 MiB",
    ]
    assert "helm test vgpu --namespace gpu-system --logs" in notes
    assert _passed(notes) >= {"pod", "cuda", "above-limit", "monitor", "short-form", "cleanup"}
    assert _passed(notes) >= {"share-usable", "route-plain", "route-async", "route-vmm", "route-graph", "own-pid"}
    assert "WARN " not in notes


@pytest.fixture
def free_gpus(cluster: Cluster, workloads: Namespace, notes: str) -> None:
    """The release stays, without the workloads of the first installation."""
    kubectl(cluster, "delete", "--ignore-not-found", "--cascade=foreground", "-f", EXISTING)
    workloads.clear()


@pytest.mark.usefixtures("free_gpus")
def test_the_upgrade_succeeds_on_full_gpus_and_says_that_enforcement_was_not_tested(
    cluster: Cluster, workloads: Namespace
) -> None:
    each_gpu = (only(request(f"gpu{minor}", memory="78Gi", cores="10"), f"minor == {minor}") for minor in range(8))
    name = workloads.run(pod(workloads.template(claim_spec(*each_gpu))))

    output = paste(cluster, manual.step_with("docs/operate/upgrade.md", "helm upgrade"))

    assert output == Mentions("STATUS: deployed", "kubectl vgpu selftest --skip-if-full", "enforcement was not tested")
    assert _passed(output) == {"short-form", "cleanup"}
    assert workloads.pod(name)["status"]["phase"] == "Running"
    workloads.clear()


@pytest.fixture
def tenant(cluster: Cluster, workloads: Namespace, tmp_path: Path) -> Iterator[Path]:
    """The kubeconfig of a user with the role `view` in the namespace `tenant`. Workloads are deleted afterwards."""
    kubectl(cluster, "create", "namespace", "tenant")
    kubectl(cluster, "create", "rolebinding", "viewer", "-n", "tenant", "--clusterrole=view", "--user=viewer")
    document = json.loads(cluster.admin_kubeconfig.read_text())
    document["users"][0]["user"]["as"] = "viewer"
    (tmp_path / "viewer").write_text(json.dumps(document))
    yield tmp_path / "viewer"
    kubectl(cluster, "delete", "deployment/replica", "--ignore-not-found", "--cascade=foreground")
    kubectl(cluster, "delete", "pods", "--all", "-n", "tenant")
    kubectl(cluster, "delete", "namespace", "tenant")
    workloads.clear()


@pytest.mark.usefixtures("free_gpus")
def test_a_tenant_sees_the_budgets_figures_beside_a_whole_gpu(cluster: Cluster, tenant: Path) -> None:
    def shows(command: str, *words: str) -> str:
        return wait_for_output(cluster, (*command.split(), "-n", "tenant"), words, config=tenant, expected=0)

    kubectl(cluster, "label", "namespace", "tenant", "manager.nvidia.com/gpu-memory-budget=90Gi")
    kubectl(cluster, "apply", "-f", TENANT_WORKLOADS)
    kubectl(cluster, "rollout", "status", "-n", "tenant", "deployment/whole")
    kubectl(cluster, "scale", "-n", "tenant", "deployment/share", "--replicas=1")

    shows("top", "79.6", "90.0")
    reasons = shows("why deployment/share", "GPU budget", "it requests 20Gi", "of 90Gi", "manager.nvidia.com/memory=10Gi")
    assert "permission" not in reasons
    shows("why deployment/typo", "you mean manager.nvidia.com/memory?")
    wait_for_doctor(cluster, "nothing serves nvidia.com/memory", "tenant/typo-", is_good=False)


@pytest.mark.usefixtures("free_gpus")
@pytest.mark.expects_traceback("CUDA_ERROR_OUT_OF_MEMORY from cuMemAlloc")  # of the victim
def test_replicas_spread_unthrottled_and_an_overrun_is_explained_to_its_victim(
    cluster: Cluster, workloads: Namespace, tenant: Path
) -> None:
    def shows(*words: str, command: tuple[str, ...], config: Path | None = None, expected: int = 0) -> str:
        return wait_for_output(cluster, command, words, config=config, expected=expected)

    def are_all_busy() -> bool:
        listed = json.loads(kubectl_vgpu(cluster, "top", "-o", "json"))["gpus"]
        busy = (gpu for gpu in listed if (gpu["compute_used_percent"] or 0) > 50)
        gpus.update({name: gpu for gpu in busy for holder in gpu["holders"] for name in holder["pods"]})
        return len(gpus) == 4

    def is_victim_serving() -> bool:
        with suppress(ApiError):  # it is between two runs
            return "serving" in cluster.api.log("tenant", "victim").splitlines()
        return False

    gpus: dict[str, Object] = {}
    cluster.api.create("/apis/apps/v1/namespaces/default/deployments", spreading_replicas())
    wait_until(are_all_busy, "four replicas use far more than the 10 cores of their claims", timeout_s=120)
    offender, gpu = min(gpus.items())
    assert len({gpu["number"] for gpu in gpus.values()}) == 4
    for name in gpus:
        shows("enforced 8.0 GiB no limit", command=("describe", name))

    workloads.inside(offender, "touch", "/tmp/overrun")

    workloads.wait_event(offender, "VgpuMemoryOverrun")
    shows(f"! overrun: default/{offender} uses 17.3 GiB more than its limit", command=("top",))
    shows("overrun 17.3 GiB", "Overrun: container main uses 25900Mi", command=("describe", offender))
    shows(f"container main of pod default/{offender}: 17.3 GiB too much", command=("doctor",), expected=1)
    shows(
        "uses 25900Mi of GPU memory, above its limit of 8Gi",
        f"kubectl vgpu resize {offender} -n default --memory 31Gi",
        command=("why", offender),
    )

    # 62 GiB fit into its share, and the share fits beside the offender's.
    claim = {
        "metadata": {"name": "large"},
        "spec": claim_spec(only(request("gpu", memory="64Gi", cores="50"), f"minor == {gpu['number']}")),
    }
    cluster.api.create(f"{RESOURCES}/namespaces/tenant/resourceclaims", claim)
    victim = pod({"resourceClaimName": "large"}, restart="Always") | {"metadata": {"name": "victim"}}
    create_retrying(cluster.api, "/api/v1/namespaces/tenant/pods", with_server(victim, gib=62))

    why = ("why", "victim", "-n", "tenant")
    cause = "ran out of GPU memory: CUDA failed. At that time, other containers used 17.3 GiB more than their limits"
    told = shows(cause, "A larger share does not help", command=why, config=tenant)
    assert [word for word in ("replica", "default", "--memory") if word in told] == []

    kubectl(cluster, "delete", "deployment/replica")

    wait_until(is_victim_serving, "the victim gets its memory with the same share")
    wait_until(lambda: "overrun" not in kubectl_vgpu(cluster, "top"), "top shows no overrun")


@pytest.mark.timeout(1200)
@pytest.mark.usefixtures("free_gpus")
def test_a_running_pod_keeps_its_limit_through_the_life_of_a_release(cluster: Cluster, workloads: Namespace) -> None:
    assert cluster.api.get(f"/api/v1/namespaces/{NAMESPACE}")["metadata"]["labels"][ENFORCE] == "privileged"
    name = workloads.run(pod(workloads.template(claim_spec(request("gpu", memory="4Gi", cores="20"))), Box()))
    assert set(workloads.slices(name).values()) == LIMITS
    container = workloads.pod(name)["status"]["containerStatuses"][0]["containerID"]
    written, version = releases.written_by_webhook(cluster), releases.written_version(cluster)

    # This node has no dmem, so its shares must continue with the library alone.
    components = "--set=components.gpu-hotplug=true,components.driver-memory-limits=true"
    Release(cluster).helm("upgrade", CHART, "--wait", "--reset-then-reuse-values", components)

    _wait_active(workloads, {"gpu", "vgpu", "hotplug"})
    assert _limits_of_new_process(workloads, name) == LIMITS
    assert _passed(Release(cluster).helm("test", "--logs")) >= {"above-limit", "attach-limit"}

    Release(cluster).helm("rollback", "--wait")

    _wait_active(workloads, {"gpu", "vgpu"})
    assert _limits_of_new_process(workloads, name) == LIMITS
    assert "vgpu-hotplug" not in kubectl(cluster, "get", "deviceclasses")
    assert releases.written_by_webhook(cluster) == written
    assert releases.count_resets(cluster, since=version) == 0

    stuck = workloads.run(pod(workloads.template(claim_spec(request("gpu", memory="4Gi", cores="20"))), Box()))

    with pytest.raises(HelmFailed, match=f"Nothing was uninstalled.*pod/{stuck} in default"):
        Release(cluster).helm("uninstall")
    assert _limits_of_new_process(workloads, name) == LIMITS
    kubectl(cluster, "delete", "jobs", "--all", "--cascade=foreground", "-n", NAMESPACE)  # the failed hook stays for an hour

    Release(cluster).uninstall()

    workloads.delete(stuck, grace_s=1)
    wait_for_why(cluster, stuck, "stays Terminating", "manager.nvidia.com is not installed")
    wait_for_doctor(cluster, "dra-plugin does not run on their nodes", stuck, is_good=False)
    assert set(workloads.slices_now(name).values()) == LIMITS
    left = kubectl(cluster, "get", "all,secrets,serviceaccounts,roles,resourcequotas", "-n", NAMESPACE, "-o", "name")
    assert left.split() == ["pod/vgpu-test", "serviceaccount/default"]
    kinds = "clusterroles,clusterrolebindings,deviceclasses,validatingadmissionpolicies,validatingwebhookconfigurations"
    assert kubectl(cluster, "get", kinds, "-l", "app.kubernetes.io/managed-by=Helm", "-o", "name") == ""

    Release(cluster).helm("install", CHART, "--wait", *VALUES, MINIMAL)

    _wait_active(workloads, {"gpu", "vgpu"})
    assert _limits_of_new_process(workloads, name) == LIMITS
    assert workloads.pod(name)["status"]["containerStatuses"][0]["containerID"] == container
    wait_until(lambda: stuck not in workloads.pods(), "the driver has let the Terminating pod go")

    kubectl(cluster, "delete", "deviceclass", "mig-manager")
    findings = wait_for_doctor(cluster, "mig-manager are missing", "GPU usage is unknown", is_good=False)
    (command,) = re.findall(r"`helm ([^`]* --set components.monitor=true --kubeconfig=[^`]*)`", findings)
    helm(*command.replace("CHART", str(CHART)).split(), kubeconfig=cluster.admin_kubeconfig)

    wait_for_doctor(cluster, "mig-manager, vgpu-manager are installed", is_good=True)
    assert kubectl(cluster, "get", "daemonset/vgpu-monitor", "-n", NAMESPACE, "-o", "name") != ""


@pytest.mark.usefixtures("workloads")
def test_the_only_node_is_drained_with_one_webhook_replica(cluster: Cluster) -> None:
    drain, _, _, uncordon = manual.steps_of("docs/migrate/node-by-node.md")[0].commands
    kubectl(cluster, "delete", "pods", "--all")
    Release(cluster).helm("upgrade", CHART, "--install", "--create-namespace", "--wait", *VALUES)
    try:
        with pytest.raises(CommandFailed, match="disruption budget"):
            type_commands(cluster, f"{drain} --timeout=20s")

        Release(cluster).helm("upgrade", CHART, "--reset-then-reuse-values", "--set=webhook.replicas=1")

        assert f"node/{cluster.node_name} drained" in type_commands(cluster, drain)
    finally:
        type_commands(cluster, uncordon)
    kubectl(cluster, "rollout", "status", "deployment/vgpu-webhook", "-n", NAMESPACE, "--timeout=120s")


def _dry_run(cluster: Cluster, values: str) -> str:
    """The notes of a first installation."""
    options = ("--dry-run=server", "--take-ownership", f"--namespace={NAMESPACE}", f"--set={values}")
    return helm("install", "trial", CHART, *options, kubeconfig=cluster.admin_kubeconfig).partition("NOTES:")[2]


@contextmanager
def _tainted(cluster: Cluster, taint: str) -> Iterator[None]:
    kubectl(cluster, "taint", "node", cluster.node_name, taint)
    try:
        yield
    finally:
        kubectl(cluster, "taint", "node", cluster.node_name, f"{taint}-")


def _plain_pod(workloads: Namespace) -> str:
    (name,) = (name for name in workloads.pods() if name.startswith("plain-"))
    return name


def _passed(report: str) -> set[str]:
    return {line.split()[1] for line in report.splitlines() if line.startswith("PASS ")}


def _wait_active(workloads: Namespace, types: set[str]) -> None:
    """The types of the published devices prove which revision is active."""
    vgpu, pods = workloads.vgpu, f"{PODS}?labelSelector=app.kubernetes.io/component=node"
    wait_until(
        lambda: {device["attributes"]["type"]["string"] for device in vgpu.devices()} == types, f"the node publishes {types}"
    )
    wait_until(lambda: len(vgpu.cluster.api.get(pods)["items"]) == 1, "the previous pod is gone")
    vgpu.settle()


def _limits_of_new_process(workloads: Namespace, name: str) -> set[Slice]:
    known = workloads.recorded(name)
    seen = json.loads(workloads.inside(name, "sh", "-c", f"{SCRIPT}true").splitlines()[-1])
    assert set(seen["pids"]) - set(known)
    return set(slices_in(seen).values())
