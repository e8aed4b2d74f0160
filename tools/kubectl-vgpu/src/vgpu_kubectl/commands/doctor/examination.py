"""Runs the checks of `kubectl vgpu doctor`. A check whose input the user may not read becomes a note."""

from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from functools import partial

from vgpu_kube.documents import Document
from vgpu_kube.scheduling.schedulers import DEFAULT_SCHEDULER
from vgpu_kubectl.commands.doctor import enforcement, holds, nodes, other_stacks, rollouts
from vgpu_kubectl.commands.doctor.autoscaler import examine_autoscaling, examine_karpenter
from vgpu_kubectl.commands.doctor.finding import ASK_ADMINISTRATOR, Finding, Severity, good, note, unchecked, wrong
from vgpu_kubectl.commands.doctor.gpu_requests import examine_pending, examine_queueing_tools
from vgpu_kubectl.commands.doctor.policy import (
    autoscaler_checks,
    cluster_checks,
    dynamic_mig_checks,
    enforcement_checks,
    node_checks,
    reservation_checks,
    scheduler_checks,
    workload_checks,
)
from vgpu_kubectl.commands.doctor.policy.allocation_checks import UnusableClaimFinder
from vgpu_kubectl.commands.doctor.policy.lost_claims import LostClaimFinder
from vgpu_kubectl.commands.doctor.policy.neighbors import gpu_stacks
from vgpu_kubectl.commands.doctor.policy.neighbors.headroom import Headroom
from vgpu_kubectl.commands.doctor.policy.queue_checks import QueueLoad
from vgpu_kubectl.commands.doctor.policy.request_checks import PendingRequests
from vgpu_kubectl.commands.doctor.policy.restore_checks import OrphanFinder
from vgpu_kubectl.commands.doctor.preemption import check_holds
from vgpu_kubectl.commands.doctor.webhook import examine_webhook
from vgpu_kubectl.explain.unscheduled.unknowns import scheduler_of
from vgpu_kubectl.installation.reading import ADMISSION, RBAC, find, items, list_pods
from vgpu_kubectl.installation.unconverted import WITHOUT_SHARE
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.cluster import read_cluster
from vgpu_kubectl.model.finished_pods import FinishedPods
from vgpu_kubectl.model.installed.location import VARIABLE
from vgpu_kubectl.model.installed.workloads import PLUGINS, Installation
from vgpu_kubectl.model.messages.explanation import REINSTALL, Explanation
from vgpu_kubectl.model.services import is_active
from vgpu_kubectl.model.snapshot import full_name
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import Forbidden, NotFound
from vgpu_state import driver

_NOT_INSTALLED = wrong(
    "neither dra-plugin nor device-plugin is installed, so this driver serves no GPU",
    markup(t"see docs/operate/setup.md; {WITHOUT_SHARE}"),
)
_MAX_PODS = 5000  # in some clusters, a second scheduler has all pods


def examine_cluster(api: Api, installation: Installation | None) -> Iterator[Finding]:
    """Yields the findings about cluster-wide objects. `installation` is None if the user cannot see it."""
    api = api.with_cache("deviceclasses")
    version = str(api.get("/version").get("gitVersion"))
    classes = _class_names(api)
    has_dra = bool(installation and "dra-plugin" in installation.services) or "vgpu-manager" in (classes or ())
    release = cluster_checks.check_release(version) if has_dra or classes is None else good(f"Kubernetes is {version}")
    yield note(release.said, release.advice) if release.verdict is Severity.WRONG and not has_dra else release
    if classes is None:
        yield unchecked("device classes")
    elif has_dra:
        yield from _examine_classes(api, classes)
    if has_dra:
        yield from _if_allowed("admission policies", lambda: _examine_policies(api, installation))
        yield from _examine_sharing(api)
        yield from examine_queueing_tools(api)
    # After an uninstall, claims can still hold GPUs.
    headroom = Headroom()
    claims = _examine_claims(api, version, installation, headroom.note_pods(list_pods(api, installation)))
    yield from (finding for finding in claims if has_dra or classes is None or finding.verdict is Severity.WRONG)
    if installation:
        yield from workload_checks.check_daemon_sets(installation)
        yield from _if_allowed("ConfigMaps", lambda: _examine_plugins(api, installation, has_dra=has_dra))
        yield from rollouts.examine_hooks(api, installation)
        yield from rollouts.examine_headroom(api, installation, headroom)
        yield from _if_allowed("RBAC objects and RuntimeClasses", lambda: _examine_dependencies(api, installation))
        yield from _if_allowed("the webhook's objects", lambda: _examine_webhook(api, installation, has_dra=has_dra))
        yield from _if_allowed("the descheduler's workloads and ConfigMaps", lambda: holds.examine_neighbors(api, installation))


