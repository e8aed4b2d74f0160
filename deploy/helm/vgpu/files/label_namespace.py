"""Sets the Pod Security level of this pod's namespace to privileged. Labels that the namespace already has are kept."""

import json
import os
import ssl
import sys
from http import HTTPStatus
from http.client import HTTPSConnection
from pathlib import Path
from typing import Any

ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")


def request(method: str, body: str | None = None) -> Any:
    """The Namespace object after the request."""
    path = f"/api/v1/namespaces/{(ACCOUNT / 'namespace').read_text()}"
    headers = {"Authorization": f"Bearer {(ACCOUNT / 'token').read_text()}", "Content-Type": "application/merge-patch+json"}
    host, port = os.environ["KUBERNETES_SERVICE_HOST"], int(os.environ["KUBERNETES_SERVICE_PORT"])
    connection = HTTPSConnection(host, port, timeout=30, context=ssl.create_default_context(cafile=ACCOUNT / "ca.crt"))
    connection.request(method, path, body, headers)
    response = connection.getresponse()
    if response.status != HTTPStatus.OK:
        sys.exit(f"{method} {path} failed: {response.read().decode()}; label the namespace yourself, or set labelNamespace=false")
    return json.load(response)


if __name__ == "__main__":
    labels = {f"pod-security.kubernetes.io/{mode}" for mode in ("enforce", "audit", "warn")}
    missing = labels - request("GET")["metadata"]["labels"].keys()
    request("PATCH", json.dumps({"metadata": {"labels": dict.fromkeys(missing, "privileged")}}))
