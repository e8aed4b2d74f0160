"""`why` and `doctor` find out why the webhook has not converted a pod's GPU limits."""

import pytest

from vgpu_kubectl.commands.doctor.command import doctor
from vgpu_testkit.kubectl.documents import CLASSES, share_device, slice_of
from vgpu_testkit.kubectl.in_process import json_output
from vgpu_testkit.kubectl.tenant import MEMORY
from vgpu_testkit.messages import Mentions

BEFORE, INSTALLED, AFTER = (f"2026-01-01T0{hour}:00:00Z" for hour in (1, 2, 3))
LEGACY = "nvidia.com/gpumem"
DELETE = "`kubectl delete pod/web -n default --timeout=5m`"
SELECTOR = {"matchExpressions": [{"key": "manager.nvidia.com/webhook", "operator": "NotIn", "values": ["off"]}]}


@pytest.fixture
def cluster(tenant):
    """An administrator's view of a cluster with the webhook and components/old-names."""
    tenant.terminal.hidden = []
    tenant.objects |= {
        "nodes": [{"metadata": {"name": "node-a"}}],
        "resourceslices": [slice_of("node-a", share_device(0))],
        "deviceclasses": list(CLASSES),
        "mutatingwebhookconfigurations": [
            {
                "metadata": {"name": name, "creationTimestamp": INSTALLED},
                "webhooks": [{"name": f"{entry}.manager.nvidia.com", "namespaceSelector": SELECTOR}],
            }
            for name, entry in (("vgpu-manager-limits", "short-form"), ("vgpu-manager", "old-names"))
        ],
    }
    return tenant


def add_pod(cluster, *, name="web", kind="StatefulSet", created=BEFORE, resource=MEMORY):
    owner = cluster.workload(kind, "owner", 8) if kind else None
    spec = {"containers": [{"name": "main", "resources": {"limits": {resource: "8Gi"}}}]}
    condition = {"type": "PodScheduled", "status": "False", "message": f"0/1 nodes are available: 1 Insufficient {resource}."}
    status = {"phase": "Pending", "conditions": [condition]}
    return cluster.add("Pod", name, owner, metadata={"creationTimestamp": created}, spec=spec, status=status)


def failures(cluster):
    findings = json_output(cluster.terminal, doctor, node="")["findings"]
    return [f"{finding['said']}; {finding['advice']}" for finding in findings if "default/web" in finding["said"]]


def test_pod_is_older_than_the_webhook(cluster):
    add_pod(cluster)

    assert cluster.why("web")[0] == (
        f"its limits {MEMORY} were not converted to a claim, because the pod is older than the webhook; recreate it: {DELETE}"
    )
    assert failures(cluster) == [
        "the GPU limits of these Pending pods were not converted to a claim, because each is older than the webhook: "
        f"default/web; recreate them: {DELETE}"
    ]


@pytest.mark.parametrize(
    ("pod", "facts"),
    [
        ({"resource": LEGACY}, ("older than components/old-names", DELETE)),
        ({"kind": ""}, ("is lost if", "`kubectl get pod/web -n default -o yaml | kubectl replace --force -f -`")),
        ({"kind": "Job"}, ("risk: a Job counts a deleted pod as failed", DELETE)),
        ({"created": AFTER}, ("was created while the webhook skipped its namespace", DELETE)),
    ],
)
def test_cause_and_command_depend_on_the_pod(cluster, pod, facts):
    add_pod(cluster, **pod)

    assert [cluster.why("web")[0], *failures(cluster)] == [Mentions(*facts)] * 2


def test_missing_webhook_must_be_installed_first(cluster):
    add_pod(cluster)
    cluster.objects["mutatingwebhookconfigurations"] = []

    expected = Mentions("the webhook is not installed", "components.webhook=true", "then recreate", DELETE)
    assert [cluster.why("web")[0], *failures(cluster)] == [expected] * 2


@pytest.mark.parametrize("can_read_webhook", [True, False])
def test_label_of_the_namespace_is_named(cluster, can_read_webhook):
    add_pod(cluster)
    cluster.objects["namespaces"][0]["metadata"]["labels"] = {"manager.nvidia.com/webhook": "off"}
    if not can_read_webhook:
        cluster.objects["mutatingwebhookconfigurations"] = None

    expected = Mentions("in a namespace with the label manager.nvidia.com/webhook=off", "remove that label", DELETE)
    assert [cluster.why("web")[0], *failures(cluster)] == [expected] * 2


def test_namespace_that_the_selector_excludes_gets_no_command(cluster):
    add_pod(cluster)
    system = {"key": "kubernetes.io/metadata.name", "operator": "NotIn", "values": ["default"]}
    cluster.objects["mutatingwebhookconfigurations"][0]["webhooks"][0]["namespaceSelector"] = {"matchExpressions": [system]}

    for message in (cluster.why("web")[0], failures(cluster)[0]):
        assert message.endswith("use another namespace, or a ResourceClaimTemplate")


def test_tenant_is_told_to_recreate_the_pod_before_asking_for_the_webhook(tenant):
    add_pod(tenant)

    assert tenant.why("web")[0] == Mentions("is older than the webhook, or that is not installed", DELETE, "an administrator")


def test_doctor_reports_pods_with_different_causes_separately(cluster):
    for name, created in (("web-1", BEFORE), ("web-2", AFTER), ("web-3", BEFORE)):
        add_pod(cluster, name=name, created=created)

    assert failures(cluster) == [
        Mentions("older", "default/web-1, default/web-3", "pod/web-1 -n default --timeout=5m && kubectl delete pod/web-3"),
        Mentions("skipped", "default/web-2"),
    ]