def examine_nodes(api: Api, only: str, installation: Installation | None) -> Iterator[Finding]:
    """Yields the findings about all nodes, or about the node named in `only`."""
    reports: dict[str, enforcement_checks.NodeReport] = {}
    if installation is None:
        yield unchecked(
            "vgpu-manager pods", f"{ASK_ADMINISTRATOR}; if you can list them in their namespace, set {VARIABLE} to it"
        )
    elif not installation.services and (installation.daemon_sets == () or not only):
        yield from (_NOT_INSTALLED,) if only else ()
    else:
        yield from _if_allowed("nodes", lambda: nodes.examine_coverage(api, installation, only))
        yield from _if_allowed("Events of pods", lambda: nodes.examine_pods(api, installation))
        yield from _if_allowed("GPUs", lambda: nodes.examine_gpus(api, installation, only))
        with suppress(Forbidden):  # the check of the coverage reports the missing permission
            yield from other_stacks.examine_other_stacks(api, installation, only)
            yield from examine_autoscaling(api, installation, only)
        yield from _if_allowed("Karpenter's NodePools and NodeClaims", lambda: examine_karpenter(api, installation, only))
        reports, unread = enforcement.read_reports(api, installation)
        yield from (*enforcement_checks.check_enforcement(reports), *unread)
        yield from enforcement_checks.check_unpublished(reports)
        if only:
            yield from enforcement_checks.check_disabled_kernel_limits(reports)
            yield from rollouts.examine_node_headroom(api, installation, only)
        if "dra-plugin" in installation.services:
            yield from _if_allowed("containers without a GPU request", lambda: other_stacks.examine_unrequested_gpus(api, only))
            with suppress(Forbidden):  # the check of the GPUs reports the missing permission
                obstacles = {node: report.mig_obstacle for node, report in reports.items() if report.mig_obstacle}
                yield from nodes.examine_dynamic_mig(api, installation, only, obstacles)
    if only:  # for all nodes, this is part of the checks of the claims
        yield from _if_allowed("ResourceClaims", lambda: other_stacks.examine_second_holders(api, installation, only))
    with suppress(Forbidden, NotFound):  # a hold can outlast the installation
        candidates = [api.get(f"/api/v1/nodes/{only}")] if only else api.list_all("nodes")
        yield from check_holds(candidates, now=api.now(), is_installed=installation is None or installation.daemon_sets != ())
    solved = {node: report.solved for node, report in reports.items()}
    yield from _if_allowed("Events of nodes", lambda: nodes.examine_current_events(api, only, installation, solved))


def _class_names(api: Api) -> set[str] | None:
    try:
        return _names(api.list_all("deviceclasses"))
    except NotFound:  # the cluster does not serve DRA
        return set()
    except Forbidden:
        return None


def _examine_classes(api: Api, names: set[str]) -> Iterator[Finding]:
    yield cluster_checks.check_classes(names)
    yield from gpu_stacks.check_extended_resources(list(api.list_all("deviceclasses")))
    if driver.HOTPLUG_CLASS not in names:
        yield from cluster_checks.check_without_hotplug_class(api.list_everywhere("resourceslices"))
    if driver.ADMIN_CLASS not in names:
        yield from cluster_checks.check_without_admin_class(api.list_everywhere("resourceslices"))


def _examine_sharing(api: Api) -> Iterator[Finding]:
    yield from cluster_checks.check_sharing(api.list_everywhere("resourceslices"))
    if quotas := cluster_checks.find_quotas_without_shares(api.in_full().list_everywhere("resourcequotas")):
        yield from cluster_checks.check_quotas_without_shares(quotas, api.list_everywhere("namespaces"))
    if api.hidden & {"resourcequotas", "namespaces"}:
        yield unchecked("the ResourceQuotas and budgets of all namespaces")


