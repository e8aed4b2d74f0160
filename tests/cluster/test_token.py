"""What a real API server lets dra-plugin's token do: its own work, and nothing in the name of another node or component."""

import asyncio
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from vgpu_dra.claims.api import ApiClaims, ApiNodeObjects
from vgpu_dra.events import documents
from vgpu_dra.events.api import ApiEvents
from vgpu_dra.events.documents import EventCount, Occurrence, Reason, Severity, Subject
from vgpu_dra.slices.api import ApiSlices
from vgpu_kube import connection
from vgpu_kube.connection import KubeApi
from vgpu_kube.errors import ApiRejected
from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.polling import wait_until
from vgpu_state import ids
from vgpu_state.claims import PodRef
from vgpu_testkit.cluster.pods import PODS, script_pod
from vgpu_testkit.cluster.slice_cleanup import cancel_slice_cleanup
from vgpu_testkit.cluster.vgpu import account
from vgpu_testkit.cluster.vgpu.pods import Namespace, claim_spec, pod, request
from vgpu_testkit.cluster.vgpu.services import SLICES, VgpuCluster

_NODE = "vgpu-node"
_EVENTS = "/api/v1/namespaces/default/events"
_ROLES = "/apis/rbac.authorization.k8s.io/v1"
_POLICIES = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies"
_FIRST = "2026-01-01T00:00:00Z"

_SLICE = "dra-plugin may write only ResourceSlices of the driver manager.nvidia.com and of its own node"
_POOL = "dra-plugin may write only ResourceSlices of the pool that has the name of its own node"
_SOURCE = "dra-plugin may write only Events that name vgpu-dra-plugin and its own node as their source"
_ABOUT = "dra-plugin may write only Events about pods, ResourceClaims and its own node"


@pytest.fixture(scope="module")
def vgpu(processes: VgpuCluster) -> VgpuCluster:
    return processes


def _slice(name: str = "mine", *, node: str = _NODE, driver: str = "manager.nvidia.com", pool: str | None = None) -> Object:
    spec = {"driver": driver, "nodeName": node, "pool": {"name": pool or node, "generation": 1, "resourceSliceCount": 1}}
    return {"apiVersion": "resource.k8s.io/v1", "kind": "ResourceSlice", "metadata": {"name": name}, "spec": spec}


def _event(
    name: str = "mine", *, kind: str = "Pod", about: str = "a", component: str = "vgpu-dra-plugin", **fields: Any
) -> Object:
    namespace = fields.pop("namespace", "default")
    return {
        "apiVersion": "v1",
        "kind": "Event",
        "metadata": {"name": name, "namespace": namespace},
        "involvedObject": {"apiVersion": "v1", "kind": kind, "name": about, "namespace": namespace},
        "source": {"component": component, "host": _NODE},
        "reportingComponent": component,
        "reportingInstance": _NODE,
        "reason": "Test",
        "message": "a test",
        "type": "Normal",
        **fields,
    }


class Token:
    """Requests with dra-plugin's token, each on a connection of its own."""

    def __init__(self, kubeconfig: Path) -> None:
        self._kubeconfig = kubeconfig

    def ask(self, method: str, path: str, body: Object | None = None) -> Any:
        return self.run(lambda api: api.request(method, path, body=body))

    def run(self, work: Any) -> Any:
        async def run() -> Any:
            api = KubeApi(partial(connection.connect, self._kubeconfig, user_agent="test"))
            try:
                await api.prepare()  # so that the client's slow import does not count against the request's timeout
                return await work(api)
            finally:
                await api.close()

        return asyncio.run(run())

    def rejection(self, method: str, path: str, body: Object | None = None) -> str:
        """Returns why the API server rejects the request, or "" if it accepts it."""
        try:
            self.ask(method, path, body)
        except ApiRejected as rejected:
            return rejected.reason
        return ""


