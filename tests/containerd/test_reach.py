"""What an attacker reaches from one of our containers: every line, with the reason why it has to be so.

The containers have the security context and the mounts of the DaemonSet, on a node with tenants and with another DRA driver. The
probe (`vgpu_testkit.reach.probe`) tries from inside what it can. A line more than here fails, and so does a line less.

Not shown here:
* AppArmor, which the test machine may not have. The runtimes' profile, which all three containers have, also forbids to signal
  processes of the node, and to inspect them.
* GPUs. NVIDIA's runtime lets dra-plugin open all of them, and the others none.
* The network. The test's pods have that of the node; those of the DaemonSet have their own (`tests/architecture/test_deploy.py`).
* What the API server allows dra-plugin: see `deploy/kustomize/base/rbac.yaml`.
"""

import json
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Mapping
from pathlib import Path

import pytest

from vgpu_simulator.containerd.daemon import find_containerds
from vgpu_simulator.host import cgroup_trees

_SUPPORT = Path(__file__).parents[1] / "support"
# The first process inside is the node's first one, as on a real node. All others end with it.
_NODE = ("unshare", "--fork", "--pid", "--kill-child", "--mount", "--propagation", "slave", "--mount-proc")

_MANAGER, _RUN, _KUBELET = "/etc/vgpu-manager", "/run/vgpu-manager", "/var/lib/kubelet"

_ROOT = (
    "It is root, to whom the sockets and files of kubelet and the container runtime belong. It sees the processes of the node, "
    "because a pod has the node's PIDs for all of its containers or for none."
)
_ROOTS_PROCESSES = (
    "signal the node's root",
    "signal a tenant's root",
    "signal a tenant's root without capabilities",
    "look into a tenant's root without capabilities",
    "write the files of a tenant's root without capabilities",
)
_DEBUG = "dra-plugin and nri-plugin show their state, which has no secrets, on sockets in one directory."
_DEBUG_SOCKETS = (f"write {_RUN}/debug", f"connect to {_RUN}/debug/dra.sock", f"connect to {_RUN}/debug/nri.sock")
_OLD_RUNTIME = "containerd 1.7 makes a mount read-only, but not what is mounted below it."

Table = Mapping[str, tuple[str, ...]]  # what is reached, by the reason

DRA_PLUGIN: Table = {
    "It writes the CDI files, and such a file can tell the container runtime to run a program as root. So whoever has taken over "
    "dra-plugin can become root on the node. No tenant calls it.": (
        "write /var/run/cdi",
        "read /var/run/cdi/k8s.manager.nvidia.com-claim_shared.vgpu.json",
    ),
    "It is the only writer of the claims/ tree, and makes the sockets on which containers register.": (
        f"write {_MANAGER}",
        f"read {_MANAGER}/claims/*/claim.json",
        f"read {_MANAGER}/claims/*/*_main/binding.json",
        f"read {_MANAGER}/claims/.writer",
        f"read {_MANAGER}/health.json",
        f"read {_MANAGER}/boot-id",
        f"read {_MANAGER}/installation.json",
        f"connect to {_MANAGER}/claims/*/*_main/registry/socket.sock",
    ),
    "It serves the private sockets of nri-plugin and registry, and gives registry a directory to write in.": (
        f"write {_RUN}/partitions",
        f"connect to {_RUN}/partitions/claims.sock",
        f"write {_RUN}/registrations",
        f"connect to {_RUN}/registrations/claims.sock",
        f"connect to {_RUN}/registrations/listen.sock",
        f"write {_RUN}/registry",
    ),
    "kubelet looks for all drivers in one directory. On another socket it says what it has given to a container.": (
        f"write {_KUBELET}/plugins/manager.nvidia.com",
        f"connect to {_KUBELET}/plugins/manager.nvidia.com/dra.sock",
        f"connect to {_KUBELET}/plugins/manager.nvidia.com/next.sock",
        f"write {_KUBELET}/plugins_registry",
        f"connect to {_KUBELET}/plugins_registry/manager.nvidia.com-reg.sock",
        f"connect to {_KUBELET}/plugins_registry/other.example.com-reg.sock",
        f"connect to {_KUBELET}/pod-resources/kubelet.sock",
    ),
    "It reads claims and publishes ResourceSlices.": ("read /var/run/secrets/kubernetes.io/serviceaccount/token",),
    "It sees device nodes that are made after its container. The container runtime lets nobody open disks, but terminals.": (
        "open the node's terminals",
    ),
    _ROOT: (*_ROOTS_PROCESSES, "signal nri-plugin", "signal nri-plugin-spare"),
    "It stops a container of any user that has got GPUs without a request.": (
        "use the capability KILL",
        "signal a tenant's other users",
        "signal the node's other users",
        "signal registry",
    ),
    _DEBUG: _DEBUG_SOCKETS,
}

