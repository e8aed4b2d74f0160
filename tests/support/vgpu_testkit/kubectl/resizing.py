"""Documents of a resizable pod, and an API server that accepts the writes of `kubectl vgpu resize`.

There is no scheduler or kubelet: a test plays their part in `on_create`. tests/cluster/test_resize.py has the real ones.
"""

import json
import sys
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from copy import deepcopy
from functools import partial
from pathlib import Path
from socketserver import UnixStreamServer
from threading import Thread

from vgpu_kube.extension import config_entry
from vgpu_testkit.kubectl.api_server import ApiHandler, ApiServer, Object, StatusError
from vgpu_testkit.kubectl.documents import claim
from vgpu_testkit.kubectl.terminal import NOTEBOOK

UID = "11111111-2222-3333-4444-555555555555"
# Like `kubectl proxy`, it serves on the socket until SIGTERM.
_KUBECTL = """#!/bin/sh
[ "$1" = proxy ] || exit 0
socket="${2#*=}"
sleep 1000 >/dev/null 2>&1 &
trap 'rm "$socket"; kill -KILL $! 2>/dev/null' TERM
ln -s "$(dirname "$0")/api" "$socket"
echo "Starting to serve on $socket"
wait
"""


def notebook() -> Object:
    """A running pod whose container `main` references the claim `small`."""
    pod: Object = deepcopy(NOTEBOOK)
    pod["metadata"]["uid"] = UID
    pod["spec"]["containers"][0]["image"] = "jupyter:1"
    return pod


def extension_of_notebook(name: str, *, gib: int, cores: int, gpu: int = 3, uid: str = UID) -> tuple[Object, Object]:
    """An allocated extension and its running companion."""
    allocated = claim(name, name, device=f"vgpu-{gpu}", gib=gib, cores=cores)
    allocated["spec"] = {"devices": {"config": [config_entry(pod="notebook", pod_uid=uid, container="main")]}}
    companion = notebook()
    companion["metadata"] |= {"name": name, "uid": name}
    companion["spec"]["resourceClaims"][0]["resourceClaimName"] = name
    return allocated, companion


class WritableApi(ApiServer):
    """An API server that accepts writes. `on_create` can change or reject a new object. `admit` also sees dry runs.

    Objects named in `held` stay Terminating. `denied` has verbs.
    """

    def __init__(self, objects: dict[str, list[Object]]) -> None:
        super().__init__({"objects": objects})
        self.on_create: Callable[[Object], None] = lambda _: None
        self.admit: Callable[[Object], None] = lambda _: None
        self.held: set[str] = set()
        self.denied: set[str] = set()
        self.writes: list[str] = []

    def write(self, method: str, path: str, body: Object) -> Object:
        if path.endswith("/selfsubjectaccessreviews"):
            return {"status": {"allowed": body["spec"]["resourceAttributes"]["verb"] not in self.denied}}
        resource, _, name = path.partition("/namespaces/default/")[2].partition("/")
        self.writes.append(f"{method} {resource}")
        if method == "POST":
            body["metadata"]["uid"], body["status"] = "new", {}
            self.admit(body)
            if not resource.endswith("?dryRun=All"):
                self.on_create(body)
                self.objects(resource).append(body)
            return body
        found = next((document for document in self.objects(resource) if document["metadata"]["name"] == name), None)
        if found is None:
            raise StatusError(404, "NotFound", f'{resource} "{name}" not found')
        if method == "PATCH":
            found["metadata"] |= body["metadata"]
        elif name in self.held:
            found["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z"
        else:
            self.objects(resource).remove(found)
        return found


@contextmanager
def serving(api: WritableApi, folder: Path, *, server_type: type[UnixStreamServer] | None = None) -> Iterator[None]:
    """In the block, the folder has a `kubectl` whose proxy reaches `api`. The default server handles one request at a time."""
    (folder / "kubectl").write_text(_KUBECTL)
    (folder / "kubectl").chmod(0o755)
    with (server_type or _Server)(str(folder / "api"), partial(_Handler, api=api)) as server:
        thread = Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield
        finally:
            server.shutdown()
            thread.join()


class _Server(UnixStreamServer):
    request_queue_size = 128

    def handle_error(self, request: object, client_address: object) -> None:
        """Ignores a client that has stopped waiting, as the plugin does for a slow monitor."""
        if not isinstance(sys.exception(), ConnectionError):
            traceback.print_exc()


class _Handler(ApiHandler):
    api: WritableApi

    def _write(self) -> None:
        sent = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        try:
            code, response = 200, self.api.write(self.command, self.path, sent)
        except StatusError as rejected:
            code, response = rejected.code, rejected.status
        self.send_response(code)
        self.end_headers()
        self.wfile.write(json.dumps(response).encode())

    do_POST = do_PATCH = do_DELETE = _write  # noqa: N815 - http.server looks for these names
