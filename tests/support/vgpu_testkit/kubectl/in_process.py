"""Runs a read-only command within the test process, against the documents of a `Terminal`. No kubectl is started."""

import json
from argparse import Namespace
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from functools import partial
from socketserver import UnixStreamServer
from tempfile import TemporaryDirectory
from typing import Any

from vgpu_kubectl.commands.ui.reading import PageReader
from vgpu_kubectl.output.terminal.answer import CommandResult
from vgpu_kubectl.sources.cluster import ApiSource
from vgpu_kubectl.transport.api import Api
from vgpu_testkit.kubectl.api_server import ApiHandler, ApiServer
from vgpu_testkit.kubectl.terminal import Terminal


def json_output(terminal: Terminal, command: Callable[[Namespace, Api], CommandResult], **options: str) -> Any:
    """What the command prints with `-o json` in the namespace `default`."""
    with opened_api(terminal) as api:
        return json.loads(command(Namespace(output="json", **options), api).encode("json"))


def waiting_on_page(terminal: Terminal) -> dict[str, list[str]]:
    """The reasons of each pod that the web page lists as waiting, in its order."""
    with opened_api(terminal) as api:
        page = PageReader(api, find_budgets=ApiSource(api).budgets_of).read(())
    return {entry["pod"]: entry["reasons"] for entry in page["waiting"]}


@contextmanager
def opened_api(terminal: Terminal) -> Iterator[Api]:
    known = {"objects": terminal.objects, "answers": terminal.answers, "hidden": terminal.hidden}
    handler = partial(ApiHandler, api=ApiServer(known))
    with TemporaryDirectory() as folder, _Server(f"{folder}/api", handler) as server, ThreadPoolExecutor(1) as serving:
        serving.submit(server.serve_forever, 0.002)
        try:
            with ThreadPoolExecutor(32) as threads, closing(Api(f"{folder}/api", threads, lambda: "default")) as api:
                yield api
        finally:
            server.shutdown()


class _Server(UnixStreamServer):
    request_queue_size = 128
