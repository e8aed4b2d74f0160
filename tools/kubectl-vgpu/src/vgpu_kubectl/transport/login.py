"""Keeps a long command working after the user logs in again, as with `oc login`.

`kubectl proxy` renews what a credential plugin returns, but reads the kubeconfig only once. So new credentials in that file need
a new proxy.
"""

import json
import select
import subprocess
import time
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from http.client import HTTPConnection, HTTPResponse

from vgpu_kubectl.transport.http import UnixConnection, response_error
from vgpu_kubectl.transport.prompts import LoginState
from vgpu_kubectl.transport.proxy import run_proxy

_POLL_S = 0.25
_PROXY_FAILURES = (500, 502)  # kubectl's own responses, for example when the credential plugin has failed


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
        self._login_state = LoginState()
        self._running = ExitStack()
        self._path = self._running.enter_context(run_proxy(flags, program=program, login=self._login_state))

    def connect(self, timeout_s: float) -> HTTPConnection:
        return _LoginAwareConnection(self._path, timeout_s, self._login_state)

    def headers(self) -> Mapping[str, str]:
        return {}

    def remember_login(self) -> None:
        """Records the current login, which enables `renew`.

        The proxy keeps this context, even if the user selects another one.
        """
        self._login = self._read_login()
        if self._login:
            self._flags += (f"--context={self._login.context}",)

    def renew(self) -> None:
        """Replaces the proxy if the context has new credentials for the same cluster. Running requests fail."""
        before = self._login
        if before and (login := self._read_login()) and login.clusters == before.clusters and login.users != before.users:
            replaced, running = self._running, ExitStack()
            self._path = running.enter_context(run_proxy(self._flags, program=self._program, login=self._login_state))
            self._login, self._running = login, running
            replaced.close()

    def allow_retry(self) -> None:
        """Lets later requests wait for the credential plugin again, after it has failed."""
        self._login_state.allow_retry()

    def close(self) -> None:
        self._running.close()

    def _read_login(self) -> _Login | None:
        """Returns the current login, or None without a kubeconfig, as in a pod."""
        command = [self._program, "config", "view", "--minify", "--raw", "--output=json", *self._flags]
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, check=False)
        with suppress(ValueError, KeyError, TypeError):
            config = json.loads(done.stdout)
            return _Login(context=config["current-context"], clusters=config["clusters"], users=config["users"])
        return None


class _LoginAwareConnection(UnixConnection):
    """A connection to the proxy whose timeout does not run while the user logs in."""

    def __init__(self, path: str, timeout_s: float, login: LoginState) -> None:
        super().__init__(path, timeout_s)
        self._timeout_s, self._login = timeout_s, login

    def getresponse(self) -> HTTPResponse:
        sent_s = time.monotonic()
        while not select.select([self.sock], [], [], min(self._timeout_s, _POLL_S))[0]:
            self._login.check_request(sent_s=sent_s, timeout_s=self._timeout_s)
        response = super().getresponse()
        if response.status not in _PROXY_FAILURES:
            self._login.succeed()
        elif self._login.is_pending:
            self._login.fail(str(response_error(response.status, response.peek())))
        return response
