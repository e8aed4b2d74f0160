"""Each printed command beside a competing pod, and on an object that a tool manages. tests/cluster runs them with Helm."""

import json
import re

import pytest

from vgpu_kubectl.commands.doctor.policy.webhook_checks import check_deployment
from vgpu_kubectl.commands.resize.messages import explain_change
from vgpu_kubectl.extensions.lookup import find_target
from vgpu_kubectl.model.installed.remedies import RemedyAdapter
from vgpu_kubectl.model.sizes import RequestedTotals
from vgpu_testkit.kubectl.documents import our_pod
from vgpu_testkit.kubectl.in_process import opened_api
from vgpu_testkit.kubectl.recommending import DAY, GIB, Shares
from vgpu_testkit.kubectl.tenant import MEMORY, NO_ROOM, Tenant
from vgpu_testkit.messages import Mentions

TAINTED = "0/2 nodes are available: 2 node(s) had untolerated taint(s)."
HELM = {"annotations": {"meta.helm.sh/release-name": "shop"}, "labels": {"app.kubernetes.io/managed-by": "Helm"}}
FLUX = {**HELM, "labels": {"helm.toolkit.fluxcd.io/name": "shop", "helm.sh/chart": "vgpu-0.4.0"}}
ONE_GPU = {"containers": [{"name": "main", "resources": {"limits": {"nvidia.com/gpu": "1"}}}]}


@pytest.fixture
def tenant(terminal):
    return Tenant(terminal)


@pytest.fixture
def shares(terminal):
    return Shares(terminal)


def written_by(manager, operation, field="f:spec"):
    return {"managedFields": [{"manager": manager, "operation": operation, "fieldsV1": {field: {}}}]}


def add_pending(terminal, name, namespace="team-b", **spec):
    metadata = {"namespace": namespace, "name": name, "uid": name}
    terminal.objects["pods"].append({"metadata": metadata, "spec": ONE_GPU | spec, "status": {"phase": "Pending"}})


def stall_rollout(tenant):
    web = tenant.workload("Deployment", "web", 25)
    tenant.running("old", 60, tenant.revision(web, 1, 60))
    tenant.pending("new", 25, NO_ROOM, tenant.revision(web, 2, 25))
    return web


def actions(shares):
    return [(action["risk"], action["command"]) for action in shares.found()[0]["actions"]]


def test_strategy_is_followed_by_its_risk_and_the_competitors(tenant):
    stall_rollout(tenant)
    add_pending(tenant.terminal, "hidden")
    add_pending(tenant.terminal, "no-gpu", "default", containers=[{"name": "main"}])
    assert tenant.why("new")[0].partition("predecessor default/old; ")[2] == (
        "set maxSurge: 0 and maxUnavailable: 1 in spec.strategy.rollingUpdate; risk: a running pod stops first, and if a "
        "pending pod of any namespace takes its GPU, that replica is down until a GPU has room again "
        "(you cannot see the pending pods of other namespaces)"
    )

    add_pending(tenant.terminal, "batch", "default")

    assert tenant.why("new")[0].partition("predecessor default/old; ")[2] == Mentions(
        "set maxSurge: 0", "(pending now: default/batch; you cannot see"
    )


