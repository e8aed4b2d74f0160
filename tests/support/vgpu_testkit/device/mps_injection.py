"""Lets a root client name a harmless library in the MPS server's /dev/shm, and reports whether NVIDIA's real server loads it.

Everything runs in mount, PID and network namespaces of its own, with a private /dev: libcuda creates device nodes if it may.
"""

import json
import os
import subprocess
import sys
from pathlib import Path

from vgpu_device.settings.values import GPU
from vgpu_gpus.mps import paths
from vgpu_gpus.mps.control_program import ControlProgram
from vgpu_gpus.nvml.library import NvmlLibrary
from vgpu_mps import shared_memory
from vgpu_mps.confined_daemon import ConfinedDaemon
from vgpu_mps.control_daemon import ControlDaemon
from vgpu_simulator.polling import PATIENCE_S, wait_until
from vgpu_state.objects.sharing import DaemonPlan
from vgpu_testkit.device.mps import H100

_LIBRARY = """
#include <stdio.h>
#include <stdlib.h>
__attribute__((constructor)) static void record(void) {
    FILE *from = fopen("/proc/self/status", "r"), *to = fopen(MARKER, "w");
    for (int c; (c = fgetc(from)) != EOF;) fputc(c, to);
    fclose(to);
}
"""
_PRIVATE_DEV = "mount -t tmpfs dev /dev && mknod -m 666 /dev/null c 1 3 && mkdir /dev/shm && mount -o remount,bind,ro /sys"
# libcuda maps 1024 bytes, and loads the second of two strings.
_CLIENT = """
name=$1/cuda_injection_path_shm library=$(printf %s "$2" | sed "s/PID/$$/")
chmod 777 "$1" "$name"; chattr -i "$name"; rm -rf "$name" || mv "$name" "$name.moved"
printf '\\0%s\\0' "$library" >"$name" && truncate -s 1024 "$name"
echo $?; exec cat
"""


def inject(*, root: Path, driver_root: Path, daemon: str, through_proc: bool, has_immutable_files: bool = True) -> dict:
    """Runs the scenario with a `confined` or a `plain` daemon.

    Returns `is_named`, whether the client could write the name, and `loaded_with`, the capabilities of the process that loaded
    the library, or None. With `through_proc` the client names the library below its /proc/PID/root, like a file of its image.
    """
    library = root / "harmless.so"
    build = ["gcc", "-shared", "-fPIC", f'-DMARKER="{root}/loaded"', "-o", str(library), "-x", "c", "-"]
    subprocess.run(build, input=_LIBRARY, text=True, check=True)
    # Before Linux 6.0 tmpfs has no immutable flag. Without this capability, setting it fails too.
    kernel = [] if has_immutable_files else ["setpriv", "--bounding-set=-linux_immutable"]
    namespaces = ["unshare", "--mount", "--net", "--pid", "--fork", "--mount-proc", "--kill-child"]
    named = f"/proc/PID/root{library}" if through_proc else str(library)
    scenario = [*kernel, sys.executable, "-m", __name__, str(root), str(driver_root), daemon, named]
    done = subprocess.run(
        [*namespaces, "sh", "-c", f'{_PRIVATE_DEV} && exec "$@"', "-", *scenario],
        env=os.environ | {"PYTHONPATH": os.pathsep.join(sys.path)},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return json.loads(done.stdout.splitlines()[-1]) | {"log": done.stdout}


def _run(root: Path, driver_root: Path, kind: type[ControlDaemon], library: str) -> dict:
    shared_memory.ensure_mounted(root)
    program = ControlProgram(driver_root, answer_s=PATIENCE_S)
    daemon = kind(GPU, root=root, program=program, library=NvmlLibrary(driver_root))
    daemon.ensure(DaemonPlan(gpus=(H100[0],), memory_mib=(0,), thread_percent=50))

    # Without any capability, the client is open to the server's access through /proc.
    capabilities = "-all" if "PID" in library else "-all,+chown,+dac_override,+fowner"
    command = ["setpriv", f"--bounding-set={capabilities}", "sh", "-c", _CLIENT, "-", str(daemon.shared_memory), library]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as client:
        is_named = client.stdout.readline() == "0\n"
        program.ask(daemon.pipes, "start_server -uid 0")
        server_log = paths.logs(root, GPU) / "server.log"
        wait_until(lambda: "Driver initialization failed" in server_log.read_text(), "the server has initialized CUDA")

    marker = root / "loaded"
    status = dict(line.split(":\t", 1) for line in marker.read_text().splitlines()) if marker.exists() else {}
    return {"is_named": is_named, "loaded_with": status.get("CapPrm")}


if __name__ == "__main__":
    if os.getpid() != 1:
        sys.exit("this is not a PID namespace of its own")
    root, driver_root, daemon, library = sys.argv[1:]
    result = _run(Path(root), Path(driver_root), {"confined": ConfinedDaemon, "plain": ControlDaemon}[daemon], library)
    sys.stdout.write(json.dumps(result) + "\n")
