"""The webhook's manifests: its privileges, and when the API server calls it."""

import runpy
from pathlib import Path

import pytest
import yaml

from vgpu_kube.pods import quota_keys
from vgpu_webhook.certificates import shared
from vgpu_webhook.entries import entries

ROOT = Path(__file__).parents[2]
WEBHOOK = ROOT / "deploy/kustomize/components/webhook"
NOT_A_MIRROR_POD = {
    "name": "is-not-a-mirror-pod",
    "expression": "!('kubernetes.io/config.mirror' in object.metadata.?annotations.orValue({}))",
}


def _documents(path):
    return list(yaml.safe_load_all(path.read_text()))


def test_webhook_runs_unprivileged_with_a_user_id_of_its_own() -> None:
    pod = _documents(WEBHOOK / "deployment.yaml")[0]["spec"]["template"]["spec"]
    (container,) = pod["containers"]

    assert (pod["securityContext"]["runAsUser"], pod["securityContext"]["runAsNonRoot"]) == (61872, True)
    assert "USER 61872:61872" in (ROOT / "Dockerfile").read_text().partition("AS webhook")[2]
    assert container["securityContext"] == {
        "readOnlyRootFilesystem": True,
        "allowPrivilegeEscalation": False,
        "capabilities": {"drop": ["ALL"]},
    }
    assert [volume for volume in pod["volumes"] if "emptyDir" not in volume] == []


def test_the_webhook_may_write_only_its_own_objects_and_what_has_the_api_server_ask_it() -> None:
    rules = [rule for document in _documents(WEBHOOK / "rbac.yaml") for rule in document.get("rules", [])]

    assert [rule for rule in rules if not {"get", "list", "watch"}.issuperset(rule["verbs"])] == [
        {"apiGroups": [""], "resources": ["pods/status"], "verbs": ["patch"]},
        {"apiGroups": [""], "resources": ["replicationcontrollers/status"], "verbs": ["get", "patch"]},
        {
            "apiGroups": ["apps"],
            "resources": ["daemonsets/status", "replicasets/status", "statefulsets/status"],
            "verbs": ["get", "patch"],
        },
        {"apiGroups": ["batch"], "resources": ["jobs/status"], "verbs": ["get", "patch"]},
        {
            "apiGroups": ["admissionregistration.k8s.io"],
            "resources": ["validatingwebhookconfigurations", "mutatingwebhookconfigurations"],
            "resourceNames": [entries.CONFIGURATION],
            "verbs": ["list", "watch", "update"],
        },
        {
            "apiGroups": ["admissionregistration.k8s.io"],
            "resources": ["mutatingwebhookconfigurations"],
            "resourceNames": ["vgpu-manager-packing"],
            "verbs": ["list", "watch", "update"],
        },
        {"apiGroups": [""], "resources": ["secrets"], "resourceNames": [shared.NAME], "verbs": ["list", "watch", "update"]},
        {"apiGroups": ["coordination.k8s.io"], "resources": ["leases"], "verbs": ["get", "create", "update"]},
    ]


def test_packing_fails_open_and_follows_the_conversion_of_legacy_names() -> None:
    (packing,) = _documents(WEBHOOK.parents[1] / "packing/admission.yaml")
    legacy, *_ = _documents(WEBHOOK.parent / "old-names/admission.yaml")
    short_form = _documents(WEBHOOK / "short-form.yaml")[0]

    assert legacy["metadata"]["name"] < short_form["metadata"]["name"] < packing["metadata"]["name"]
    for entry in packing["webhooks"]:
        assert (entry["failurePolicy"], entry["timeoutSeconds"], entry["sideEffects"]) == ("Ignore", 3, "None")
        assert entry["namespaceSelector"] == legacy["webhooks"][0]["namespaceSelector"]
        assert entry["clientConfig"] == legacy["webhooks"][0]["clientConfig"]


def test_the_api_server_asks_the_webhook_by_its_service_and_never_about_the_system() -> None:
    configurations = _documents(WEBHOOK / "admission.yaml")

    assert {document["metadata"]["name"] for document in configurations} == {entries.CONFIGURATION}
    for entry in [entry for document in configurations for entry in document["webhooks"]]:
        service = entry["clientConfig"]["service"]
        # Without a path: the webhook writes a secret one, and `kubectl apply` leaves it alone.
        assert service == {"namespace": "vgpu-manager", "name": shared.NAME}
        assert entry["namespaceSelector"]["matchExpressions"][:2] == [
            {"key": "kubernetes.io/metadata.name", "operator": "NotIn", "values": ["kube-system", "vgpu-manager"]},
            {"key": "manager.nvidia.com/webhook", "operator": "NotIn", "values": ["off"]},
        ]
        assert entry["timeoutSeconds"] == {"Ignore": 5, "Fail": 15}[entry["failurePolicy"]]


