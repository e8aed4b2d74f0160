"""`kubectl vgpu ui`: a live page on localhost that shows GPU allocation and usage."""

import argparse
import os
import sys
import webbrowser
from typing import NoReturn

from vgpu_kubectl.commands.ui.latest import DocumentCache
from vgpu_kubectl.commands.ui.reading import PageReader
from vgpu_kubectl.commands.ui.server import PageServer
from vgpu_kubectl.sources.cluster import ApiSource
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import ApiFailed


def ui(options: argparse.Namespace, api: Api) -> NoReturn:
    """Serves the page until Ctrl-C.

    Raises:
        ApiFailed: the port is taken.
    """
    api = api.with_watches()
    try:
        server = PageServer(DocumentCache(PageReader(api, find_budgets=ApiSource(api).budgets_of).read), port=options.port)
    except OSError as exc:
        raise ApiFailed(f"port {options.port} is unavailable ({exc.strerror}); choose another one, or omit --port") from exc
    with server:
        sys.stdout.write(f"{server.address}\nDo not share this URL. Press Ctrl-C to stop.\n")
        sys.stdout.flush()
        if not options.no_browser and _has_display():
            webbrowser.open(server.address)
        server.serve_forever()
    raise AssertionError("only Ctrl-C ends the server")


def _has_display() -> bool:
    """Returns whether a graphical browser can start. Otherwise `webbrowser` could start a text browser in this terminal."""
    return sys.platform == "darwin" or bool(os.environ.get("DISPLAY") or os.environ.get("WAYLAND_DISPLAY"))
