"""Restricts the page to the browser that has the address with the key, and rejects requests from other sites. Pure."""

import hmac
import re
from collections.abc import Iterable
from dataclasses import dataclass
from email.message import Message
from urllib.parse import parse_qs

_LOOPBACK_HOST = re.compile(r"(127\.0\.0\.1|localhost)(:\d+)?", re.ASCII)


@dataclass(frozen=True, slots=True, kw_only=True)
class Access:
    """The credentials of the page. `key` is the secret in the printed address.

    The browser stores it in a cookie whose name includes the port. Cookies are not isolated by port, so other servers on this
    machine can receive it too. The server therefore also checks which user owns a connection (`find_owner`).
    """

    key: str
    port: int

    @property
    def cookie(self) -> str:
        """The Set-Cookie header with the key. Scripts and other sites cannot use that cookie."""
        return f"{self._cookie_name}={self.key}; Path=/; HttpOnly; SameSite=Strict"

    def allows(self, headers: Message, query: str) -> bool:
        """Returns whether the request has a loopback host name, no foreign origin, and the key."""
        host = headers.get("Host", "")
        # An attacker's host name can also resolve to 127.0.0.1 (DNS rebinding). Any port is allowed, for tunnels.
        if not _LOOPBACK_HOST.fullmatch(host):
            return False
        if headers.get("Origin", f"http://{host}") != f"http://{host}":
            return False
        return self.is_key(query) or self._matches_key(self._key_in_cookies(headers.get("Cookie", "")))

    def is_key(self, query: str) -> bool:
        """Returns whether the query string has the key."""
        return self._matches_key(parse_qs(query).get("key", [""])[0])

    @property
    def _cookie_name(self) -> str:
        return f"vgpu-{self.port}"

    def _key_in_cookies(self, cookies: str) -> str:
        """Returns our cookie's value. `SimpleCookie` would give up at another program's cookie that it finds invalid."""
        pairs = (cookie.strip().partition("=") for cookie in cookies.split(";"))
        return next((value for name, _, value in pairs if name == self._cookie_name), "")

    def _matches_key(self, shown: str) -> bool:
        return hmac.compare_digest(shown.encode(), self.key.encode())


def find_owner(connections: Iterable[str], *, from_port: int, to_port: int) -> int | None:
    """Returns the UID that owns a connection to this server, from the lines of /proc/net/tcp and tcp6. None if it is absent.

    Source: proc_pid_net(5).
    """
    for line in connections:
        fields = line.split()
        if len(fields) > 7 and fields[1].endswith(f":{from_port:04X}") and fields[2].endswith(f":{to_port:04X}"):
            return int(fields[7])
    return None
