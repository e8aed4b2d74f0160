"""Runs the user's own `kubectl proxy`, which has their configuration, credentials and permissions.

It listens on a Unix socket in a private directory, so that no other user can use these permissions.
"""

import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from threading import Event, Thread

from vgpu_kubectl.markup import markup
from vgpu_kubectl.transport.errors import ApiFailed
from vgpu_kubectl.transport.in_cluster import SERVICE_ACCOUNT
from vgpu_kubectl.transport.prompts import LoginState, Terminal, kill_descendants

# The shell's stdin is a pipe from this program, so `cat` exits when this program closes it or is killed. Then the shell stops
# kubectl and removes the directory. Both ignore Ctrl-C, because this program may still need the proxy to clean up.
# The shell's stdout is this program's terminal, which becomes kubectl's stdin. All output of kubectl goes to stderr.
_SUPERVISOR = 'trap "" INT HUP; "$@" <&1 >&2 & trap "" TERM; exec >/dev/null 2>&1; cat; kill $!; wait; rm -r "$0"'
_LOG_LINE = re.compile(rb"[IWE]\d{4} ")  # klog's format. A fatal line is shown: GKE's plugin reports its failure in one.
_SERVING, _ERROR = b"Starting to serve on ", b"error: "
_STDERR = 2
_PIPE_BYTES = 1 << 16
_DRAIN_S = 1.0  # A process that a credential plugin has started, such as a browser, may keep the pipe open.


@contextmanager
def run_proxy(flags: Sequence[str], *, program: str, login: LoginState) -> Iterator[str]:
    """Runs the proxy until the block ends, and yields the path of its socket. It marks `login` as pending after each prompt.

    Raises:
        ApiFailed: kubectl is not installed or fails to start, for example because the context does not exist.
    """
    if shutil.which(program) is None:
        raise ApiFailed(f"there is no {program} on your PATH; install it")
    folder = tempfile.mkdtemp(prefix="kubectl-vgpu-")  # mode 0700
    socket = str(Path(folder, "api"))
    # Without --append-server-path, kubectl ignores a path in the server's address, as Rancher's gateway has one.
    proxy = [program, "proxy", f"--unix-socket={socket}", "--append-server-path", *flags]
    command = ["sh", "-c", _SUPERVISOR, folder, *proxy]
    terminal = Terminal()
    read_end, write_end = os.pipe()
    relay = _Relay(read_end, login)
    relay.start()
    try:
        shell = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL if terminal.fd is None else terminal.fd, stderr=write_end
        )
    finally:
        os.close(write_end)
    try:
        relay.has_settled.wait()
        if not relay.is_serving:
            raise ApiFailed(relay.error or markup(t"`{program} proxy` failed to start"))
        yield socket
    finally:
        if login.is_pending:  # The plugin also ignores Ctrl-C, and would read the next line that the user types.
            kill_descendants(shell.pid)
            terminal.restore()
        shell.communicate()
        relay.join(_DRAIN_S)


def find_namespace(flags: Sequence[str], *, program: str = "kubectl") -> str:
    """Returns the namespace of the user's context."""
    command = [program, "config", "view", "--minify", "--output=jsonpath={.contexts[0].context.namespace}", *flags]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode == 0:
        return done.stdout or "default"
    in_pod = SERVICE_ACCOUNT / "namespace"  # kubectl uses it if it has no configuration
    return in_pod.read_text() if in_pod.exists() else "default"


class _Relay(Thread):
    """Copies the output of kubectl and its credential plugin to stderr, except for kubectl's log lines.

    `has_settled` is set when kubectl serves or has exited. `error` is its last error before that.
    """

    def __init__(self, fd: int, login: LoginState) -> None:
        super().__init__(name="kubectl-output", daemon=True)
        self._fd, self._login = fd, login
        self.has_settled = Event()
        self.is_serving = False
        self.error = ""
        self._is_dropping = False

    def run(self) -> None:
        """Relays until the pipe is closed. It does not wait for whole lines, because a prompt has no line feed."""
        try:
            while chunk := os.read(self._fd, _PIPE_BYTES):
                for line in chunk.splitlines(keepends=True):
                    if self._is_dropping or self._consume(line):
                        self._is_dropping = not line.endswith(b"\n")
                    else:
                        self._show(line)
        finally:
            os.close(self._fd)
            self.has_settled.set()

    def _consume(self, line: bytes) -> bool:
        """Handles one of kubectl's own lines. Returns False for text that the user must see."""
        if _LOG_LINE.match(line):
            return True
        if self.is_serving:
            return False
        if _SERVING in line:
            self.is_serving = True
            self._login.finish()
            self.has_settled.set()
        elif _ERROR in line:
            self.error = line.partition(_ERROR)[2].decode(errors="replace").strip()
        return self.is_serving or _ERROR in line

    def _show(self, text: bytes) -> None:
        self._login.start()
        with suppress(OSError):  # kubectl would get SIGPIPE if this thread stopped reading
            os.write(_STDERR, text)