@pytest.fixture(scope="module")
def token(running_cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Token:
    """As a pod on the cluster's node has it."""
    cancel_slice_cleanup(running_cluster)
    account.install(running_cluster)
    folder = tmp_path_factory.mktemp("token")
    found = Token(account.kubeconfig(running_cluster, folder, account.token_of_pod(running_cluster)))
    # An API server applies a new policy after a moment.
    wait_until(lambda: found.rejection("POST", f"{SLICES}?dryRun=All", _slice(node="node-b")), "the policy for slices applies")
    wait_until(lambda: found.rejection("POST", f"{_EVENTS}?dryRun=All", _event(component="a")), "the policy for Events applies")
    return found


# --- what dra-plugin does ---


def test_slice_of_the_own_node_is_created_changed_and_deleted(cluster: Cluster, token: Token) -> None:
    stored = token.ask("POST", SLICES, _slice())
    stored["spec"]["pool"]["generation"] = 2
    token.ask("PUT", f"{SLICES}/mine", stored)
    assert cluster.api.get(f"{SLICES}/mine")["spec"]["pool"]["generation"] == 2

    token.ask("DELETE", f"{SLICES}/mine")

    assert not cluster.api.exists(f"{SLICES}/mine")


@pytest.mark.parametrize(
    ("resource", "verb"),
    [*(("resourceslices", verb) for verb in ("list", "watch", "create", "update", "delete")), ("resourceclaims", "get")],
)
def test_standby_notices_a_missing_permission_and_stores_nothing(
    cluster: Cluster, token: Token, resource: str, verb: str
) -> None:
    async def find_rejection(api: KubeApi) -> str:
        try:
            await ApiSlices(api, ids.parse_node_name(_NODE)).check_access()
            await ApiClaims(api).check_access()
        except ApiRejected as rejected:
            return rejected.reason
        return ""

    role = f"{_ROLES}/clusterroles/vgpu-manager"
    rules, slices = cluster.api.get(role)["rules"], cluster.api.get(SLICES)["items"]
    fewer = [
        rule | {"verbs": sorted({*rule["verbs"]} - {verb})} if rule.get("resources") == [resource] else rule for rule in rules
    ]

    cluster.api.patch(role, {"rules": fewer})
    try:
        wait_until(lambda: f'cannot {verb} resource "{resource}"' in token.run(find_rejection), "the standby is denied")
    finally:
        cluster.api.patch(role, {"rules": rules})

    wait_until(lambda: token.run(find_rejection) == "", "the standby has every permission again")
    assert cluster.api.get(SLICES)["items"] == slices


def test_only_the_pods_of_the_own_node_are_read(cluster: Cluster, token: Token) -> None:
    def read(name: str, *, node: str) -> str:
        wanted = PodRef(uid=ids.parse_pod_uid(_UID), namespace="default", name=name)
        try:
            return token.run(lambda api: ApiNodeObjects(api, ids.parse_node_name(node)).fetch_pod(wanted))["spec"]["nodeName"]
        except ApiRejected as rejected:
            return str(rejected.status)

    for name, node in (("here", _NODE), ("there", "node-b")):
        document = script_pod("true")
        document["spec"] |= {"nodeName": node, "terminationGracePeriodSeconds": 0}
        cluster.api.create(PODS, document | {"metadata": {"name": name}})

    try:
        wait_until(lambda: read("here", node=_NODE) == _NODE, "the node's authorizer knows its pod")
        assert [read("there", node=_NODE), read("there", node="node-b")] == ["403", "403"]
    finally:
        for name in ("here", "there"):
            cluster.api.delete(f"{PODS}/{name}")


_UID = "0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11"
_SUBJECTS = {
    "pod": Subject(api_version="v1", kind="Pod", namespace="default", name="a", uid=_UID),
    "claim": Subject(api_version="resource.k8s.io/v1", kind="ResourceClaim", namespace="default", name="a", uid=_UID),
    "node": documents.node_subject(ids.parse_node_name(_NODE)),
}


@pytest.mark.parametrize("subject", _SUBJECTS.values(), ids=_SUBJECTS)
def test_event_of_dra_plugin_is_written_and_its_count_rises(cluster: Cluster, token: Token, subject: Subject) -> None:
    happened = Occurrence(subject=subject, reason=Reason.PREPARE_REFUSED, severity=Severity.WARNING, note="a test")
    name = documents.event_name(subject, _UID[:8])
    first, second = (EventCount(count=count, first=_FIRST, last=_FIRST) for count in (1, 2))

    token.run(lambda api: ApiEvents(api).write(documents.create(happened, first, name=name, reporter=ids.parse_node_name(_NODE))))
    token.run(lambda api: ApiEvents(api).write(documents.raise_count(happened, second, name=name)))

    assert cluster.api.get(f"{_EVENTS}/{name}")["count"] == 2
    cluster.api.delete(f"{_EVENTS}/{name}")


# --- what it may not do ---


@pytest.fixture(scope="module")
def unbounded(running_cluster: Cluster, token: Token) -> Iterator[Token]:
    """Yields the token with every permission for slices and Events, so that only the policies deny. Adds foreign objects."""
    api = running_cluster.api
    rules = [
        {"apiGroups": ["resource.k8s.io"], "resources": ["resourceslices"], "verbs": ["*"]},
        {"apiGroups": ["", "events.k8s.io"], "resources": ["events"], "verbs": ["*"]},
    ]
    role = {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "unbounded"}
    subject = {"kind": "ServiceAccount", "name": "vgpu-manager", "namespace": account.NAMESPACE}
    made = [
        (f"{_ROLES}/clusterroles", {"metadata": {"name": "unbounded"}, "rules": rules}),
        (f"{_ROLES}/clusterrolebindings", {"metadata": {"name": "unbounded"}, "roleRef": role, "subjects": [subject]}),
        (SLICES, _slice("of-node-b", node="node-b")),
        (SLICES, _slice("of-another-driver", driver="gpu.example.com")),
        (_EVENTS, _event("of-kubelet", component="kubelet")),
    ]
    for path, document in made:
        api.create(path, document)
    wait_until(lambda: "forbidden: User" not in token.rejection("DELETE", f"{SLICES}/of-node-b?dryRun=All"), "RBAC allows all")
    yield token
    for path, document in made:
        api.delete(f"{path}/{document['metadata']['name']}")


_MORE = {"metadata": {"labels": {"a": "b"}}}
_NEW_EVENT = {
    "metadata": {"name": "mine", "namespace": "default"},
    "eventTime": "2026-01-01T00:00:00.000000Z",
    "reportingController": "kubelet",
    "reportingInstance": _NODE,
    "regarding": {"kind": "Pod", "name": "a", "namespace": "default"},
    "reason": "Killing",
    "action": "Killing",
    "type": "Normal",
    "note": "a test",
}
_REJECTED: dict[str, tuple[str, str, Object | None, str]] = {
    "a slice of another node": ("POST", SLICES, _slice(node="node-b"), _SLICE),
    "a slice of another driver": ("POST", SLICES, _slice(driver="gpu.example.com"), _SLICE),
    "a slice in the pool of another node": ("POST", SLICES, _slice(pool="node-b"), _POOL),
    "a change of another node's slice": ("PATCH", f"{SLICES}/of-node-b", _MORE, _SLICE),
    "a change of another driver's slice": ("PATCH", f"{SLICES}/of-another-driver", _MORE, _SLICE),
    "the end of another node's slice": ("DELETE", f"{SLICES}/of-node-b", None, _SLICE),
    "the end of another driver's slice": ("DELETE", f"{SLICES}/of-another-driver", None, _SLICE),
    "the end of all slices": ("DELETE", SLICES, None, _SLICE),
    "an Event in kubelet's name": ("POST", _EVENTS, _event(component="kubelet"), _SOURCE),
    "an Event with another source": ("POST", _EVENTS, _event(source={"component": "kubelet", "host": _NODE}), _SOURCE),
    "an Event from another node": ("POST", _EVENTS, _event(reportingInstance="node-b"), _SOURCE),
    "an Event in kubelet's name by the new API": (
        "POST",
        "/apis/events.k8s.io/v1/namespaces/default/events",
        _NEW_EVENT,
        _SOURCE,
    ),
    "a change of kubelet's Event": ("PATCH", f"{_EVENTS}/of-kubelet", {"count": 9}, _SOURCE),
    "kubelet's Event made its own": ("PATCH", f"{_EVENTS}/of-kubelet", _event("of-kubelet"), _SOURCE),
    "the end of kubelet's Event": ("DELETE", f"{_EVENTS}/of-kubelet", None, _SOURCE),
    "an Event about another node": ("POST", _EVENTS, _event(kind="Node", about="node-b"), _ABOUT),
    "an Event about a Secret": ("POST", _EVENTS, _event(kind="Secret"), _ABOUT),
    "an Event in kube-system": (
        *("POST", "/api/v1/namespaces/kube-system/events", _event(namespace="kube-system")),
        "dra-plugin may not write Events in kube-system",
    ),
}


@pytest.mark.parametrize(("method", "path", "body", "reason"), _REJECTED.values(), ids=_REJECTED)
def test_write_outside_dra_plugins_scope_is_denied_whatever_rbac_allows(
    unbounded: Token, method: str, path: str, body: Object | None, reason: str
) -> None:
    assert unbounded.rejection(method, path, body).endswith(f" denied request: {reason}")


def test_slice_of_the_own_node_cannot_be_moved_to_another(cluster: Cluster, unbounded: Token) -> None:
    stored = unbounded.ask("POST", SLICES, _slice())
    stored["spec"]["nodeName"] = "node-b"

    # Kubernetes sees to this itself, before it asks the policy.
    rejection = unbounded.rejection("PUT", f"{SLICES}/mine", stored)
    assert rejection.endswith('spec.nodeName: Invalid value: "node-b": field is immutable')

    cluster.api.delete(f"{SLICES}/mine")


@pytest.mark.parametrize(("path", "body"), [(SLICES, _slice()), (_EVENTS, _event())], ids=["slice", "event"])
@pytest.mark.usefixtures("token")  # it has waited for the policies
def test_token_of_no_pod_writes_nothing(cluster: Cluster, tmp_path: Path, path: str, body: Object) -> None:
    free = Token(account.kubeconfig(cluster, tmp_path, account.token(cluster)))

    rejection = free.rejection("POST", path, body)

    assert rejection.endswith(": the token names no node; dra-plugin needs the token of a pod that runs on a node")


@pytest.mark.usefixtures("token")
def test_api_server_finds_no_fault_in_the_policies(cluster: Cluster) -> None:
    names = ("slices", "events", "usage", "requests")
    paths = [f"{_POLICIES}/vgpu-manager-{of}" for of in names]
    checked = [cluster.api.wait_for(path, lambda policy: "typeChecking" in policy.get("status", {})) for path in paths]

    assert [policy["status"]["typeChecking"] for policy in checked] == [{}, {}, {}, {}]


def test_claim_waits_for_nri_plugin_if_dra_plugin_may_not_read_pods(namespace: Namespace) -> None:
    vgpu = namespace.vgpu
    vgpu.stack.nri.kill()
    vgpu.wait_nri_away()

    name = namespace.create(pod(namespace.template(claim_spec(request("gpu", memory="1Gi", cores="10")))))

    namespace.wait_event(name, "components/eager-claims")
    vgpu.stack.nri.start()
    namespace.wait_running(name)
    assert set(vgpu.modes().values()) == {"lazy"}