def test_no_webhook_changes_a_mirror_pod() -> None:
    """The conversion would give it claims, for which the API server rejects it, while kubelet runs the static pod as written."""
    paths = (
        WEBHOOK / "short-form.yaml",
        WEBHOOK.parent / "old-names/admission.yaml",
        WEBHOOK.parents[1] / "packing/admission.yaml",
    )
    mutators = (entry for path in paths for entry in _documents(path)[0]["webhooks"])

    assert {entry["name"]: entry["matchConditions"][-1] for entry in mutators if "pods" in entry["rules"][0]["resources"]} == {
        f"{name}.manager.nvidia.com": NOT_A_MIRROR_POD for name in ("short-form", "old-names", "packing")
    }


@pytest.mark.parametrize("path", ["base/requests.yaml", "components/old-names/admission.yaml"])
def test_no_policy_hides_a_static_pod_by_rejecting_its_mirror_pod(path: str) -> None:
    assert _policy_for_pods(path)["matchConditions"] == [NOT_A_MIRROR_POD]


def test_both_conversions_detect_a_lost_share_by_the_same_expression() -> None:
    """Policies cannot share a variable, and each belongs to another part of the installation."""
    short_form, legacy = (
        next(variable["expression"] for variable in _policy_for_pods(path)["variables"] if variable["name"] == "lost")
        for path in ("base/requests.yaml", "components/old-names/admission.yaml")
    )

    is_memory = "key in ['f:manager.nvidia.com/memory', 'f:manager.nvidia.com/memory-percent']"
    assert legacy == (
        short_form.replace(is_memory, "key.startsWith('f:') && key.substring(2) in variables.names")
        .replace("name.startsWith('manager.nvidia.com/')", "name in variables.names")
        .replace("manager.nvidia.com/short-form", "manager.nvidia.com/old-names")
    )


def _policy_for_pods(path):
    documents = _documents(WEBHOOK.parents[1] / path)
    policies = (document["spec"] for document in documents if document["kind"] == "ValidatingAdmissionPolicy")
    (policy,) = (policy for policy in policies if policy["matchConstraints"]["resourceRules"][0]["resources"] == ["pods"])
    return policy


@pytest.mark.parametrize(
    ("paths", "names"),
    [
        (("unclaimed-gpus", "unclaimed-gpus-warning"), "containers namesCdiDevices wouldGetGpus requestsGpus isAgent"),
        (("quotas",), "hard limitsGpus limitsShortForm budgets limitsCores missingBudgets"),
    ],
)
def test_copies_of_a_variable_are_equal(paths: tuple[str, ...], names: str) -> None:
    documents = [document for path in paths for document in _documents(ROOT / f"deploy/kustomize/base/{path}.yaml")]
    first, second = (
        [variable for variable in document["spec"]["variables"] if variable["name"] in names.split()]
        for document in documents
        if document["kind"].endswith("Policy") and document["metadata"]["name"] != "vgpu-manager-quota-marks"
    )

    assert first == second
    assert len(first) == len(names.split())


def test_each_quota_policy_has_the_keys_of_the_webhook_and_the_plugin() -> None:
    text = (ROOT / "deploy/kustomize/base/quotas.yaml").read_text()
    patterns = quota_keys.GPUS, quota_keys.SHORT_FORM, quota_keys.MEMORY, quota_keys.CORES

    assert [text.count(f"key.matches('{pattern.pattern}')") for pattern in patterns] == [3, 3, 3, 3], "run make chart"


def test_make_chart_writes_a_changed_key_into_each_quota_policy() -> None:
    text = (ROOT / "deploy/kustomize/base/quotas.yaml").read_text()
    outdated = text.replace("(v?gpu|mig-)", "gpu").replace("(memory|cores|count)", "memory")

    assert outdated != text
    assert runpy.run_path(str(ROOT / "deploy/quota_policies.py"))["with_current_keys"](outdated) == text
