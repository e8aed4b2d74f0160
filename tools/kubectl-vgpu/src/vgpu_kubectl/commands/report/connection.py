"""Reaches the user's Prometheus: at a URL, or as a Service through the API server's proxy."""

import os
import re
import ssl
from base64 import b64encode
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from urllib.parse import quote, unquote, urlsplit

from vgpu_kubectl.commands.report.prometheus import TIMEOUT_S, Prometheus, QueryTooLarge
from vgpu_kubectl.markup import markup
from vgpu_kubectl.transport import direct
from vgpu_kubectl.transport.api import Api, open_api
from vgpu_kubectl.transport.errors import ApiFailed, Forbidden
from vgpu_kubectl.transport.http import response_error

ADDRESS_VARIABLE = "KUBECTL_VGPU_PROMETHEUS"
TOKEN_VARIABLE = "KUBECTL_VGPU_PROMETHEUS_TOKEN"
HEADERS_VARIABLE = "KUBECTL_VGPU_PROMETHEUS_HEADERS"

_HEADER = re.compile(r"([\w-]+): *([!-~][ -~]*)", re.ASCII)
_TENANT_HEADER = "x-scope-orgid"
_TENANT_ADVICE = f'for a multi-tenant store such as Mimir, set {HEADERS_VARIABLE} to "X-Scope-OrgID: TENANT"'
_FORMS = "pass --prometheus with a URL, or with a Service as NAMESPACE/NAME:PORT"
_SERVICE = re.compile(r"([a-z0-9-]+)/((?:https:)?[a-z0-9-]+:[a-z0-9-]+)((?:/[\w~-][\w.~-]*)*)/?", re.ASCII)
_REQUEST_TIMEOUT_S = TIMEOUT_S + 10
_MAX_BYTES = 512 << 20


@contextmanager
def open_prometheus(address: str, kubectl_flags: Sequence[str]) -> Iterator[Prometheus]:
    """Connects to Prometheus, or raises ApiFailed. No message quotes the address as typed, because it may contain a password."""
    address = address or os.environ.get(ADDRESS_VARIABLE, "")
    if address.lower().startswith(("http://", "https://")):
        yield _at_url(address, os.environ.get(TOKEN_VARIABLE, "").strip(), os.environ.get(HEADERS_VARIABLE, ""))
    elif address and not _SERVICE.fullmatch(address):
        raise ApiFailed(f"invalid address of Prometheus; {_FORMS}, such as http://localhost:9090 or monitoring/prometheus:9090")
    else:
        with open_api(kubectl_flags) as api:
            server = _at_service(api, address or _find_service(api))
            server.is_discovered = not address
            yield server


def _at_url(address: str, token: str, header_lines: str) -> Prometheus:
    url, credentials = _parse_url(address)
    if token and credentials:
        raise ApiFailed(f"the URL has a user name, and {TOKEN_VARIABLE} is set; remove one of them")
    if not re.fullmatch(r"[!-~]*", token):
        raise ApiFailed(f"{TOKEN_VARIABLE} contains a space or an invalid character; set it to the token alone")
    basic = b64encode(credentials.encode()).decode()
    login = {"authorization": f"Bearer {token}" if token else f"Basic {basic}"} if token or basic else {}
    headers = _with_headers(login, header_lines)

    def get(path: str) -> tuple[int, bytes]:
        try:
            return direct.get(url + path, headers, timeout_s=_REQUEST_TIMEOUT_S, most_bytes=_MAX_BYTES)
        except ssl.SSLCertVerificationError as exc:
            raise ApiFailed(f"cannot verify {url}: {exc.verify_message}; for a private CA, set SSL_CERT_FILE") from exc
        except OSError as exc:
            raise ApiFailed(f"cannot reach Prometheus at {url}: {exc.strerror or exc}; check the address") from exc

    advice = (
        "check the credentials" if "authorization" in headers else f"set {TOKEN_VARIABLE}, or put USER:PASSWORD@ into the URL"
    )
    advice += "; check the tenant in X-Scope-OrgID" if _TENANT_HEADER in headers else f"; {_TENANT_ADVICE}"
    others = (value for name, value in headers.items() if name not in (*login, _TENANT_HEADER))
    return Prometheus(get, name=url, login_advice=advice, secrets=(token, basic, credentials.partition(":")[2], *others))


