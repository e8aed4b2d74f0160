"""Who may see the page: the browser that was given the address with the key, and no web page but our own. Pure."""

from __future__ import annotations

import hmac
import re
from collections.abc import Iterable
from dataclasses import dataclass
from email.message import Message
from http.cookies import CookieError, SimpleCookie
from urllib.parse import parse_qs

_OUR_NAMES = re.compile(r"(127\.0\.0\.1|localhost)(:\d+)?", re.ASCII)


@dataclass(frozen=True, slots=True, kw_only=True)
class Access:
    """`key` is the secret in the printed address. The browser keeps it as a cookie, whose name has the port.

    Other servers on this machine get the cookie too if the browser asks them, since cookies know no ports. So the program
    also looks whose connection it is (`find_owner`).
    """

    key: str
    port: int

    @property
    def cookie(self) -> str:
        """The header that gives the key to the browser. Scripts and other sites cannot use it."""
        return f"{self._cookie_name}={self.key}; Path=/; HttpOnly; SameSite=Strict"

    def allows(self, headers: Message, query: str) -> bool:
        """Whether the request may be answered: asked for by our own name, from no other page, and with the key."""
        host = headers.get("Host", "")
        # The name of an attacker's site can lead to 127.0.0.1 too (DNS rebinding). The port may be another one's: of a tunnel.
        if not _OUR_NAMES.fullmatch(host):
            return False
        if headers.get("Origin", f"http://{host}") != f"http://{host}":
            return False
        return self.is_key(query) or self._is_same(self._kept(headers.get("Cookie", "")))

    def is_key(self, query: str) -> bool:
        """Whether the address has the key."""
        return self._is_same(parse_qs(query).get("key", [""])[0])

    @property
    def _cookie_name(self) -> str:
        return f"vgpu-{self.port}"

    def _kept(self, cookies: str) -> str:
        try:
            found = SimpleCookie(cookies).get(self._cookie_name)
        except CookieError:
            return ""
        return found.value if found else ""

    def _is_same(self, shown: str) -> bool:
        return hmac.compare_digest(shown.encode(), self.key.encode())


def find_owner(connections: Iterable[str], *, from_port: int, to_port: int) -> int | None:
    """The user who has opened a connection to us, by the lines of /proc/net/tcp and tcp6. None if it is not there.

    Source: proc_pid_net(5).
    """
    for line in connections:
        fields = line.split()
        if len(fields) > 7 and fields[1].endswith(f":{from_port:04X}") and fields[2].endswith(f":{to_port:04X}"):
            return int(fields[7])
    return None
