"""What a real API server lets the chart's service accounts write. test_token has dra-plugin's. None of our services runs."""

import json
from collections.abc import Iterator
from copy import deepcopy
from datetime import UTC, date, datetime
from functools import partial

import pytest

from vgpu_kubectl.commands.selftest.policy import attach_manifests, kinds, manifests
from vgpu_simulator.cluster.api import Api, ApiError, Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu.rollout import KubectlFailed, kubectl
from vgpu_simulator.polling import wait_until
from vgpu_state.claims import ComputePolicy
from vgpu_testkit.cluster.fan_out import WORKLOADS, workload
from vgpu_testkit.cluster.users import client_of, denial
from vgpu_testkit.cluster.vgpu.account import RESOURCES
from vgpu_testkit.helm import enabled, template
from vgpu_webhook.conversion.policy.claim_templates import claim_template
from vgpu_webhook.entries.policy.paths import with_secret_paths

_NAMESPACE = "writes"
_CORE, _DRA = f"/api/v1/namespaces/{_NAMESPACE}", f"{RESOURCES}/namespaces/{_NAMESPACE}"
_JOBS = f"/apis/batch/v1/namespaces/{_NAMESPACE}/jobs"
_LEASES = f"/apis/coordination.k8s.io/v1/namespaces/{_NAMESPACE}/leases"
_ADMISSION = "/apis/admissionregistration.k8s.io/v1"
_OWN = ("vgpu-webhook", "vgpu-manager-webhook-", "vgpu-test", "vgpu-label-namespace", "vgpu-device-plugin")
_KINDS = ("ServiceAccount", "Role", "ClusterRole", "ValidatingAdmissionPolicy")
_ABSENT_OWNER = {"ownerReferences": [{"apiVersion": "v1", "kind": "Node", "name": "absent", "uid": "absent"}]}
_SHARE = {"deviceClassName": "vgpu-manager", "capacity": {"requests": {"memory": "1Gi", "cores": "1"}}}
_GIB = 1 << 30


@pytest.fixture(scope="module")
def running_cluster(control_plane: Cluster) -> Cluster:
    return control_plane


@pytest.fixture(scope="module")
def chart() -> dict[str, Object]:
    return template(enabled("device-plugin", "gpu-hotplug", "packing", "node-hints"), namespace=_NAMESPACE)


@pytest.fixture(scope="module")
def policies(running_cluster: Cluster, chart: dict[str, Object], tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[str]]:
    """Applies the accounts, their permissions and their policies."""
    objects = [
        manifest
        for manifest in chart.values()
        if manifest["kind"].startswith(_KINDS) and manifest["metadata"]["name"].startswith(_OWN)
    ]
    objects += [manifest for key, manifest in chart.items() if key.endswith("/vgpu-manager-device-plugin-events")]
    file = tmp_path_factory.mktemp("writes") / "objects.json"
    file.write_text("\n".join(map(json.dumps, objects)))
    kubectl(running_cluster, "create", "namespace", _NAMESPACE)
    kubectl(running_cluster, "apply", "-f", str(file))
    running_cluster.api.wait_for(f"{_CORE}/serviceaccounts/default", bool)
    yield [manifest["metadata"]["name"] for manifest in objects if manifest["kind"] == "ValidatingAdmissionPolicy"]
    kubectl(running_cluster, "delete", "-f", str(file))
    running_cluster.api.delete(_CORE)


def _account(cluster: Cluster, name: str) -> Api:
    return client_of(cluster, f"system:serviceaccount:{_NAMESPACE}:{name}")


@pytest.fixture(scope="module")
def webhook(running_cluster: Cluster, policies: list[str]) -> Api:
    return _account(running_cluster, "vgpu-webhook")


def _merged(document: Object, changes: Object) -> Object:
    both = {
        key: _merged(document[key], change) for key, change in changes.items() if isinstance(change, dict) and key in document
    }
    return document | changes | both