def test_pending_pod_that_is_being_deleted_does_not_compete(tenant):
    stall_rollout(tenant)
    for name in ("batch", "deleted"):
        add_pending(tenant.terminal, name, "default")
    tenant.objects["pods"][-1]["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z"

    assert tenant.why("new")[0] == Mentions("(pending now: default/batch; you cannot see")


@pytest.mark.parametrize(
    ("kind", "spec", "running", "patched", "has_risk"),
    [
        ("StatefulSet", {}, 1, "pod/new", True),
        ("StatefulSet", {}, 0, "statefulset/x", False),
        ("Deployment", {"replicas": 2}, 1, "pod/new", False),
        ("Deployment", {"replicas": 4}, 3, "pod/new", True),
        ("Deployment", {"replicas": 2, "strategy": {"type": "Recreate"}}, 1, "pod/new", True),
    ],
)
def test_toleration_changes_no_running_replica(tenant, kind, spec, running, patched, has_risk):
    workload = tenant.workload(kind, "x", 25, **spec)
    for number in range(running):
        tenant.running(f"x-{number}", 25, workload, tolerations=[{"key": "sku", "operator": "Exists"}])
    tenant.pending("new", 25, TAINTED, workload)

    found = tenant.why("new")[0]

    assert (re.findall(r"kubectl patch (\S+)", found), "risk: a running pod stops first" in found) == ([patched], has_risk)


@pytest.mark.parametrize(
    ("metadata", "manager"),
    [
        (HELM, "the Helm release shop"),
        (FLUX, "the Flux HelmRelease shop"),
        ({"labels": {"kustomize.toolkit.fluxcd.io/name": "apps"}}, "the Flux Kustomization apps"),
        ({"annotations": {"argocd.argoproj.io/tracking-id": "shop:apps/Deployment:default/web"}}, "the Argo CD application shop"),
        (written_by("argocd-controller", "Update"), "Argo CD"),
        ({"labels": {"app.kubernetes.io/managed-by": "Helm"}}, "Helm"),
        (written_by("Terraform", "Apply"), "the field manager Terraform"),
        ({"ownerReferences": [{"kind": "Model", "name": "llama"}]}, "model/llama"),
        ({"annotations": {"argocd.argoproj.io/tracking-id": "`kubectl delete ns x`"}}, "the Argo CD application"),
    ],
)
def test_managed_workload_is_changed_at_its_source(tenant, metadata, manager):
    stall_rollout(tenant)["metadata"] |= metadata

    found = tenant.why("new")[0]

    assert found == Mentions("maxSurge: 0", f"make this change through {manager}, because a direct", "risk")
    assert "kubectl" not in found


@pytest.mark.parametrize(
    "metadata", [written_by("kubectl-client-side-apply", "Update"), written_by("an-observer", "Apply", "f:status")]
)
def test_workload_without_a_manager_gets_its_command(tenant, metadata):
    workload = tenant.workload("Deployment", "web", 25)
    workload["metadata"] |= metadata
    tenant.pending("new", 25, TAINTED, workload)

    assert tenant.why("new")[0] == Mentions("kubectl patch deployment/web")


@pytest.mark.parametrize("kind", ["StatefulSet", "Pod"])
def test_toleration_of_a_managed_object_gets_no_command(tenant, kind):
    workload = None if kind == "Pod" else tenant.workload(kind, "x", 25)
    pod = tenant.pending("new", 25, TAINTED, workload)
    (workload or pod)["metadata"].setdefault("annotations", {}).update(HELM["annotations"])

    found = tenant.why("new")[0]

    assert (found, "kubectl" in found) == (Mentions("add the toleration", "the Helm release shop"), False)


def test_pod_of_a_managed_job_is_patched_although_it_inherits_the_label(tenant):
    job = tenant.workload("Job", "x", 25)
    job["metadata"] |= HELM
    tenant.pending("new", 25, TAINTED, job)["metadata"]["labels"] = HELM["labels"]

    assert tenant.why("new")[0] == Mentions("kubectl patch pod/new", "the manifest of job/x")


def test_recommend_prints_the_risk_and_the_competitors_before_the_change(shares):
    shares.add("web-0")
    for name in "abcd":
        add_pending(shares.terminal, name)

    assert " ".join(shares.lines()) == Mentions(
        "Risk: a running pod stops first", "team-b/a, team-b/b, team-b/c and 1 more", "in statefulset/web"
    )


def test_deployment_that_keeps_its_old_pod_has_no_risk(shares):
    shares.add("api", gib=78, owner=shares.deployment("api"))

    assert actions(shares) == [("", Mentions("kubectl set resources"))]


def test_recreating_a_bare_pod_also_loses_its_files(shares):
    pod, _ = shares.add()
    spec = {"containers": [{"name": "main", "resources": {"limits": {MEMORY: "40Gi"}}}]}
    applied = json.dumps({"kind": "Pod", "metadata": {"name": "notebook"}, "spec": spec})
    pod["metadata"]["annotations"] = {"kubectl.kubernetes.io/last-applied-configuration": applied}

    assert actions(shares) == [(Mentions("files", "pending pod"), "")]


def test_live_resize_has_a_risk_only_if_it_shrinks(shares):
    shares.add("notebook", gib=8, peak_gib=6)
    shares.extend(32)
    shares.add("tight", gib=8, peak_gib=7.9)

    risks = {found["pod"]: found["actions"][0]["risk"] for found in shares.found()}

    assert risks == {"notebook": Mentions("pending pod", "cannot grow back"), "tight": ""}


@pytest.mark.parametrize(("idle_s", "effect"), [(0, "restart"), (3 * DAY, "stop")])
def test_recommend_has_no_command_for_a_helm_release(shares, idle_s, effect):
    shares.add("api", gib=78, owner=shares.deployment("api"), observed_s=4 * DAY, idle_s=idle_s)
    shares.terminal.objects["deployments"][0]["metadata"] |= HELM

    found = [(action["effect"], action["change"], action["command"]) for action in shares.found()[0]["actions"]]

    assert found == [(effect, Mentions("the Helm release shop"), "")]


def test_resize_names_the_competitors_of_an_edit_by_hand(shares):
    shares.add("web-0")
    shares.publish()
    add_pending(shares.terminal, "batch")

    with opened_api(shares.terminal) as api:
        found = explain_change(api, find_target(api, "web-0", "main"), RequestedTotals(4 * GIB, None))

    assert (found, "kubectl" in found) == (Mentions("memory: 4Gi", "risk", "team-b/batch"), False)


def test_doctor_warns_before_it_scales_a_managed_webhook():
    (finding,) = check_deployment({"metadata": HELM, "spec": {"replicas": 0}}, "vgpu-manager")

    assert finding.advice == Mentions("the Helm release shop", "kubectl scale")


def test_release_of_flux_gets_no_helm_command(terminal):
    metadata = {"namespace": "vgpu-manager", "name": "vgpu-manager", **FLUX}
    metadata["labels"] = {**FLUX["labels"], "app.kubernetes.io/part-of": "vgpu-manager"}
    template = our_pod("dra-plugin", node="", port=1)
    terminal.objects |= {"daemonsets": [{"metadata": metadata, "spec": {"template": template}}], "deployments": []}

    with opened_api(terminal) as api:
        found = [RemedyAdapter(api).adapt_message("add components/packing (Helm: components.packing=true)")]

    assert found == ["set the Helm value components.packing=true"]
