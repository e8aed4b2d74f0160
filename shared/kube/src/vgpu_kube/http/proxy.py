"""Selects the proxy for a URL from HTTPS_PROXY, HTTP_PROXY and NO_PROXY, as client-go does. Pure.

A cluster sets these variables once for all its components, and the others are written in Go. urllib reads them differently: it
knows no CIDR ranges, and prefers the lower-case names.
Source: golang.org/x/net/http/httpproxy; k8s.io/apimachinery pkg/util/net, NewProxierWithNoProxyCIDR.
"""

import re
from collections.abc import Mapping
from contextlib import suppress
from ipaddress import IPv4Address, IPv6Address, IPv6Network, ip_address, ip_network
from urllib.parse import urlsplit

_PORTS = {"http": "80", "https": "443"}
_HOST_AND_PORT = re.compile(r"(?:\[([^\[\]]*)\]|([^:\[\]]*)):([^:\[\]]*)\Z")
_CIDR = re.compile(r"[0-9a-f:.]+/[0-9]+\Z")
_LEADING_ZEROS = re.compile(r"(?<![0-9a-f])0+(?=[0-9a-f])")
_MAPPED = IPv6Network("::ffff:0:0/96")

_Address = IPv4Address | IPv6Address


def proxy_for(url: str, environ: Mapping[str, str]) -> str | None:
    """The proxy's URL, or None for a direct connection."""
    target = urlsplit(url)
    proxies = {
        "http": environ.get("HTTP_PROXY") or environ.get("http_proxy"),
        "https": environ.get("HTTPS_PROXY") or environ.get("https_proxy"),
    }
    if not (proxy := proxies.get(target.scheme)):
        return None
    host, port = _split(target.netloc.rpartition("@")[2])
    host, port = host.strip("[]"), port or _PORTS[target.scheme]
    address = _address(host.partition("%")[0])
    if host == "localhost" or (address is not None and address.is_loopback):
        return None
    entries = (environ.get("NO_PROXY") or environ.get("no_proxy", "")).lower().split(",")
    if any(_excludes(entry, address or _ascii(host.lower()), port) for entry in entries):
        return None
    return proxy if "://" in proxy else f"http://{proxy}"


def _excludes(entry: str, host: _Address | str, port: str) -> bool:
    """Whether an entry of NO_PROXY matches. An invalid entry matches nothing, and names are not resolved."""
    if entry.strip() == "*":
        return True
    entry_host, entry_port = _split(entry.strip())
    if not entry_host or entry_port not in ("", port):
        return False
    if isinstance(host, str):
        return _is_in_domain(host, _ascii(entry_host))
    # Kubernetes accepts leading zeros in a range, and Go accepts spaces around it. Neither accepts both.
    ranges = (entry.strip(), _LEADING_ZEROS.sub("", entry))
    return host == _address(entry_host) or any(_is_in_range(host, cidr) for cidr in ranges)


def _split(text: str) -> tuple[str, str]:
    """The host and the port. Without a port, an IPv6 address keeps its brackets."""
    match = _HOST_AND_PORT.match(text)
    return (match[1] or match[2] or "", match[3]) if match else (text, "")


def _is_in_domain(host: str, domain: str) -> bool:
    if domain.startswith((".", "*.")):
        return host.endswith(domain.removeprefix("*"))
    return f".{host}".endswith(f".{domain}")


def _is_in_range(address: _Address, text: str) -> bool:
    if not _CIDR.match(text):  # Python also accepts a netmask
        return False
    try:
        network = ip_network(text, strict=False)
    except ValueError:
        return False
    if isinstance(network, IPv6Network) and network.subnet_of(_MAPPED):
        return address.version == 4 and IPv6Address(f"::ffff:{address}") in network
    return address in network


def _address(text: str) -> _Address | None:
    """Parses an IP address, or returns None. An IPv4-mapped address becomes its IPv4 address."""
    try:
        address = ip_address(text)
    except ValueError:
        return None
    return getattr(address, "ipv4_mapped", None) or address


def _ascii(name: str) -> str:
    with suppress(UnicodeError):
        return ".".join(label if label.isascii() else label.encode("idna").decode() for label in name.split("."))
    return name
