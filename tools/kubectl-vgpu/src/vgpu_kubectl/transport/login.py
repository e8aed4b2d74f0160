"""Keeps a long command working after the user logs in again, as with `oc login`.

`kubectl proxy` renews what a credential plugin returns, but reads the kubeconfig only once. So new credentials in that file need
a new proxy.
"""

from __future__ import annotations

import json
import subprocess
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from http.client import HTTPConnection

from vgpu_kubectl.transport.http import UnixConnection
from vgpu_kubectl.transport.proxy import run_proxy


@dataclass(frozen=True, slots=True, kw_only=True)
class _Login:
    """One context of the kubeconfig, with its entries."""

    context: str
    clusters: object
    users: object = field(repr=False)


class RenewableProxy:
    """A route through `kubectl proxy`, until `close`. Raises ApiFailed if kubectl does not start."""

    def __init__(self, flags: Sequence[str], program: str) -> None:
        self._flags, self._program = tuple(flags), program
        self._login: _Login | None = None
        self._running = ExitStack()
        self._path = self._running.enter_context(run_proxy(flags, program=program))

    def connect(self, timeout_s: float) -> HTTPConnection:
        return UnixConnection(self._path, timeout_s)

    def headers(self) -> Mapping[str, str]:
        return {}

    def remember_login(self) -> None:
        """Enables `renew`. It stays with this context, even if the user selects another one meanwhile."""
        self._login = self._read_login()
        if self._login:
            self._flags += (f"--context={self._login.context}",)

    def renew(self) -> None:
        """Replaces the proxy if the context has new credentials for the same cluster. Requests that are under way fail."""
        before = self._login
        if before and (login := self._read_login()) and login.clusters == before.clusters and login.users != before.users:
            replaced, running = self._running, ExitStack()
            self._path = running.enter_context(run_proxy(self._flags, program=self._program))
            self._login, self._running = login, running
            replaced.close()

    def close(self) -> None:
        self._running.close()

    def _read_login(self) -> _Login | None:
        """None without a kubeconfig, as in a pod."""
        command = [self._program, "config", "view", "--minify", "--raw", "--output=json", *self._flags]
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, check=False)
        with suppress(ValueError, KeyError, TypeError):
            config = json.loads(done.stdout)
            return _Login(context=config["current-context"], clusters=config["clusters"], users=config["users"])
        return None