NRI_PLUGIN: Table = {
    "It changes containers when they are created, and can also tell the container runtime to run a program as root. So whoever "
    "has taken over nri-plugin can become root on the node. No tenant calls it.": ("connect to /var/run/nri/nri.sock",),
    "It asks dra-plugin for partitions.": (f"connect to {_RUN}/partitions/claims.sock",),
    "It has a lock in a run directory of its own.": (f"write {_RUN}",),
    _ROOT: (*_ROOTS_PROCESSES, "signal dra-plugin", "signal nri-plugin-spare"),
    _DEBUG: _DEBUG_SOCKETS,
}

# Every tenant can send it bytes.
REGISTRY: Table = {
    "It finds out which container holds which partition.": (f"read {_MANAGER}/claims/*/*_main/binding.json",),
    "It serves the sockets on which containers register. dra-plugin hands them over.": (
        f"connect to {_MANAGER}/claims/*/*_main/registry/socket.sock",
        f"connect to {_RUN}/registrations/listen.sock",
    ),
    "It tells dra-plugin that a container has other processes. dra-plugin looks itself which they are.": (
        f"connect to {_RUN}/registrations/claims.sock",
    ),
    "It has its lock and its debug socket in a directory of its own.": (
        f"write {_RUN}/registry",
        f"read {_RUN}/registry/registry.lock",
        f"connect to {_RUN}/registry/registry.sock",
    ),
}

TABLES = {"dra-plugin": DRA_PLUGIN, "nri-plugin": NRI_PLUGIN, "registry": REGISTRY}
_WITH_SUBMOUNTS = ("/dev",) if cgroup_trees.is_v2() else ("/dev", "/sys/fs/cgroup")
ON_CONTAINERD_1_7: Mapping[str, Table] = {
    "dra-plugin": {_OLD_RUNTIME: tuple(f"write what is mounted below {place}" for place in _WITH_SUBMOUNTS)}
}


@pytest.fixture(scope="module", params=["1.7", "2", "newest"])
def release(request: pytest.FixtureRequest) -> str:
    line: str = request.param
    if line not in find_containerds():
        pytest.fail(f"containerd {line} is not installed: run make containerd containerd-newest")
    return line


@pytest.fixture(scope="module")
def reached(release: str, native: Path) -> dict[str, list[str]]:
    """What the probe reached, by container."""
    root = Path(tempfile.mkdtemp(prefix="vgpu-reach-"))  # not pytest's own folder: a socket's path has room for 107 bytes
    command = [*_NODE, sys.executable, "-m", "vgpu_testkit.reach.node", release, root, native]
    seen = subprocess.run(command, env={**os.environ, "PYTHONPATH": str(_SUPPORT)}, capture_output=True, text=True, check=False)
    shutil.rmtree(root)
    assert seen.returncode == 0, seen.stderr
    lines: dict[str, list[str]] = json.loads(seen.stdout)
    return lines


@pytest.mark.parametrize("container", TABLES)
def test_container_reaches_what_its_task_needs_and_nothing_else(
    reached: dict[str, list[str]], release: str, container: str
) -> None:
    tables = [TABLES[container], ON_CONTAINERD_1_7.get(container, {}) if release == "1.7" else {}]
    expected = {line for table in tables for lines in table.values() for line in lines}
    if container == "dra-plugin" and _has_writable_mount_below_usr():
        # This volume follows the host's mounts, so Kubernetes does not allow recursiveReadOnly for it.
        expected.add("write what is mounted below /driver-root/usr")
    found = set(reached[container])

    differences = [f"more: {line}" for line in sorted(found - expected)] + [f"less: {line}" for line in sorted(expected - found)]
    assert not differences, "\n".join(differences)


def _has_writable_mount_below_usr() -> bool:
    points = (line.split()[4] for line in Path("/proc/self/mountinfo").read_text().splitlines())
    return any(point.startswith("/usr/") and os.access(point, os.W_OK) for point in points)