def _check_denied(ask, cases: dict[str, list]) -> None:
    """Checks that each case is denied. `cases` has the inputs of `ask` by the expected message.

    The API server enforces a new policy after a moment.
    """
    first, (case, *_) = next(iter(cases.items()))
    wait_until(lambda: first in ask(case), f"the API server responds: {first}")
    assert [(case, reason) for words, inputs in cases.items() for case in inputs if words not in (reason := ask(case))] == []


def test_policies_have_no_type_errors(cluster: Cluster, policies: list[str]) -> None:
    paths = [f"{_ADMISSION}/validatingadmissionpolicies/{name}" for name in policies]

    checked = [cluster.api.wait_for(path, lambda policy: "typeChecking" in policy.get("status", {})) for path in paths]

    assert [policy["status"]["typeChecking"] for policy in checked] == [{}] * 11


def test_webhook_writes_only_generated_templates(cluster: Cluster, webhook: Api) -> None:
    def asking(**request: object) -> Object:
        return {"spec": {"spec": {"devices": {"requests": [{"name": "vgpu", **request}]}}}}

    def create(changes: Object) -> str:
        document = _merged(generated, changes)
        return denial(webhook, "POST", f"{RESOURCES}/namespaces/{document['metadata']['namespace']}/{kind}", document)

    kind, spec = "resourceclaimtemplates", asking(exactly=_SHARE)["spec"]["spec"]
    generated = claim_template(
        spec, ComputePolicy.FIXED, namespace=_NAMESPACE, day=date(2026, 1, 1), omits_cores=False, max_memory_bytes=None
    )
    name, config = generated["metadata"]["name"], {"opaque": {"driver": "manager.nvidia.com", "parameters": {}}}
    wishes = [{"name": "a", **_SHARE}, {"name": "b", "deviceClassName": "mig-manager"}]
    cluster.api.patch(_CORE, {"metadata": {"labels": {"resource.kubernetes.io/admin-access": "true"}}})
    for object_name in (name, "copy"):
        cluster.api.create(f"{_DRA}/{kind}", _merged(generated, {"metadata": {"name": object_name}}))
    generated["metadata"]["name"] = "vgpu-0123456789abcdef"

    _check_denied(
        create,
        {
            "with a generated name": [
                {"metadata": {"name": object_name}} for object_name in ("gpu", f"{name}-copy", f"my-{name}")
            ],
            "in kube-system": [{"metadata": {"namespace": "kube-system"}}],
            "may request only vgpu-manager and mig-manager": [
                asking(exactly={"deviceClassName": "nic.example.com"}),
                asking(exactly={"deviceClassName": "vgpu-manager", "adminAccess": True}),
                asking(firstAvailable=[*wishes, {"name": "c", "deviceClassName": "gpu-admin2"}]),
                {"spec": {"spec": {"devices": {"config": [config]}}}},
            ],
        },
    )
    assert [create({}), create(asking(firstAvailable=wishes))] == ["", ""]
    assert denial(webhook, "DELETE", f"{_DRA}/{kind}/{name}") == ""
    assert "with a generated name" in denial(webhook, "DELETE", f"{_DRA}/{kind}/copy")


