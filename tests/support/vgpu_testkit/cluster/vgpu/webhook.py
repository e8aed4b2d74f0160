"""The webhook as a process beside the API server of a test cluster, and the API server told to ask it.

What it is asked about is in the manifests of `components/webhook` and `components/old-names`. Only the address differs. As there,
the webhook adds the path. `tests/cluster/test_webhook_deployment.py` has the webhook as its manifests install it.
"""

import base64
import os
import re
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path

import yaml

from vgpu_simulator.cluster.api import ApiError, Object
from vgpu_simulator.cluster.certificates import Identity
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.pods import PODS
from vgpu_testkit.cluster.vgpu import account
from vgpu_testkit.cluster.vgpu.pods import CLAIMS, claim_spec, request
from vgpu_testkit.logs.watched import watch_process
from vgpu_testkit.zygote.interpreter import SERVICE_OPTIONS

_COMPONENTS = Path(__file__).parents[5] / "deploy/kustomize/components"
_MANIFESTS = tuple(
    _COMPONENTS / name for name in ("webhook/short-form.yaml", "webhook/admission.yaml", "old-names/admission.yaml")
)
_PACKING = _COMPONENTS.parent / "packing/admission.yaml"
_NODE_HINTS = _COMPONENTS / "node-hints"
_SHIPPED, _PATIENT = ("-m", "vgpu_webhook"), ("-P", str(Path(__file__).parents[2] / "webhook/patient.py"))
_API = "/apis/admissionregistration.k8s.io/v1"
_COLLECTIONS = {
    "ValidatingWebhookConfiguration": f"{_API}/validatingwebhookconfigurations",
    "MutatingWebhookConfiguration": f"{_API}/mutatingwebhookconfigurations",
}
_POLICIES = {
    "ValidatingAdmissionPolicy": f"{_API}/validatingadmissionpolicies",
    "ValidatingAdmissionPolicyBinding": f"{_API}/validatingadmissionpolicybindings",
}
# Which of two webhooks is asked about an object: the second about those whose name ends in an odd digit.
_IS_ODD = "object.metadata.?name.orValue('').matches('[13579]$')"
_TURNS = (f"!{_IS_ODD}", _IS_ODD)


@contextmanager
def webhook(cluster: Cluster, *arguments: str) -> Iterator[subprocess.Popen[bytes]]:
    """In the block, the API server asks the webhook, which has these options beside its address. Our device classes exist."""
    with _running(cluster, 0, arguments) as process, _asked(cluster, ("true",), _configurations(_MANIFESTS)):
        yield process


def restarted_webhook(cluster: Cluster, *arguments: str) -> AbstractContextManager[subprocess.Popen[bytes]]:
    """Starts the successor of a process of `webhook` that the test has killed."""
    return _running(cluster, 0, arguments)


@contextmanager
def two_webhooks(cluster: Cluster, *arguments: str) -> Iterator[None]:
    """The same with two of them, of which the API server asks one about each object."""
    with (
        _running(cluster, 0, arguments),
        _running(cluster, 1, arguments),
        _asked(cluster, _TURNS, _configurations(_MANIFESTS)),
    ):
        yield


@contextmanager
def packing_webhook(cluster: Cluster, *arguments: str) -> Iterator[subprocess.Popen[bytes]]:
    """Like `webhook`, with `components/packing` too."""
    with _running(cluster, 0, arguments) as process, _asked(cluster, ("true",), _configurations((_PACKING, *_MANIFESTS))):
        wait_until(lambda: _steers_pods(cluster), "the API server calls the packing webhook")
        yield process


