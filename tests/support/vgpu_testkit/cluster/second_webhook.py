"""Another vendor's mutating webhook for pods, which loses fields that it does not know.

It is an HTTPS server on the loopback address of the cluster's network namespace, and this file is its program.
"""

import base64
import json
import ssl
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from enum import StrEnum
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from vgpu_simulator.cluster.api import ApiError, Object
from vgpu_simulator.cluster.certificates import Identity
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.polling import wait_until

SEEN = "example.com/second-webhook"
"""The annotation of each pod that the webhook has changed. Its value is the behaviour."""

_CONFIGURATIONS = "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations"


class Behaviour(StrEnum):
    """What the webhook does to a pod."""

    REBUILDS_RESOURCES = "rebuilds-resources"
    """Sets a CPU request in a new `resources` object, made of the limits and requests. That loses `resources.claims`."""
    OLD_TYPES = "old-types"
    """Decodes the pod into types from before DRA. That loses `resources.claims` and `spec.resourceClaims`."""
    OLD_TYPES_AND_NEW_METADATA = "old-types-and-new-metadata"
    """Also replaces all labels and annotations."""
    OVERWRITES_RESOURCES = "overwrites-resources"
    """Replaces `resources` with a CPU request. That loses the limits too."""


@contextmanager
def second_webhook(
    cluster: Cluster, name: str, behaviour: Behaviour, *, reinvocation: str = "Never", operations: Sequence[str] = ("CREATE",)
) -> Iterator[None]:
    """In the block, the webhook changes the pods outside kube-system and vgpu-manager.

    The API server calls configurations in the order of their `name`: "a-first" precedes ours, and "z-last" follows them.
    """
    certificates = cluster.certificates
    certificates.make((Identity(name="second-webhook", user="second-webhook", alternatives=("IP:127.0.0.1",)),))
    files = (str(certificates.certificate("second-webhook")), str(certificates.key("second-webhook")))
    command = [*cluster.command_prefix, sys.executable, __file__, behaviour, *files]
    with ExitStack() as stack:
        process = stack.enter_context(subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True))
        stack.callback(process.kill)
        port = int(process.stdout.readline())
        authority = base64.b64encode(certificates.authority.read_bytes()).decode()
        others = {"key": "kubernetes.io/metadata.name", "operator": "NotIn", "values": ["kube-system", "vgpu-manager"]}
        entry = {
            "name": "second.example.com",
            "admissionReviewVersions": ["v1"],
            "sideEffects": "None",
            "reinvocationPolicy": reinvocation,
            "clientConfig": {"url": f"https://127.0.0.1:{port}", "caBundle": authority},
            "namespaceSelector": {"matchExpressions": [others]},
            "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "resources": ["pods"], "operations": list(operations)}],
        }
        cluster.api.create(_CONFIGURATIONS, {"metadata": {"name": name}, "webhooks": [entry]})
        try:
            wait_until(lambda: _is_called(cluster) is True, "the API server calls the second webhook")
            yield
        finally:
            cluster.api.delete(f"{_CONFIGURATIONS}/{name}")
            wait_until(lambda: _is_called(cluster) is False, "the API server no longer calls the second webhook")


def _is_called(cluster: Cluster) -> bool | None:
    """None if the probe is rejected."""
    probe = {"metadata": {"generateName": "probe-"}, "spec": {"containers": [{"name": "main", "image": "none"}]}}
    try:
        return SEEN in cluster.api.create("/api/v1/namespaces/default/pods?dryRun=All", probe)["metadata"].get("annotations", {})
    except ApiError:
        return None


def _patch(pod: Object, behaviour: Behaviour) -> list[Object]:
    metadata, spec = pod["metadata"], pod["spec"]
    for container in (*spec.get("initContainers", ()), *spec["containers"]):
        resources = container.setdefault("resources", {})
        resources.pop("claims", None)
        if behaviour is Behaviour.OVERWRITES_RESOURCES:
            resources.clear()
        if behaviour in (Behaviour.REBUILDS_RESOURCES, Behaviour.OVERWRITES_RESOURCES):
            resources.setdefault("requests", {}).setdefault("cpu", "1m")
    if behaviour in (Behaviour.OLD_TYPES, Behaviour.OLD_TYPES_AND_NEW_METADATA):
        spec.pop("resourceClaims", None)
    if behaviour is Behaviour.OLD_TYPES_AND_NEW_METADATA:
        metadata |= {"labels": {}, "annotations": {}}
    metadata.setdefault("annotations", {})[SEEN] = behaviour
    return [{"op": "replace", "path": f"/{field}", "value": pod[field]} for field in ("metadata", "spec")]


def _serve(behaviour: Behaviour, certificate: str, key: str) -> None:
    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_POST(self) -> None:
            review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            request = review.pop("request")
            patch = base64.b64encode(json.dumps(_patch(request["object"], behaviour)).encode()).decode()
            review["response"] = {"uid": request["uid"], "allowed": True, "patchType": "JSONPatch", "patch": patch}
            body = json.dumps(review).encode()
            self.send_response_only(200)
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        sys.stdout.write(f"{server.server_port}\n")
        sys.stdout.flush()
        server.serve_forever()


if __name__ == "__main__":
    _serve(Behaviour(sys.argv[1]), *sys.argv[2:])