def test_webhook_changes_only_the_usage_of_extended_resources_in_a_quota(cluster: Cluster, webhook: Api) -> None:
    ours = ("requests.nvidia.com/gpu", "limits.example.com/gpumem", "manager.nvidia.com/memory")
    others = ("pods", "requests.cpu", "count/jobs.batch", "requests.deviceclass.resource.kubernetes.io/a")
    others += ("requests.storageclass.storage.k8s.io/requests.storage",)
    path = f"{_CORE}/resourcequotas/all"
    cluster.api.create(
        f"{_CORE}/resourcequotas", {"metadata": {"name": "all"}, "spec": {"hard": dict.fromkeys(ours + others, "9")}}
    )
    quota = cluster.api.wait_for(path, lambda quota: "pods" in quota["status"].get("used", {}))
    del quota["metadata"]["resourceVersion"]

    def update(changes: Object) -> str:
        return denial(webhook, "PUT", f"{path}/status", _merged(quota, changes))

    try:
        _check_denied(
            update,
            {
                "only status.used": [
                    {"status": {"hard": {ours[0]: "10"}}},
                    {"status": {"hard": None}},
                    {"metadata": _ABSENT_OWNER},
                    {"metadata": {"labels": {"a": "b"}}},
                ],
                "only the usage of extended": [{"status": {"used": used}} for used in (None, *({key: "1"} for key in others))],
            },
        )
        assert update({"status": {"used": dict.fromkeys(ours, "2")}}) == ""
    finally:
        cluster.api.delete(path)


@pytest.mark.parametrize(
    "key", ["ValidatingWebhookConfiguration/vgpu-manager", "MutatingWebhookConfiguration/vgpu-manager-limits"]
)
def test_webhook_changes_only_the_ca_bundle_and_the_paths(
    cluster: Cluster, chart: dict[str, Object], webhook: Api, key: str, request: pytest.FixtureRequest
) -> None:
    document, path = deepcopy(chart[key]), f"{_ADMISSION}/{key.lower().replace('/', 's/')}"
    for entry in document["webhooks"]:
        entry["objectSelector"] = {"matchLabels": {"nothing": "has-this"}}
    document["webhooks"][-1]["clientConfig"] = {"url": "https://127.0.0.1:9443"}
    stored = cluster.api.create(path.rpartition("/")[0], document)
    request.addfinalizer(partial(cluster.api.delete, path))
    first, *others, last = stored["webhooks"]

    def update(changes: Object) -> str:
        return denial(webhook, "PUT", path, _merged(stored, changes))

    changed = [
        {"rules": [first["rules"][0] | {"apiGroups": [""], "resources": ["secrets"]}]},
        {"namespaceSelector": None},
        {"matchConditions": [{"name": "never", "expression": "false"}]},
        {"name": "other.manager.nvidia.com"},
        {"clientConfig": {"service": None, "url": "https://127.0.0.1:9443"}},
        *({"clientConfig": {"service": service}} for service in ({"name": "other"}, {"namespace": "other"}, {"port": 1})),
    ]
    lists = [[_merged(first, change), *others, last] for change in changed]
    lists += [[first, *others, last | {"clientConfig": {"url": "https://127.0.0.1:9444"}}], [*others, last], None]
    _check_denied(
        update,
        {
            "only caBundle and the path": [{"webhooks": webhooks} for webhooks in lists],
            "owners or finalizers": [{"metadata": _ABSENT_OWNER}, {"metadata": {"finalizers": ["a.io/b"]}}],
        },
    )
    entries = with_secret_paths(stored, datetime.now(UTC), "0" * 32)["webhooks"]
    assert update({"webhooks": [_merged(entry, {"clientConfig": {"caBundle": "Y2E="}}) for entry in entries]}) == ""


def test_webhook_writes_only_its_own_leases(cluster: Cluster, webhook: Api) -> None:
    def create(name: str) -> str:
        return denial(webhook, "POST", _LEASES, {"metadata": {"name": name}})

    leader = cluster.api.create(_LEASES, {"metadata": {"name": "leader"}})

    _check_denied(create, {"only the Leases of": ["another"]})
    assert "only the Leases of" in denial(webhook, "PUT", f"{_LEASES}/leader", leader)
    assert [create(f"{prefix}-1") for prefix in ("gpu-budget", "legacy-quota", "short-form-quota")] == ["", "", ""]
    assert create("vgpu-node-hints") == ""