class HintReplicas:
    """Two replicas with node hints and long deadlines. Replica 1 is called for the pods whose name ends in an odd digit."""

    def __init__(self, cluster: Cluster, stack: ExitStack, arguments: Sequence[str]) -> None:
        self._cluster, self._stack = cluster, stack
        self._arguments = ("--webhook-namespace=kube-public", "--node-hints=true", *arguments)
        self.processes: dict[int, subprocess.Popen[bytes]] = {}

    def start(self, number: int) -> None:
        """Returns when the replica is ready."""
        self.processes[number] = self._stack.enter_context(_running(self._cluster, number, self._arguments, _PATIENT))

    def leader(self) -> int | None:
        """Returns the replica that the Lease names."""
        leases = self._cluster.api.get("/apis/coordination.k8s.io/v1/namespaces/kube-public/leases")["items"]
        holders = [lease["spec"]["holderIdentity"] for lease in leases if lease["metadata"]["name"] == "vgpu-node-hints"]
        return next((number for number in self.processes for holder in holders if holder.endswith(_address(number))), None)

    def count_followed(self) -> float:
        """Returns how many hints of the running replicas the scheduler has followed."""
        urls = (f"http://{_probes(number)}/metrics" for number in self.processes)
        metrics = subprocess.check_output([*self._cluster.command_prefix, "curl", "-sf", *urls], text=True)
        return sum(map(float, re.findall(r'^vgpu_webhook_node_hints_total\{result="followed"\} (.+)', metrics, re.MULTILINE)))


@contextmanager
def hints_webhooks(cluster: Cluster, *arguments: str) -> Iterator[HintReplicas]:
    """Like `two_webhooks`, with the entries and the policies of `components/packing` and `components/node-hints` too.

    The API server waits for 30 s. Otherwise a busy machine would leave a pod unsteered, or without its early hint.
    """
    packing, *others = _configurations((_PACKING, *_MANIFESTS))
    (addition,) = yaml.safe_load((_NODE_HINTS / "entry.yaml").read_text())
    packing["webhooks"].append(addition["value"])
    with ExitStack() as stack:
        for document in yaml.safe_load_all((_NODE_HINTS / "rbac.yaml").read_text()):
            if collection := _POLICIES.get(document["kind"]):
                cluster.api.create(collection, document)
                stack.callback(cluster.api.delete, f"{collection}/{document['metadata']['name']}")
        replicas = HintReplicas(cluster, stack, arguments)
        for number in range(len(_TURNS)):
            replicas.start(number)
        stack.enter_context(_asked(cluster, _TURNS, _with_long_timeouts((packing, *others))))
        wait_until(lambda: _steers_pods(cluster), "the API server calls the packing webhook")
        yield replicas


def changes_old_names(cluster: Cluster, name: str = "asked") -> bool:
    """Whether the API server asks the webhook about a pod with old resource names, and trusts it."""
    return _converts(cluster, name, {"nvidia.com/vgpu-number": 1})


def converts_short_form(cluster: Cluster, name: str = "asked") -> bool:
    return _converts(cluster, name, {"manager.nvidia.com/memory": "1Gi"})


def _converts(cluster: Cluster, name: str, limits: Object) -> bool:
    container = {"name": "main", "image": "none", "resources": {"limits": limits}}
    document = {"metadata": {"name": name}, "spec": {"containers": [container]}}
    try:
        return "resourceClaims" in cluster.api.create(f"{PODS}?dryRun=All", document)["spec"]
    except ApiError:
        return False


def validates_claims(cluster: Cluster, name: str) -> bool:
    """Only the webhook rejects an invalid configuration. An admission policy would reject an invalid size before it."""
    spec = claim_spec(request("gpu", memory="1Gi", cores="1"))
    spec["devices"]["config"] = [{"opaque": {"driver": "manager.nvidia.com", "parameters": {"kind": "Invalid"}}}]
    try:
        cluster.api.create(f"{CLAIMS}?dryRun=All", {"metadata": {"name": name}, "spec": spec})
    except ApiError as error:
        return "denied the request" in str(error)
    return False


def has_denied(cluster: Cluster, namespace: str, reason: str) -> bool:
    """Whether a replica has logged a denial in the namespace whose reason contains this text."""
    lines = (line for log in cluster.root.glob("webhook*/log") for line in log.read_text().splitlines())
    return any(namespace in line and reason in line for line in lines)


def _steers_pods(cluster: Cluster) -> bool:
    metadata = {"generateName": "asked-", "annotations": {"manager.nvidia.com/node-policy": "binpack"}}
    spec = {"containers": [{"name": "main", "image": "none"}], "resourceClaims": [{"name": "gpu", "resourceClaimName": "none"}]}
    return "affinity" in cluster.api.create(f"{PODS}?dryRun=All", {"metadata": metadata, "spec": spec})["spec"]


