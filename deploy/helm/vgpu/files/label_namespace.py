"""Sets the Pod Security level of this pod's namespace to privileged. Labels that the namespace already has are kept."""

import json
import sys
from http import HTTPStatus
from typing import Any

from vgpu_kubectl.transport.in_cluster import InCluster


def request(method: str, body: str | None = None) -> Any:
    """The Namespace object after the request."""
    pod = InCluster()
    path = f"/api/v1/namespaces/{pod.namespace()}"
    headers = {**pod.headers(), "Content-Type": "application/merge-patch+json"}
    connection = pod.connect(30)
    connection.request(method, path, body, headers)
    response = connection.getresponse()
    if response.status != HTTPStatus.OK:
        sys.exit(f"{method} {path} failed: {response.read().decode()}; label the namespace yourself, or set labelNamespace=false")
    return json.load(response)


if __name__ == "__main__":
    labels = {f"pod-security.kubernetes.io/{mode}" for mode in ("enforce", "audit", "warn")}
    missing = labels - request("GET")["metadata"]["labels"].keys()
    request("PATCH", json.dumps({"metadata": {"labels": dict.fromkeys(missing, "privileged")}}))