def test_webhook_changes_only_one_annotation_and_the_nominated_node_of_an_unscheduled_pod(cluster: Cluster, webhook: Api) -> None:
    def patch(case: tuple[str, Object]) -> str:
        return denial(webhook, "PATCH", f"{_CORE}/pods/{case[0]}/status", case[1])

    spec = {"containers": [{"name": "main", "image": "none"}], "schedulerName": "nobody", "terminationGracePeriodSeconds": 0}
    cluster.api.create(f"{_CORE}/pods", {"metadata": {"name": "plain"}, "spec": spec})
    cluster.api.create(f"{_CORE}/pods", {"metadata": {"name": "waiting", "annotations": {"own": "1"}}, "spec": spec})
    cluster.api.create(f"{_CORE}/pods", {"metadata": {"name": "bound"}, "spec": {**spec, "nodeName": "absent"}})
    retry, hint = {"metadata": {"annotations": {"manager.nvidia.com/retry": "1"}}}, {"status": {"nominatedNodeName": "a"}}
    changes = [{"status": {"phase": "Failed"}}, {"status": {"podIP": "10.0.0.1"}}, {"metadata": {"labels": {"a": "b"}}}]
    changes += [{"metadata": {"annotations": annotations}} for annotations in ({"a": "b"}, {"own": "2"}, {"own": None}, None)]

    _check_denied(patch, {"only the annotation": [*(("waiting", change) for change in changes), ("bound", {}), ("bound", retry)]})
    assert [patch(("plain", retry)), patch(("waiting", retry)), patch(("waiting", hint))] == ["", "", ""]
    cluster.api.patch(f"{_CORE}/pods/waiting/status", hint)
    assert patch(("waiting", {"status": {"nominatedNodeName": None}})) == ""

    without_hints = template({}, namespace=_NAMESPACE)["ValidatingAdmissionPolicy/vgpu-manager-webhook-pods"]
    cluster.api.patch(f"{_ADMISSION}/validatingadmissionpolicies/vgpu-manager-webhook-pods", {"spec": without_hints["spec"]})
    _check_denied(patch, {"only the annotation": [("plain", hint)]})
    assert patch(("plain", retry)) == ""


@pytest.mark.parametrize("resource", WORKLOADS)
def test_webhook_changes_only_one_annotation_of_a_workload_with_devices(cluster: Cluster, webhook: Api, resource: str) -> None:
    def patch(case: tuple[str, Object]) -> str:
        return denial(webhook, "PATCH", f"{path}/{case[0]}/status", case[1])

    path = f"{WORKLOADS[resource]}/namespaces/{_NAMESPACE}/{resource}"
    plain = {"name": "main", "image": "none", "resources": {"limits": {"cpu": "1"}}}
    specs = {
        "plain": {},
        "gpu": {"initContainers": [{"name": "init", "image": "none", "resources": {"limits": {"example.com/gpu": "1"}}}]},
        "claim": {"resourceClaims": [{"name": "gpu", "resourceClaimName": "absent"}]},
    }
    for name, spec in specs.items():
        document = workload(resource, name, {"containers": [plain], **spec}, replicas=0)
        cluster.api.create(path, _merged(document, {"metadata": {"annotations": {"own": "1"}}}))
    retry = {"metadata": {"annotations": {"manager.nvidia.com/retry": "1"}}}
    changes = [{"status": {"conditions": [{"type": "Forged", "status": "True"}]}}, {"metadata": _ABSENT_OWNER}]
    changes += [{"metadata": {"labels": {"a": "b"}}}]
    changes += [{"metadata": {"annotations": annotations}} for annotations in ({"a": "b"}, {"own": "2"}, {"own": None})]

    _check_denied(
        patch, {"only the annotation": [("gpu", change) for change in changes], "only workloads whose": [("plain", retry)]}
    )
    assert [patch(("gpu", retry)), patch(("claim", retry))] == ["", ""]
    assert "cannot patch" in denial(webhook, "PATCH", f"{path}/gpu", retry)
    assert webhook.get(f"{path}/gpu/status")["metadata"]["name"] == "gpu"
    assert webhook.get("/api/v1/events?fieldSelector=reason=FailedCreate")["kind"] == "EventList"


