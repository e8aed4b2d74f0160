"""A terminal in which a user types `kubectl vgpu`, with a small cluster behind it whose documents a test can change."""

import json
import os
import re
import subprocess
import sys
import termios
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import Any

from vgpu_state.usage import ContainerUsage, DeviceUsage, NodeUsage, PhysicalGpuUsage, encode_usage
from vgpu_testkit import forked
from vgpu_testkit.kubectl import program as stand_in
from vgpu_testkit.kubectl.documents import CLASSES, claim, our_pod, share_device, slice_of, waiting_claim

_GIB = 1 << 30
USE = NodeUsage(
    node="node-a",
    gpus=(
        PhysicalGpuUsage(
            index=0,
            number=3,
            uuid="GPU-0003",
            model="NVIDIA H100 80GB HBM3",
            memory_bytes=80 * _GIB,
            memory_used_bytes=3 * _GIB,
            compute_used_percent=12,
        ),
    ),
    containers=(
        ContainerUsage(
            namespace="default",
            pod="notebook",
            pod_uid="notebook",
            container="main",
            parts=(
                DeviceUsage(
                    gpu_uuid="GPU-0003",
                    device="vgpu-3",
                    claim="small",
                    memory_limit_bytes=8 * _GIB,
                    memory_used_bytes=2 * _GIB,
                    compute_limit_percent=30,
                    compute_used_percent=11,
                ),
            ),
        ),
    ),
)
PENDING = {
    "metadata": {"namespace": "default", "name": "trainer", "uid": "trainer"},
    "spec": {"resourceClaims": [{"name": "gpu", "resourceClaimName": "waiting"}], "containers": []},
    "status": {"phase": "Pending"},
}
NOTEBOOK = {
    "metadata": {"namespace": "default", "name": "notebook"},
    "spec": {
        "nodeName": "node-a",
        "resourceClaims": [{"name": "gpu", "resourceClaimName": "small"}],
        "containers": [{"name": "main", "resources": {"claims": [{"name": "gpu"}]}}],
    },
    "status": {"phase": "Running"},
}
EVENT = {
    "metadata": {"namespace": "default", "name": "trainer.1"},
    "involvedObject": {"kind": "Pod", "name": "trainer"},
    "type": "Warning",
    "reason": "FailedScheduling",
    "message": "0/1 nodes are available: cannot allocate all claims.",
}


# As the console scripts do, which a virtual environment has only after it was recreated.
_PROGRAM = "import sys; del sys.argv[0]; from vgpu_kubectl.app import main; main()"
# The first argument is a pseudo-terminal. The user presses Ctrl-C when `--watch` rests.
_ON_SCREEN = """
import os, signal, sys, types
from vgpu_kubectl.output.terminal import watch
watch.time = types.SimpleNamespace(monotonic=watch.time.monotonic, sleep=lambda _: signal.default_int_handler(0, None))
screen = os.open(sys.argv.pop(1), os.O_RDWR | os.O_NOCTTY)
os.dup2(screen, 0), os.dup2(screen, 1)
sys.stdout = open(screen, "w", encoding="utf-8")
"""
_PRELOAD = (
    "vgpu_kubectl.app",
    "vgpu_kubectl.dispatch",
    *(f"vgpu_kubectl.commands.{name}" for name in ("bundle.command", "describe", "top", "who", "why")),
)


class Terminal:
    """A user's terminal. `objects` has the cluster's documents by resource, and `answers` other responses by path.

    The user sees the resources in `hidden` only in the namespace `default`.
    """

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self.hidden: list[str] = []
        self.objects: dict[str, Any] = {
            "resourceslices": [slice_of("node-a", share_device(3))],
            "resourceclaims": [
                claim("small", "notebook", device="vgpu-3", gib=8, cores=30),
                waiting_claim(memory="200Gi", cores="10"),
            ],
            "resourceclaimtemplates": [],
            "deviceclasses": list(CLASSES),
            "devicetaintrules": [],
            "nodes": [],
            "pods": [PENDING, NOTEBOOK, our_pod("monitor", node="node-a", port=9405)],
            "events": [EVENT],
        }
        self.answers: dict[str, Any] = {
            stand_in.proxied("monitor", 9405, "usage"): encode_usage(USE).decode(),
            "/version": {"gitVersion": "v1.37.2"},
            "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies": {"items": []},
        }
        stand_in.install(folder)

    def type(self, *arguments: str, program: str = "kubectl-vgpu", **more: Any) -> subprocess.CompletedProcess[str]:
        """Runs `kubectl vgpu` with these arguments, or under another of its names. `more` goes to the stand-in for kubectl."""
        return forked.run(_PROGRAM, program, *arguments, preload=_PRELOAD, environment=self._prepare(more))

    def show(self, *arguments: str, columns: int, rows: int = 50) -> list[str]:
        """Runs `kubectl vgpu` in a pseudo-terminal. Returns the lines that it writes there, without escape sequences."""
        ours, theirs = os.openpty()
        termios.tcsetwinsize(theirs, (rows, columns))
        environment = self._prepare({}) | {"TERM": "xterm", "COLUMNS": "", "LINES": ""}
        words = os.ttyname(theirs), "kubectl-vgpu", *arguments
        with ThreadPoolExecutor(1) as reader, open(theirs, "rb"):
            written = reader.submit(_read_until_closed, ours)
            done = forked.run(_ON_SCREEN + _PROGRAM, *words, preload=_PRELOAD, environment=environment)
        return (re.sub(r"\x1b\[[\d;?]*[a-zA-Z]", "", written.result()) + done.stderr).splitlines()

    def start(
        self, *arguments: str, program: str = "kubectl-vgpu", stderr: int = subprocess.PIPE, **more: Any
    ) -> subprocess.Popen[str]:
        """The same in a new interpreter, while it runs."""
        command = [sys.executable, "-c", _PROGRAM, program, *arguments]
        return subprocess.Popen(command, stdout=subprocess.PIPE, stderr=stderr, text=True, env=self._prepare(more))

    def _prepare(self, more: dict[str, Any]) -> dict[str, str]:
        """Writes the documents for the stand-in, and returns the environment that finds it."""
        known = {"objects": self.objects, "answers": self.answers, "hidden": self.hidden, **more}
        (self._folder / stand_in.DOCUMENTS).write_text(json.dumps(known))
        return {**os.environ, "PATH": f"{self._folder}:{os.environ['PATH']}"}


def _read_until_closed(descriptor: int) -> str:
    text = b""
    with open(descriptor, "rb", buffering=0) as file, suppress(OSError):  # a closed terminal ends with EIO
        while more := file.read(4096):
            text += more
    return text.decode()


def without_namespaces(printed: str) -> list[str]:
    """The lines of `top` without its table of namespaces, in which only `default` may have a row."""
    return re.sub(r"\n\nNAMESPACE .*\ndefault .*", "", printed).splitlines()
