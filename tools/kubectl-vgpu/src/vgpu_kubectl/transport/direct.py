"""Sends a GET to a URL that the user named. It knows nothing of the kubeconfig, and follows no redirect."""

import os
from collections.abc import Mapping
from http.client import HTTPException
from urllib.error import URLError
from urllib.parse import urlsplit
from urllib.request import HTTPHandler, HTTPSHandler, OpenerDirector, ProxyHandler, Request

from vgpu_kube.http.proxy import proxy_for
from vgpu_kubectl.transport.pages import Page


def get(url: str, headers: Mapping[str, str], *, timeout_s: float, most_bytes: int) -> tuple[int, bytes]:
    """Returns the status and body. Raises OSError if there is no response."""
    proxy = proxy_for(url, os.environ)
    opener = OpenerDirector()  # unlike build_opener, it has no handler for redirects or for files
    for handler in (ProxyHandler({urlsplit(url).scheme: proxy} if proxy else {}), HTTPHandler(), HTTPSHandler()):
        opener.add_handler(handler)
    try:
        with opener.open(Request(url, headers={"Accept-Encoding": "gzip", **headers}), timeout=timeout_s) as response:
            return response.status, Page(
                response.read(most_bytes + 1), response.headers["Content-Encoding"] == "gzip", most_bytes
            ).text
    except URLError as exc:
        raise (exc.reason if isinstance(exc.reason, OSError) else exc) from None
    except HTTPException as exc:
        raise ConnectionError("the response is incomplete, or not HTTP") from exc
