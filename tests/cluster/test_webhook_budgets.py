"""The GPU budget of a namespace on a real API server, which asks two webhooks in turn."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import pytest
import yaml

from vgpu_kube.requests.denials import OverBudget, decode_causes
from vgpu_simulator.cluster.api import ApiError, Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu.rollout import KubectlFailed, kubectl
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.vgpu.account import RESOURCES
from vgpu_testkit.cluster.vgpu.deployment import kubectl_vgpu
from vgpu_testkit.cluster.vgpu.pods import SLEEP, Box, claim_spec, pod, request
from vgpu_testkit.cluster.vgpu.webhook import two_webhooks
from vgpu_testkit.webhook.slices import gpu, slice_of

_POLICY = Path(__file__).parents[2] / "deploy/kustomize/components/webhook/budgets.yaml"
_TEAM = "team-a"
_SPACE = f"/api/v1/namespaces/{_TEAM}"
_CLAIMS = f"{RESOURCES}/namespaces/{_TEAM}/resourceclaims"
_TEMPLATES = f"{RESOURCES}/namespaces/{_TEAM}/resourceclaimtemplates"
_PODS = f"{_SPACE}/pods"
_MEMORY, _CORES = "manager.nvidia.com/gpu-memory-budget", "manager.nvidia.com/gpu-cores-budget"
_CONFIGURATIONS = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations"
_LEASES = "/apis/coordination.k8s.io/v1/namespaces/default/leases"


@pytest.fixture(scope="module", autouse=True)
def asked(running_cluster: Cluster) -> Iterator[None]:
    kubectl(running_cluster, "apply", "-f", str(_POLICY))
    with two_webhooks(running_cluster, "--webhook-namespace=default"):
        yield
    kubectl(running_cluster, "delete", "-f", str(_POLICY))


@pytest.fixture
def team(cluster: Cluster) -> Iterator[Cluster]:
    """The cluster, with a namespace that may have 100 GiB and 400 %."""
    labels = {_MEMORY: "100Gi", _CORES: "400"}
    cluster.api.create("/api/v1/namespaces", {"metadata": {"name": _TEAM, "labels": labels}})
    cluster.api.wait_for(f"{_SPACE}/serviceaccounts/default", lambda _: True)
    yield cluster
    kubectl(cluster, "delete", "namespace", _TEAM)
    wait_until(lambda: not _budget_leases(cluster), "the garbage collector has deleted the namespace's Lease")


def _budget_leases(cluster: Cluster) -> list[Object]:
    return [lease for lease in cluster.api.get(_LEASES)["items"] if lease["metadata"]["name"].startswith("gpu-budget-")]


def _claim(name: str, memory: str, cores: str = "10") -> Object:
    return {"metadata": {"name": name}, "spec": claim_spec(request("gpu", memory=memory, cores=cores))}


def _create_all(cluster: Cluster, names: list[str]) -> list[str]:
    """Requests claims of 10Gi concurrently, and returns the names of those admitted."""

    def create(name: str) -> str:
        try:
            cluster.api.create(_CLAIMS, _claim(name, "10Gi"))
        except ApiError as error:
            if "is limited to 100Gi of GPU memory" in str(error):
                return ""
            raise
        return name

    with ThreadPoolExecutor(len(names)) as threads:
        return [name for name in threads.map(create, names) if name]


def _open_connections(cluster: Cluster, count: int) -> None:
    """Requests empty claims concurrently, which need no decision.

    The API server has one thread here. The TLS handshakes of a first burst would keep it from the webhook's own requests.
    """
    claims = [{"metadata": {"name": f"empty-{number}"}, "spec": {}} for number in range(count)]
    with ThreadPoolExecutor(count) as threads:
        list(threads.map(partial(cluster.api.create, f"{_CLAIMS}?dryRun=All"), claims))


def test_of_fifty_claims_at_once_as_many_are_created_as_fit_and_again_when_they_are_gone(team: Cluster) -> None:
    _open_connections(team, 50)
    for turn in range(3):
        created = _create_all(team, [f"c{turn}-{number}" for number in range(50)])

        assert len(created) == 10
        for name in created:
            team.api.delete(f"{_CLAIMS}/{name}")


def test_denial_and_kubectl_vgpu_top_name_the_holders_of_the_budget(team: Cluster) -> None:
    for name, memory in (("train", "60Gi"), ("notebook", "20Gi")):
        team.api.create(_CLAIMS, _claim(name, memory))

    with pytest.raises(ApiError, match=r"team-a .*100Gi.*80Gi .train 60Gi, notebook 20Gi.*40Gi.*at most 20Gi") as denial:
        team.api.create(_CLAIMS, _claim("more", "40Gi"))

    facts = "namespace team-a is limited to 100Gi of GPU memory; its claims have 80Gi (train 60Gi, notebook 20Gi)"
    assert decode_causes({"details": denial.value.details}) == (OverBudget(capacity="memory", left=20 << 30, facts=facts),)
    assert "team-a ▒▒▒▒▒· 0.0 80.0 GiB 100.0 GiB ▒····· 0 % 20 % 400 %" in kubectl_vgpu(team, "top")
    team.api.create(_CLAIMS, _claim("more", "20Gi"))


def test_compute_has_a_budget_of_its_own(team: Cluster) -> None:
    team.api.patch(_SPACE, {"metadata": {"labels": {_MEMORY: None, _CORES: "50"}}})
    team.api.create(_CLAIMS, _claim("half", "1Gi", cores="50"))

    with pytest.raises(ApiError, match=r"50 % of GPU compute.*half 50 %.* 1 %"):
        team.api.create(_CLAIMS, _claim("more", "1Gi", cores="1"))


def test_a_dry_run_leaves_nothing_behind(team: Cluster) -> None:
    before = team.api.get(_LEASES)["items"]

    team.api.create(f"{_CLAIMS}?dryRun=All", _claim("rehearsed", "100Gi"))

    assert team.api.get(_LEASES)["items"] == before
    team.api.create(_CLAIMS, _claim("real", "100Gi"))


def test_a_template_whose_claims_never_fit_is_rejected(team: Cluster) -> None:
    spec = claim_spec(request("gpu", memory="60Gi", cores="10", count=2))

    with pytest.raises(ApiError, match=r"120Gi.*at most 100Gi"):
        team.api.create(_TEMPLATES, {"metadata": {"name": "large"}, "spec": {"spec": spec}})


def test_a_pod_waits_for_the_budget_and_goes_on(team: Cluster) -> None:
    team.api.create(_CLAIMS, _claim("train", "60Gi"))
    template = {"metadata": {"name": "t"}, "spec": {"spec": claim_spec(request("gpu", memory="60Gi", cores="10"))}}
    team.api.create(_TEMPLATES, template)
    waiting = pod({"resourceClaimTemplateName": "t"}, Box(script=SLEEP))
    name = team.api.create(f"{_SPACE}/pods", waiting)["metadata"]["name"]
    team.api.wait_for(f"{_SPACE}/events", lambda events: any(_says_why(event, name) for event in events["items"]))

    team.api.delete(f"{_CLAIMS}/train")

    team.api.wait_for(f"{_SPACE}/pods/{name}", lambda found: bool(found["status"].get("resourceClaimStatuses")))


def _says_why(event: Object, pod: str) -> bool:
    return (
        event["involvedObject"]["name"] == pod and "is limited to 100Gi of GPU memory; its claims have 60Gi" in event["message"]
    )


@pytest.fixture
def gpus(team: Cluster) -> Iterator[Cluster]:
    """The same, with eight GPUs that the scheduler can allocate. No driver prepares them, so no container starts."""
    document = slice_of("tray", *map(gpu, range(8)))
    del document["spec"]["nodeName"]
    document["spec"]["allNodes"] = True
    team.api.create(f"{RESOURCES}/resourceslices", document)
    for memory in ("30Gi", "40Gi"):
        spec = claim_spec(request("gpu", memory=memory, cores="10"))
        team.api.create(_TEMPLATES, {"metadata": {"name": memory.lower()}, "spec": {"spec": spec}})
    yield team
    team.api.delete(f"{RESOURCES}/resourceslices/tray-slice")


def _create_pod(cluster: Cluster, name: str, *templates: str, gates: tuple[str, ...] = ("example.com/queue",)) -> None:
    claims = [{"name": f"gpu{number}", "resourceClaimTemplateName": template} for number, template in enumerate(templates)]
    _create_pod_with(cluster, name, claims, gates=gates)


def _create_pod_with(cluster: Cluster, name: str, claims: list[Object], *, gates: tuple[str, ...]) -> None:
    spec = {
        "containers": [{"name": "main", "image": "none", "resources": {"claims": [{"name": claim["name"]} for claim in claims]}}],
        "resourceClaims": claims,
        "schedulingGates": [{"name": gate} for gate in gates],
        "terminationGracePeriodSeconds": 0,
    }
    cluster.api.create(_PODS, {"metadata": {"name": name}, "spec": spec})


def _open_gate(cluster: Cluster, name: str) -> None:
    cluster.api.patch(f"{_PODS}/{name}", {"spec": {"schedulingGates": None}})


def _wait_settled(cluster: Cluster, *, scheduled: int, rejected: int) -> tuple[list[str], list[str]]:
    """Waits until so many pods have a node, and so many were rejected by the budget. Returns the names of both."""

    def split(pods: Object) -> tuple[list[str], list[str]]:
        bound = [pod["metadata"]["name"] for pod in pods["items"] if pod["spec"].get("nodeName")]
        return bound, [pod["metadata"]["name"] for pod in pods["items"] if "is limited to" in str(pod["status"])]

    return split(cluster.api.wait_for(_PODS, lambda pods: tuple(map(len, split(pods))) == (scheduled, rejected)))


def _allocated_claims(cluster: Cluster) -> int:
    return sum("allocation" in claim["status"] for claim in cluster.api.get(_CLAIMS)["items"])


def test_gated_pods_leave_the_budget_to_others_and_it_holds_when_all_gates_open(gpus: Cluster) -> None:
    queued = [f"queued-{number}" for number in range(8)]
    for name in queued:
        _create_pod(gpus, name, "30gi")
    gpus.api.wait_for(_CLAIMS, lambda claims: len(claims["items"]) == 8)

    gpus.api.create(_CLAIMS, _claim("direct", "40Gi"))
    _create_pod_with(gpus, "direct", [{"name": "gpu", "resourceClaimName": "direct"}], gates=())
    _wait_settled(gpus, scheduled=1, rejected=0)
    assert "40.0 GiB 100.0 GiB" in kubectl_vgpu(gpus, "top")

    with ThreadPoolExecutor(len(queued)) as threads:
        list(threads.map(lambda name: _open_gate(gpus, name), queued))
    _, waiting = _wait_settled(gpus, scheduled=3, rejected=6)
    assert _allocated_claims(gpus) == 3
    assert "100.0 GiB 100.0 GiB" in kubectl_vgpu(gpus, "top")
    assert "waits for the GPU budget" in kubectl_vgpu(gpus, "why", waiting[0], f"--namespace={_TEAM}")

    gpus.api.delete(f"{_PODS}/direct")
    gpus.api.delete(f"{_CLAIMS}/direct")
    _wait_settled(gpus, scheduled=3, rejected=5)


def test_pods_with_two_claims_get_both_or_neither(gpus: Cluster) -> None:
    for name in ("pair-0", "pair-1"):
        _create_pod(gpus, name, "40gi", "40gi")
    gpus.api.wait_for(_CLAIMS, lambda claims: len(claims["items"]) == 4)

    for name in ("pair-0", "pair-1"):
        _open_gate(gpus, name)

    _wait_settled(gpus, scheduled=1, rejected=1)
    assert _allocated_claims(gpus) == 2


def test_pod_that_is_retried_for_a_resource_quota_reserves_its_room_once(gpus: Cluster) -> None:
    quota = {"metadata": {"name": "claims"}, "spec": {"hard": {"count/resourceclaims.resource.k8s.io": 0}}}
    gpus.api.create(f"{_SPACE}/resourcequotas", quota)
    gpus.api.wait_for(f"{_SPACE}/resourcequotas/claims", lambda found: "used" in found["status"])
    _create_pod(gpus, "retried", "30gi", gates=())

    # Each attempt has a new name, and therefore an Event of its own.
    events = gpus.api.wait_for(f"{_SPACE}/events", lambda found: str(found).count("create ResourceClaim") >= 5)

    assert "is limited to" not in str(events)
    with pytest.raises(ApiError, match=r"its claims have 30Gi .retried-gpu0-\w+ 30Gi.,"):
        gpus.api.create(_CLAIMS, _claim("more", "71Gi"))


def test_pod_starts_beside_its_old_claim_from_a_backup(gpus: Cluster) -> None:
    gpus.api.patch(_SPACE, {"metadata": {"labels": {_MEMORY: "50Gi"}}})
    old = [_claim(name, "40Gi") for name in ("before", "after")]
    for claim in old:
        claim["metadata"]["annotations"] = {"resource.kubernetes.io/pod-claim-name": "gpu0"}

    gpus.api.create(_CLAIMS, old[0])
    _create_pod(gpus, "restored", "40gi", gates=())
    _wait_settled(gpus, scheduled=1, rejected=0)
    gpus.api.create(_CLAIMS, old[1])

    assert "40.0 GiB 50.0 GiB" in kubectl_vgpu(gpus, "top")


def test_budget_holds_behind_a_queue_that_is_too_long_to_list(team: Cluster) -> None:
    deferred = {"annotations": {"resource.kubernetes.io/pod-claim-name": "gpu"}}
    team.api.patch(_SPACE, {"metadata": {"labels": {_MEMORY: None, _CORES: None}}})
    queue = [{**_claim("", "10Gi"), "metadata": {"name": f"queued-{number}", **deferred}} for number in range(201)]
    with ThreadPoolExecutor(4) as threads:
        list(threads.map(partial(team.api.create, _CLAIMS), queue))
    team.api.patch(_SPACE, {"metadata": {"labels": {_MEMORY: "100Gi"}}})
    wait_until(lambda: _is_limited(team), "the API server knows the budget")
    _open_connections(team, 20)

    for turn in range(2):
        created = _create_all(team, [f"c{turn}-{number}" for number in range(20)])

        assert len(created) == 10
        for name in created:
            team.api.delete(f"{_CLAIMS}/{name}")


def _is_limited(cluster: Cluster) -> bool:
    spec = claim_spec(request("gpu", memory="60Gi", cores="10", count=2))
    try:
        cluster.api.create(f"{_CLAIMS}?dryRun=All", {"metadata": {"name": "large"}, "spec": spec})
    except ApiError as error:
        return "is limited to" in str(error)
    return False


def test_an_unavailable_webhook_blocks_allocations_but_not_their_release(gpus: Cluster) -> None:
    _create_pod(gpus, "first", "30gi", gates=())
    _create_pod(gpus, "second", "30gi")
    _wait_settled(gpus, scheduled=1, rejected=0)
    claims = gpus.api.wait_for(_CLAIMS, lambda claims: len(claims["items"]) == 2)["items"]
    allocated, pending = sorted(claims, key=lambda claim: claim["metadata"]["name"])
    # The entries as they are shipped. Their Service does not exist in this cluster.
    configuration = yaml.safe_load(_POLICY.with_name("admission.yaml").read_text())
    configuration["metadata"]["name"] = "unavailable"
    gpus.api.create(_CONFIGURATIONS, configuration)

    def blocks_allocation() -> bool:
        try:
            gpus.api.patch(f"{_CLAIMS}/{pending['metadata']['name']}/status?dryRun=All", {"status": allocated["status"]})
        except ApiError as error:
            return 'failed calling webhook "memory-budget.allocations.manager.nvidia.com"' in str(error)
        return False

    try:
        wait_until(blocks_allocation, "an allocation fails closed")
        gpus.api.delete(f"{_PODS}/first")
        gpus.api.wait_for(_CLAIMS, lambda claims: len(claims["items"]) == 1)
    finally:
        gpus.api.delete(f"{_CONFIGURATIONS}/unavailable")
        wait_until(lambda: not blocks_allocation(), "the API server no longer calls the unavailable webhook")


@pytest.mark.parametrize(
    ("label", "value", "words"),
    [
        (_MEMORY, "200", "is 200; write an amount of memory with its unit, such as 200Gi, or 0 to allow none"),
        (_MEMORY, "much", "is much; write an amount of memory with its unit, such as 200Gi, or 0 to allow none"),
        (_CORES, "4.5", "is 4.5; write a percentage, in which one GPU has 100, such as 400 for the compute of four GPUs"),
    ],
)
def test_a_malformed_budget_is_rejected(cluster: Cluster, label: str, value: str, words: str) -> None:
    path = "/api/v1/namespaces/default?dryRun=All"

    with pytest.raises(ApiError) as rejection:
        cluster.api.patch(path, {"metadata": {"labels": {label: value}}})

    assert str(rejection.value).endswith(f"the label {label} {words}")
    cluster.api.patch(path, {"metadata": {"labels": {label: "0", "other": "label"}}})


@pytest.mark.parametrize(
    ("command", "key", "words"),
    [
        ("label", f"{_MEMORY}s", "the label {} sets no GPU budget; use "),
        ("label", "manager.nvidia.com/gpu-cores-bugdet", "the label {} sets no GPU budget; use "),
        ("label", "nvidia.com/gpu-memory-budget", "the label {} sets no GPU budget; use "),
        ("label", "gpu-memory-budget", "the label {} sets no GPU budget; use "),
        ("annotate", _MEMORY, "the annotation {} sets no GPU budget; use the label "),
    ],
)
def test_key_that_resembles_a_budget_gets_one_warning(cluster: Cluster, command: str, key: str, words: str) -> None:
    change = partial(kubectl, cluster, command, "namespace", "default", "--warnings-as-errors")

    try:
        with pytest.raises(KubectlFailed) as warning:
            change(f"{key}=200Gi")
        change("example.com/budget=1", "manager.nvidia.com/gpu-policy=none")
    finally:
        change(f"{key}-", "example.com/budget-", "manager.nvidia.com/gpu-policy-")

    assert f"{words.format(key)}{_MEMORY} or {_CORES}" in str(warning.value)


def test_new_namespace_gets_a_warning_only_for_a_misspelt_budget(cluster: Cluster, tmp_path: Path) -> None:
    def create(metadata: Object) -> str:
        file = tmp_path / "namespace.yaml"
        file.write_text(yaml.safe_dump({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "new", **metadata}}))
        return kubectl(cluster, "create", "-f", str(file), "--dry-run=server", "--warnings-as-errors")

    assert "created" in create({"labels": {_MEMORY: "200Gi", _CORES: "400"}})
    with pytest.raises(KubectlFailed, match=r"the label manager.nvidia.com/memory-budget sets no GPU budget"):
        create({"labels": {"manager.nvidia.com/memory-budget": "200Gi"}})


def test_warning_has_no_type_errors(cluster: Cluster) -> None:
    path = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies/vgpu-budget-warning"

    assert cluster.api.wait_for(path, lambda policy: "typeChecking" in policy.get("status", {}))["status"]["typeChecking"] == {}