@pytest.mark.usefixtures("policies")
def test_self_test_creates_only_unprivileged_pods(cluster: Cluster) -> None:
    account, name = _account(cluster, "vgpu-test"), "vgpu-selftest-0123abcd"
    installed = {"containers": [{"name": "dra-plugin", "image": "none"}], "runtimeClassName": "nvidia"}
    spec = manifests.plan_pod(installed, None, claim=name, limit_bytes=_GIB, namespace=None) | {"schedulerName": "nobody"}
    job = manifests.plan_job(name, spec, lifetime_s=60)
    target = cluster.api.create(f"{_CORE}/pods", {"metadata": {"name": f"{name}-x"}, "spec": spec})
    cluster.api.create(_JOBS, _merged(job, {"metadata": {"name": "other"}, "spec": {"suspend": True}}))
    extension, companion = attach_manifests.plan_attachment(
        f"{name}-attach", _merged(target, {"spec": {"nodeName": "a"}}), _GIB, [], gpu_uuids=()
    )
    claim = manifests.plan_claim({"metadata": {"name": name, "uid": "job"}}, _GIB)

    def create_job(changes: Object) -> str:
        return denial(account, "POST", _JOBS, _merged(job, {"spec": {"template": changes}}))

    def create_pod(changes: Object) -> str:
        return denial(account, "POST", f"{_CORE}/pods", _merged(companion, changes))

    def create_claim(document: Object) -> str:
        return denial(account, "POST", f"{_DRA}/resourceclaims", document)

    def container(**changes: object) -> Object:
        return {"spec": {"containers": [_merged(companion["spec"]["containers"][0] | {"resources": {}}, changes)]}}

    secret = {"name": "vgpu-webhook"}
    volumes = [{"hostPath": {"path": "/"}}, {"secret": {"secretName": "vgpu-webhook"}}]
    volumes += [{"projected": {"sources": [{"serviceAccountToken": {"path": "token"}}]}}]
    cases = {
        "service account default": [
            {"spec": {"serviceAccountName": "vgpu-webhook"}},
            {"spec": {"automountServiceAccountToken": True}},
        ],
        "must have the label": [{"metadata": {"labels": {"app.kubernetes.io/name": "vgpu-manager"}}}],
        "the host's namespaces, or volumes": [
            *({"spec": {field: True}} for field in ("hostPID", "hostIPC", "hostNetwork")),
            *({"spec": {"volumes": [{"name": "a", **volume}]}} for volume in volumes),
        ],
        "must run as non-root, without privileges": [
            container(securityContext={"privileged": True, "allowPrivilegeEscalation": None}),
            container(securityContext={"capabilities": {"add": ["SYS_ADMIN"]}}),
            container(securityContext={"runAsNonRoot": False}),
            container(ports=[{"containerPort": 80, "hostPort": 80}]),
            {"spec": {"initContainers": [{"name": "init", "image": "none", "securityContext": {"privileged": True}}]}},
        ],
        "may not read Secrets": [
            container(envFrom=[{"secretRef": secret}]),
            container(env=[{"name": "A", "valueFrom": {"secretKeyRef": {**secret, "key": "tls.key"}}}]),
        ],
    }
    foreign, admin = deepcopy(extension), deepcopy(claim)
    foreign["spec"]["devices"]["config"][0]["opaque"]["parameters"]["pod"] = "notebook"
    admin["spec"]["devices"]["requests"][0]["exactly"] = {"deviceClassName": "gpu-admin", "adminAccess": True}
    cluster.api.patch(_CORE, {"metadata": {"labels": {"resource.kubernetes.io/admin-access": "true"}}})

    _check_denied(create_job, cases)
    _check_denied(create_pod, cases | {"start with vgpu-selftest-": [{"metadata": {"name": "other"}}]})
    _check_denied(create_claim, {"may not have admin access": [foreign, admin]})
    assert "may not change pods" in denial(account, "PATCH", f"{_CORE}/pods/{name}-x", {"metadata": {"labels": {"a": "b"}}})
    assert "start with vgpu-selftest-" in denial(account, "DELETE", f"{_JOBS}/other")
    claims = [extension, *(kinds.adapt_claim(claim, kinds.Scope(kind=kind)) for kind in kinds.CLASSES)]
    claims += [kinds.adapt_claim(claim, kinds.Scope(kind="gpu", strategy=strategy)) for strategy in ("mps", "time-slice")]
    assert {create_job({}), create_pod({}), *map(create_claim, claims)} == {""}


