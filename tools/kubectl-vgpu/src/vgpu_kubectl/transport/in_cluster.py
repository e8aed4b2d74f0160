"""Connects to the API server with the pod's service account, in a container that has no kubectl."""

import os
import ssl
from base64 import b64encode
from collections.abc import Mapping
from contextlib import suppress
from http.client import HTTPConnection, HTTPSConnection
from pathlib import Path
from urllib.parse import unquote_to_bytes, urlsplit

from vgpu_kube.http.proxy import proxy_for
from vgpu_kube.http.trust import TrustStore
from vgpu_kubectl.transport.errors import ApiFailed

SERVICE_ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")


def is_in_pod() -> bool:
    """Returns whether kubelet has provided the API server's address."""
    return bool(os.environ.get("KUBERNETES_SERVICE_HOST") and os.environ.get("KUBERNETES_SERVICE_PORT"))


class InCluster:
    """A route to the API server from inside a pod. Raises ApiFailed if the service account is not mounted."""

    def __init__(self, directory: Path = SERVICE_ACCOUNT) -> None:
        self._directory = directory
        try:
            self._trust = TrustStore(directory / "ca.crt")
        except OSError as exc:
            raise _not_mounted(exc) from exc
        except ValueError as exc:
            raise ApiFailed(f"{exc}; check the ConfigMap kube-root-ca.crt of this pod's namespace") from exc

    def connect(self, timeout_s: float) -> HTTPSConnection:
        host, port = os.environ["KUBERNETES_SERVICE_HOST"], int(os.environ["KUBERNETES_SERVICE_PORT"])
        proxy = proxy_for(f"https://[{host}]:{port}" if ":" in host else f"https://{host}:{port}", os.environ)
        if proxy is None:
            return _Connection(host, port, timeout_s=timeout_s, trust=self._trust, server=host)
        proxy_host, proxy_port, headers = _parse_proxy(proxy, server=host)
        connection = _Connection(proxy_host, proxy_port, timeout_s=timeout_s, trust=self._trust, server=host)
        connection.set_tunnel(host, port, headers)
        return connection

    def headers(self) -> Mapping[str, str]:
        """Returns the credentials for one request. It reads the token each time, because kubelet rotates it."""
        return {"Authorization": f"Bearer {self._read('token')}"}

    def namespace(self) -> str:
        return self._read("namespace")

    def _read(self, name: str) -> str:
        try:
            return (self._directory / name).read_text().strip()
        except OSError as exc:
            raise _not_mounted(exc) from exc


class _Connection(HTTPSConnection):
    """A connection to `server`, which one of the store's contexts must verify. `host` and `port` may be those of a proxy."""

    def __init__(self, host: str, port: int, *, timeout_s: float, trust: TrustStore, server: str) -> None:
        self._trust, self._server, self._contexts = trust, server, trust.contexts()
        super().__init__(host, port, timeout=timeout_s, context=self._contexts[0])

    def connect(self) -> None:
        *contexts, last = self._contexts
        for context in contexts:
            try:
                return self._connect_with(context)
            except ssl.SSLCertVerificationError:
                self._trust.demote(context)
        return self._connect_with(last)

    def _connect_with(self, context: ssl.SSLContext) -> None:
        HTTPConnection.connect(self)
        self.sock = context.wrap_socket(self.sock, server_hostname=self._server)


def _not_mounted(error: OSError) -> ApiFailed:
    return ApiFailed(
        f"cannot read {error.filename}: {error.strerror}; set automountServiceAccountToken on this pod, or install kubectl"
    )


def _parse_proxy(url: str, *, server: str) -> tuple[str, int, dict[str, str]]:
    """Returns the proxy's host and port, and the headers for CONNECT. The error omits the URL, which may contain a password."""
    with suppress(ValueError):
        proxy = urlsplit(url)
        if proxy.scheme == "http" and proxy.hostname:
            credentials = b64encode(unquote_to_bytes(f"{proxy.username}:{proxy.password or ''}")).decode()
            return proxy.hostname, proxy.port or 80, {"Proxy-Authorization": f"Basic {credentials}"} if proxy.username else {}
    raise ApiFailed(f"HTTPS_PROXY must be http://HOST:PORT; correct it, or add {server} to NO_PROXY")