@contextmanager
def _running(
    cluster: Cluster, number: int, arguments: Sequence[str], program: Sequence[str] = _SHIPPED
) -> Iterator[subprocess.Popen[bytes]]:
    account.install(cluster)
    folder = cluster.root / f"webhook{number}"
    folder.mkdir(exist_ok=True)
    certificates = cluster.certificates
    certificates.make((Identity(name="tls", user="vgpu-webhook", alternatives=("IP:127.0.0.1",)),))
    probes = _probes(number)
    options = (
        f"--run-dir={folder}",
        f"--webhook-listen={_address(number)}",
        f"--certificate-dir={certificates.folder}",
        f"--http-listen={probes}",
    )
    log = folder / "log"
    watch_process("webhook", log)
    with log.open("ab") as output:
        process = subprocess.Popen(
            [*cluster.command_prefix, sys.executable, *program, *options, *arguments],
            env={**os.environ, **SERVICE_OPTIONS, "KUBECONFIG": str(cluster.inner_kubeconfig)},
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=subprocess.STDOUT,
        )
    try:
        wait_until(lambda: _is_ready(cluster, process, probes, log), "the webhook is ready")
        yield process
    finally:
        process.kill()  # SIGTERM would have it answer for ten seconds more
        process.wait()


def _is_ready(cluster: Cluster, process: subprocess.Popen[bytes], probes: str, log: Path) -> bool:
    if process.poll() is not None:
        raise AssertionError(f"the webhook has ended:\n{log.read_text()}")
    ask = [*cluster.command_prefix, "curl", "-sf", f"http://{probes}/readyz"]
    return subprocess.run(ask, capture_output=True, check=False).returncode == 0


def _configurations(manifests: Sequence[Path]) -> list[Object]:
    documents = (document for path in manifests for document in yaml.safe_load_all(path.read_text()))
    return [document for document in documents if document["kind"] in _COLLECTIONS]


def _with_long_timeouts(configurations: Sequence[Object]) -> list[Object]:
    return [
        {**configuration, "webhooks": [{**entry, "timeoutSeconds": 30} for entry in configuration["webhooks"]]}
        for configuration in configurations
    ]


@contextmanager
def _asked(cluster: Cluster, turns: Sequence[str], documents: Sequence[Object]) -> Iterator[None]:
    """In the block, the API server asks each webhook about the objects for which its expression is true."""
    try:
        for document in documents:
            entries = [
                _entry(cluster, webhook, number, turn) for number, turn in enumerate(turns) for webhook in document["webhooks"]
            ]
            cluster.api.create(_COLLECTIONS[document["kind"]], {**document, "webhooks": entries})
        # The API server learns each configuration, and then its paths, by a separate watch. So does each replica.
        for name in (f"asked-{number}" for number in range(len(turns))):
            wait_until(partial(changes_old_names, cluster, name), f"the API server has {name} mutated")
            wait_until(partial(converts_short_form, cluster, name), f"the API server has the short form of {name} converted")
            wait_until(partial(validates_claims, cluster, name), f"the API server has {name} validated")
        yield
    finally:
        for document in documents:
            with suppress(ApiError):
                cluster.api.delete(f"{_COLLECTIONS[document['kind']]}/{document['metadata']['name']}")


def _entry(cluster: Cluster, entry: Object, number: int, turn: str) -> Object:
    """The entry for one of the webhooks, at its address."""
    subject, domain = entry["name"].split(".", 1)
    authority = base64.b64encode(cluster.certificates.authority.read_bytes()).decode()
    return {
        **entry,
        "name": f"{subject}.n{number}.{domain}" if number else entry["name"],
        "matchConditions": [*entry.get("matchConditions", ()), {"name": "turn", "expression": turn}],
        "clientConfig": {"url": f"https://{_address(number)}", "caBundle": authority},
    }


def _address(number: int) -> str:
    return f"127.0.0.1:{9443 + 2 * number}"


def _probes(number: int) -> str:
    return f"127.0.0.1:{9444 + 2 * number}"