def _examine_policies(api: Api, installation: Installation | None) -> Iterator[Finding]:
    names = _names(items(api, f"{ADMISSION}/validatingadmissionpolicies"))
    findings = [cluster_checks.check_policies(names)]
    if cluster_checks.EXTENSION_POLICY not in names:
        findings += cluster_checks.check_without_extension_policy(api.list_everywhere("resourceslices"))
    if installation and autoscaler_checks.removes_taint(installation) and autoscaler_checks.POLICY not in names:
        findings.append(autoscaler_checks.NO_POLICY)
    bindings = f"{ADMISSION}/validatingadmissionpolicybindings"
    findings += _if_allowed("policy bindings", lambda: cluster_checks.check_bindings(names, items(api, bindings)))
    yield from [finding for finding in findings if finding.verdict is Severity.WRONG] or findings


def _examine_claims(api: Api, version: str, installation: Installation | None, pods: Iterable[Document]) -> Iterator[Finding]:
    """Checks claims, pending requests and second schedulers. It streams claims and pods once, and retains few of them."""
    our_claims: set[str] = set()
    of_second_schedulers: list[Document] = []
    now, served = api.now(), node_checks.nodes_with("dra-plugin", installation.pods) if installation else None
    second_holders = other_stacks.new_second_holder_finder(api, installation)
    lost, queue, pending = LostClaimFinder(), QueueLoad(now.timestamp()), PendingRequests()
    finished = FinishedPods()
    pods = finished.note_pods(lost.note_pods(queue.note_pods(_note_second_schedulers(pods, of_second_schedulers))))
    allocations = UnusableClaimFinder(
        pending.note_pods(pods), api.list_everywhere("resourceslices"), served, now=now, find_pod=partial(_find_pod, api)
    )
    leftovers = OrphanFinder(now)
    unprotected: list[str] = []
    blocked: list[Finding] = []

    def read_claims() -> Iterator[Document]:
        for claim in api.in_full().list_everywhere("resourceclaims"):
            lost.add(claim)
            if scheduler_checks.is_our_claim(claim):
                our_claims.add(full_name(claim))
                if second_holders.conflicts_of(claim):
                    second_holders.add(claim)
                else:
                    allocations.add(claim, knows_pods="pods" not in api.hidden)
                leftovers.add(claim)
                queue.add(claim)
                pending.add(claim)
                blocked.extend(reservation_checks.check_finished_pods(claim, finished))
                if reservation_checks.has_lost_finalizer(claim):
                    unprotected.append(full_name(claim))
            yield claim

    findings = [*cluster_checks.check_claims(read_claims(), now=now), *allocations.findings(), *leftovers.findings(), *blocked]
    findings += [*second_holders.findings(), *reservation_checks.check_finalizers(unprotected), *_examine_lost_claims(api, lost)]
    if hidden := ", ".join(sorted(api.hidden & {"pods", "resourceclaims", "resourceslices"})):
        findings.append(
            note(f"unused claims were not checked, because you lack permission to list all {hidden}", ASK_ADMINISTRATOR)
        )
    yield from [finding for finding in findings if finding.verdict is not Severity.GOOD] or findings
    yield from examine_pending(api, pending)
    yield from queue.findings(version)
    schedulers = list(scheduler_checks.read_schedulers(api.list_everywhere("deployments")))
    yield from scheduler_checks.check_schedulers(
        schedulers, scheduler_checks.group_pods(of_second_schedulers, our_claims), version
    )
    if "deployments" in api.hidden:
        yield unchecked("the Deployments of second schedulers")


def _find_pod(api: Api, namespace: str, name: str) -> Document | None:
    with suppress(Forbidden):
        return find(api, f"/api/v1/namespaces/{namespace}/pods/{name}")
    return None