@pytest.mark.usefixtures("policies")
def test_self_test_creates_pods_in_other_namespaces_only_as_a_dry_run(cluster: Cluster) -> None:
    account, path = _account(cluster, "vgpu-test"), "/api/v1/namespaces/default/pods"
    pod = {"metadata": {"generateName": "vgpu-selftest-"}, "spec": {"containers": [{"name": "main", "image": "none"}]}}
    pod["spec"]["schedulerName"] = "nobody"

    def is_denied() -> bool:
        try:
            cluster.api.delete(f"{path}/{account.create(path, pod)['metadata']['name']}")
        except ApiError as error:
            return "may create pods only as a dry run" in str(error)
        return False

    wait_until(is_denied, "the API server enforces the policy")
    assert denial(account, "POST", path, pod) == ""


@pytest.mark.usefixtures("policies")
def test_hook_only_adds_pod_security_labels(cluster: Cluster) -> None:
    account, security = _account(cluster, "vgpu-label-namespace"), "pod-security.kubernetes.io"
    cluster.api.patch(_CORE, {"metadata": {"labels": {f"{security}/audit": "baseline"}}})

    def patch(metadata: Object) -> str:
        return denial(account, "PATCH", _CORE, {"metadata": metadata})

    labels = ({"a": "b"}, {f"{security}/audit": "privileged"}, {f"{security}/audit": None})
    _check_denied(
        patch, {"may only add": [*({"labels": label_set} for label_set in labels), {"annotations": {"a": "b"}}, _ABSENT_OWNER]}
    )
    assert patch({"labels": {f"{security}/enforce": "privileged", f"{security}/warn": "privileged"}}) == ""


@pytest.mark.usefixtures("policies")
def test_device_plugin_creates_only_events_about_its_node(cluster: Cluster, tmp_path) -> None:
    user = f"--as=system:serviceaccount:{_NAMESPACE}:vgpu-device-plugin"
    event = {
        "apiVersion": "v1",
        "kind": "Event",
        "metadata": {"name": "a", "namespace": "default"},
        "involvedObject": {"apiVersion": "v1", "kind": "Node", "name": "node-a"},
        "source": {"component": "vgpu-device-plugin", "host": "node-a"},
        "reportingComponent": "vgpu-device-plugin",
        "reportingInstance": "node-a",
    }

    def create(changes: Object) -> str:
        (tmp_path / "event.json").write_text(json.dumps(_merged(event, changes)))
        options = (user, "--as-user-extra=authentication.kubernetes.io/node-name=node-a", "--dry-run=server", "--validate=false")
        try:
            kubectl(cluster, "create", *options, "-f", str(tmp_path / "event.json"))
        except KubectlFailed as failure:
            return str(failure)
        return ""

    about_pod = {"involvedObject": {"kind": "Pod", "namespace": "default"}}
    forged = [{"involvedObject": {"name": "node-b"}}, about_pod, {"reportingComponent": "vgpu-dra-plugin"}]
    _check_denied(create, {"only Events about its own node": forged})
    assert create({}) == ""
