"""A stand-in for kubectl: `kubectl proxy` on a unix socket, with an API server behind it, and `kubectl config view`.

The API server's document is in `documents.json` beside the program. `api_server` says what it can have.
"""

import json
import os
import stat
import sys
from functools import partial
from pathlib import Path
from socketserver import ThreadingMixIn, UnixStreamServer

from vgpu_testkit.host.scripts import python_header
from vgpu_testkit.kubectl.api_server import ApiHandler, ApiServer

DOCUMENTS = "documents.json"
_START = "from vgpu_testkit.kubectl.program import main\nmain(__file__)\n"


def install(folder: Path) -> None:
    """Makes the program `kubectl` in a folder."""
    program = folder / "kubectl"
    kit = Path(__file__).parents[2]
    program.write_text(f"{python_header('-S')}import sys\nsys.path.insert(0, {str(kit)!r})\n{_START}")
    program.chmod(0o755)


def proxied(pod: str, port: int, path: str) -> str:
    """The path at which the API server passes on what a pod of the stack answers."""
    return f"/api/v1/namespaces/vgpu-manager/pods/{pod}:{port}/proxy/{path}"


def main(program: str) -> None:
    """What the program does."""
    command, *flags = sys.argv[1:]
    known = json.loads(Path(program).with_name(DOCUMENTS).read_text())
    if "--context=unknown" in flags:
        sys.exit('error: context "unknown" does not exist')
    if command == "config":
        print(known.get("namespace", ""), end="")
        return
    (path,) = [flag.partition("=")[2] for flag in flags if flag.startswith("--unix-socket=")]
    folder = Path(path).parent.stat()
    if stat.S_IMODE(folder.st_mode) != 0o700 or folder.st_uid != os.getuid():
        sys.exit("error: others could use the rights of this user")
    with _Server(path, partial(ApiHandler, api=ApiServer(known), host="localhost")) as server:
        print(f"Starting to serve on {path}", flush=True)
        server.serve_forever()


class _Server(ThreadingMixIn, UnixStreamServer):
    daemon_threads = True
    request_queue_size = 128