def _with_headers(known: Mapping[str, str], lines: str) -> dict[str, str]:
    """Returns the known headers and those of the lines, by their names in lower case.

    An error omits the values, which may be secret.
    """
    headers = dict(known)
    for number, line in enumerate(map(str.strip, lines.split("\n")), start=1):
        if not line:
            continue
        if not (match := _HEADER.fullmatch(line)):
            raise ApiFailed(f"line {number} of {HEADERS_VARIABLE} is invalid; write one header per line, as NAME: VALUE in ASCII")
        if (name := match[1].lower()) in headers:
            raise ApiFailed(f"line {number} of {HEADERS_VARIABLE} repeats the header {name}; set it only once")
        headers[name] = match[2]
    return headers


def _parse_url(address: str) -> tuple[str, str]:
    """Returns the URL without credentials, and these as USER:PASSWORD."""
    try:
        url = urlsplit(address)
        host = url.netloc.rpartition("@")[2]
        is_valid = url.hostname and url.port != 0 and host.encode("idna") and not re.search(r"[@?#\s]", host + url.path)
    except ValueError:
        is_valid = False
    if not is_valid or url.query or url.fragment:
        raise ApiFailed("invalid URL of Prometheus; use http[s]://HOST[:PORT][/PREFIX], and percent-encode a password")
    credentials = "" if url.username is None else unquote(f"{url.username}:{url.password or ''}")
    return f"{url.scheme}://{host}{quote(url.path.rstrip('/'), safe='/%:')}", credentials


def _find_service(api: Api) -> str:
    """Finds the Service that the Prometheus Operator creates beside each Prometheus. A tenant can create such a Service too."""
    try:
        services = list(api.list_all("services", labelSelector="operated-prometheus=true"))
    except Forbidden:
        raise ApiFailed(f"you may not list Services, so Prometheus cannot be found; {_FORMS}") from None
    addresses = [
        f"{service['metadata']['namespace']}/prometheus-operated:{service['spec']['ports'][0]['port']}"
        for service in services
        if service["metadata"]["name"] == "prometheus-operated" and service["spec"].get("ports")
    ]
    if not addresses:
        raise ApiFailed(f"found no Service of the Prometheus Operator; {_FORMS}")
    if len(addresses) > 1:
        raise ApiFailed(f"found several Prometheus servers; pass --prometheus with one of {', '.join(sorted(addresses))}")
    return addresses[0]


def _at_service(api: Api, address: str) -> Prometheus:
    namespace, service, *prefix = address.rstrip("/").split("/")
    root = "/".join([f"/api/v1/namespaces/{namespace}/services/{service}/proxy", *prefix])

    def get(path: str) -> tuple[int, bytes]:
        status, body = api.request(root + path, timeout_s=_REQUEST_TIMEOUT_S, most_bytes=_MAX_BYTES)
        if status == 200 or not re.match(rb'\s*\{\s*"kind":\s*"Status"', body):
            return status, body
        failure = response_error(status, body)
        if status == 504:
            raise QueryTooLarge(str(failure))
        advice = markup("ask for `get` on services/proxy there, or pass --prometheus with a URL") if status == 403 else _FORMS
        raise ApiFailed(markup(t"cannot reach Prometheus at {address}: {failure}; {advice}"))

    advice = (
        f"the API server forwards no credentials, so pass --prometheus with a URL, and set {TOKEN_VARIABLE}; {_TENANT_ADVICE}"
    )
    return Prometheus(get, name=address, login_advice=advice)