def _examine_lost_claims(api: Api, lost: LostClaimFinder) -> Iterator[Finding]:
    """Confirms lost claims with a second list of pods. It sends no request unless a pod seems to have lost one."""
    if lost.namespaces() and "resourceslices" not in api.hidden:
        specs = (resource_slice["spec"] for resource_slice in api.list_everywhere("resourceslices"))
        lost.keep_nodes({spec.get("nodeName", "") for spec in specs if spec.get("driver") == driver.NAME})
    namespaces = lost.namespaces()
    with suppress(Forbidden, NotFound):
        if namespaces and "resourceclaims" in api.hidden:
            namespaces &= {api.namespace}
            # The first list is also empty if the user may not even list the claims of their own namespace.
            next(api.list_all("resourceclaims", namespace=api.namespace, limit="1"), None)
        yield from lost.findings(pod for namespace in namespaces for pod in api.list_all("pods", namespace=namespace))


def _note_second_schedulers(pods: Iterable[Document], found: list[Document]) -> Iterator[Document]:
    """Yields all pods, and appends to `found` those that use a second scheduler and have not terminated."""
    for pod in pods:
        if scheduler_of(pod) != DEFAULT_SCHEDULER and is_active(pod) and len(found) < _MAX_PODS:
            found.append(pod)
        yield pod


def _examine_plugins(api: Api, installation: Installation, *, has_dra: bool) -> Iterator[Finding]:
    """Finds a deleted DaemonSet by the objects that were installed with it."""
    services, namespace = installation.services, installation.namespace
    if services & PLUGINS:
        yield good(f"vgpu-manager is installed in the namespace {namespace}")
    if installation.daemon_sets is None:  # one may exist without pods
        return
    if not (has_dra or services & PLUGINS):
        yield _NOT_INSTALLED
        return
    advice = Explanation(REINSTALL, "if you removed it on purpose, also delete its ")
    if has_dra and "dra-plugin" not in services:
        yield wrong(f"dra-plugin is missing, so {workload_checks.EFFECTS['dra-plugin']}", advice.before("device classes"))
    if "device-plugin" not in services and find(api, f"/api/v1/namespaces/{namespace}/configmaps/vgpu-device-plugin"):
        yield wrong(f"device-plugin is missing, so {workload_checks.EFFECTS['device-plugin']}", advice.before("ConfigMap"))


def _examine_dependencies(api: Api, installation: Installation) -> Iterator[Finding]:
    """Checks the RuntimeClasses and RBAC objects, whose deletion does not affect the readiness of running pods."""
    specs = [pod["spec"] for pod in installation.pods] + [
        daemon_set["spec"]["template"]["spec"] for daemon_set in installation.daemon_sets or ()
    ]
    for name in sorted({spec["runtimeClassName"] for spec in specs if spec.get("runtimeClassName")}):
        if not find(api, f"/apis/node.k8s.io/v1/runtimeclasses/{name}"):
            advice = markup(
                "on EKS, AKS or GKE, install overlays/standard-eks, standard-aks or standard-gke (with Helm, set `platform`); "
                "otherwise create it, or set runtimeClassName: docs/operate/setup.md"
            )
            yield wrong(f"the RuntimeClass {name} is missing, so vgpu-manager pods cannot be created", advice)
    roots = {"ServiceAccount": f"/api/v1/namespaces/{installation.namespace}", "ClusterRole": RBAC, "ClusterRoleBinding": RBAC}
    accounts = {"vgpu-manager": "dra-plugin cannot prepare claims", "vgpu-webhook": "the webhook cannot read claims and budgets"}
    for name in sorted(accounts.keys() & {spec.get("serviceAccountName") for spec in specs}):
        for kind, root in roots.items():
            if not find(api, f"{root}/{kind.lower()}s/{name}"):
                yield wrong(f"the {kind} {name} is missing, so {accounts[name]}", REINSTALL)


def _examine_webhook(api: Api, installation: Installation, *, has_dra: bool) -> Iterator[Finding]:
    finding = None
    for finding in examine_webhook(api, installation.namespace):
        yield finding
    if finding is None and has_dra:
        yield from dynamic_mig_checks.check_without_webhook(read_cluster(api.list_everywhere("resourceslices"), ()).gpus)


def _if_allowed(what: str, check: Callable[[], Iterable[Finding]]) -> Iterator[Finding]:
    """Yields the check's findings, or a note if the user lacks permission to read its input."""
    try:
        yield from check()
    except Forbidden:
        yield unchecked(what)


def _names(documents: Iterable[Document]) -> set[str]:
    return {document["metadata"]["name"] for document in documents}
