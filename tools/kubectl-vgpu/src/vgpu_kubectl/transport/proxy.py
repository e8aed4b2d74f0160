"""Runs the user's own `kubectl proxy`: it has their configuration, their login and their rights.

It listens on a unix socket in a private directory, so that nobody else can use these rights.
"""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from threading import Thread
from typing import IO

from vgpu_kubectl.transport.errors import ApiFailed
from vgpu_kubectl.transport.in_cluster import SERVICE_ACCOUNT

# `cat` ends when this program closes the pipe or is killed. So neither kubectl nor the directory outlives it. A terminal
# sends Ctrl-C to the shell and kubectl too. They ignore it, because they end with this program.
_AS_LONG_AS_WE_LIVE = 'trap "" INT HUP; "$@" & trap "" TERM; exec >/dev/null 2>&1; cat; kill $!; wait; rm -r "$0"'
_LOG_LINE = re.compile(r"[IWEF]\d{4} ")
_ERROR = "error: "


@contextmanager
def run_proxy(flags: Sequence[str], *, program: str = "kubectl") -> Iterator[str]:
    """The path of the socket, at which the API server answers HTTP for as long as the context lasts.

    Raises:
        ApiFailed: there is no kubectl, or it refuses to start, for example because the context does not exist.
    """
    if shutil.which(program) is None:
        raise ApiFailed(f"there is no {program} on your PATH; install it")
    folder = tempfile.mkdtemp(prefix="kubectl-vgpu-")  # mode 0700
    socket = str(Path(folder, "api"))
    # Without --append-server-path, kubectl ignores a path in the server's address, as Rancher's gateway has one.
    proxy = [program, "proxy", f"--unix-socket={socket}", "--append-server-path", *flags]
    command = ["sh", "-c", _AS_LONG_AS_WE_LIVE, folder, *proxy]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=pipe, text=True) as process:
        assert process.stdin
        assert process.stdout
        assert process.stderr
        errors: list[str] = []
        relay = Thread(target=_relay, args=(process.stderr, errors))
        relay.start()
        try:
            if not process.stdout.readline():  # "Starting to serve on …"
                relay.join()
                raise ApiFailed(errors[-1] if errors else f"`{program} proxy` failed to start")
            yield socket
        finally:
            process.stdin.close()
            relay.join()


def find_namespace(flags: Sequence[str], *, program: str = "kubectl") -> str:
    """The namespace of the user's context."""
    command = [program, "config", "view", "--minify", "--output=jsonpath={..namespace}", *flags]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode == 0:
        return done.stdout or "default"
    in_pod = SERVICE_ACCOUNT / "namespace"  # kubectl uses it if it has no configuration
    return in_pod.read_text() if in_pod.exists() else "default"


def _relay(stderr: IO[str], errors: list[str]) -> None:
    """Shows what kubectl or its login tells the user. Its errors are kept, and its log lines are dropped."""
    for line in stderr:
        if line.startswith(_ERROR):
            errors.append(line.removeprefix(_ERROR).strip())
        elif not _LOG_LINE.match(line):
            sys.stderr.write(line)
