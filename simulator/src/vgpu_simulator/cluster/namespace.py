"""A network and a mount namespace for one cluster. Processes and files stay those of the host.

What a node writes into well-known places (/etc, /var/lib, /var/log) lands in the cluster's folder. It has a /run, network
interfaces and ports of its own, which are gone when the last process in the namespaces has ended. The host reaches a port inside
through a listening socket that the holder process relays.
"""

import contextlib
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

BRIDGE = "cni0"
# Without it, the bridge has the lowest address of its pods. That changes when pods come and go, and then those that stay do not
# reach the node for seconds. CNI's plugin sees to it only if it gives the bridge its IP address.
_BRIDGE_MAC = "0a:58:0a:58:00:01"
SERVICE_NETWORK = "10.96.0.0/16"
# The first of the services' addresses is the API server's own; on the loopback interface no proxy is needed to reach it.
API_ADDRESS = "10.96.0.1"

# What kubelet sets on its host, given the values that it wants, so that it does not.
_KERNEL_SETTINGS = {
    "vm/overcommit_memory": "1",
    "vm/panic_on_oom": "0",
    "kernel/panic": "10",
    "kernel/panic_on_oops": "1",
    "kernel/keys/root_maxkeys": "1000000",
    "kernel/keys/root_maxbytes": "25000000",
}
_NEW_NAMESPACES = ("unshare", "--net", "--mount", "--propagation", "slave")
_RUNTIME = "run-containerd"
_COVERED = ("/etc", "/var/lib", "/var/log")
_END_S = 10.0


@dataclass(frozen=True, slots=True)
class Network:
    """The addresses of one node; `number` is 0 for the node on which the API server runs."""

    number: int = 0

    @property
    def address(self) -> str:
        """The node's own address, on the bridge of its pods."""
        return f"10.{88 + self.number}.0.1"

    @property
    def pods(self) -> str:
        """The network of the node's pods."""
        return f"10.{88 + self.number}.0.0/16"

    @property
    def ends(self) -> tuple[str, str]:
        """The addresses of the link between node 0 and this one: the end there, and the end here."""
        return f"10.87.{self.number}.1", f"10.87.{self.number}.2"


FIRST_NODE = Network()


class NamespaceFailed(Exception):
    """Raised when the namespaces cannot be made or furnished; says what the holder wrote."""


class Namespace:
    """Network and mount namespaces, from `start` to `stop`."""

    def __init__(
        self, root: Path, *, kubelet_root: Path, cgroup: str, ports: Iterable[int], network: Network = FIRST_NODE
    ) -> None:
        """`root` gets what is written under /etc, /var/lib and /var/log inside; `ports` are those that the host can reach.

        What is in `cgroup` ends with the namespaces where this process cannot see to it itself.
        """
        self._root = root
        self._cgroup = cgroup
        self._kubelet_root = kubelet_root
        self.network = network
        self._host_ports = dict.fromkeys(ports, 0)
        self._holder: subprocess.Popen[bytes] | None = None

    def host_port(self, port: int) -> int:
        """Where on 127.0.0.1 of the host a port of the inner 127.0.0.1 is reached; the same in every later life."""
        if not self._host_ports[port]:
            raise NamespaceFailed("the namespaces were not there yet")
        return self._host_ports[port]

    @property
    def first_process(self) -> str:
        """The PID of the process that keeps the namespaces."""
        if self._holder is None:
            raise NamespaceFailed("the namespaces are not there")
        return str(self._holder.pid)

    @property
    def prefix(self) -> tuple[str, ...]:
        """What makes a command line run inside; the process keeps its pid."""
        return ("nsenter", "--net", "--mount", "--target", self.first_process, "--")

    @property
    def is_up(self) -> bool:
        return self._holder is not None and self._holder.poll() is None

    def start(self) -> None:
        """Makes the namespaces."""
        self._root.mkdir(parents=True, exist_ok=True)
        self._kubelet_root.mkdir(parents=True, exist_ok=True)
        log = self._root / "holder.log"
        with contextlib.ExitStack() as stack:
            listeners = {inner: stack.enter_context(_listener(outer)) for inner, outer in self._host_ports.items()}
            self._host_ports = {inner: listener.getsockname()[1] for inner, listener in listeners.items()}
            order = {
                "commands": [*_network(self.network), *_mounts(self._root, self._kubelet_root)],
                "relays": [[listener.fileno(), inner] for inner, listener in listeners.items()],
                "cgroup": self._cgroup,
            }
            self._holder = subprocess.Popen(
                [*_NEW_NAMESPACES, sys.executable, "-m", f"{__package__}.holder", json.dumps(order)],
                pass_fds=[listener.fileno() for listener in listeners.values()],
                # pytest finds our package by its own setting, which a process does not inherit.
                env={**os.environ, "PYTHONPATH": str(Path(__file__).parents[2])},
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=stack.enter_context(log.open("ab")),
                start_new_session=True,
            )
        assert self._holder.stdout is not None
        if self._holder.stdout.readline() != b"ready\n":
            self.stop()
            raise NamespaceFailed(log.read_text(errors="replace").strip())

    def stop(self) -> None:
        """Ends the holder; what else runs inside keeps the namespaces. Bears repetition."""
        if self._holder is not None:
            self._holder.send_signal(signal.SIGKILL)
            self._holder.communicate(timeout=_END_S)
            self._holder = None
            shutil.rmtree(self._root / _RUNTIME, ignore_errors=True)


def connect(first: Namespace, other: Namespace) -> None:
    """Lays a cable between two nodes, so that the pods and the processes of both reach each other."""
    there, here = other.network.ends
    cable = f"node{other.network.number}"
    _ip(other, f"link add up0 type veth peer name {cable} netns {first.first_process}")
    _ip(other, f"address add {here}/30 dev up0")
    _ip(other, "link set up0 up")
    _ip(first, f"address add {there}/30 dev {cable}")
    _ip(first, f"link set {cable} up")
    _ip(first, f"route add {other.network.pods} via {here}")
    _ip(other, f"route add default via {there}")
    for one in (first, other):
        subprocess.run([*one.prefix, "sh", "-c", "echo 1 >/proc/sys/net/ipv4/ip_forward"], check=True)


def _ip(namespace: Namespace, line: str) -> None:
    subprocess.run([*namespace.prefix, "ip", *line.split()], check=True)


def _listener(port: int) -> socket.socket:
    """Listens on that port, or on any where it is 0."""
    listener = socket.socket()
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    listener.bind(("127.0.0.1", port))
    listener.listen(128)
    listener.setblocking(False)
    return listener


def _network(network: Network) -> list[list[str]]:
    width = network.pods.partition("/")[2]
    lines = [
        "link set lo up",
        f"link add {BRIDGE} address {_BRIDGE_MAC} type bridge",
        f"address add {network.address}/{width} dev {BRIDGE}",
        f"link set {BRIDGE} up",
    ]
    if network.number == 0:
        lines.append(f"address add {API_ADDRESS}/32 dev lo")
    return [["ip", *line.split()] for line in lines]


def _mounts(root: Path, kubelet_root: Path) -> list[list[str]]:
    commands = [["mount", "--make-rshared", "/"]]
    for place in _COVERED:
        upper, work = root / f"over{place}", root / f"work{place}"
        for folder in (upper, work):
            folder.mkdir(parents=True, exist_ok=True)
        options = f"lowerdir={place},upperdir={upper},workdir={work}"
        commands.append(["mount", "-t", "overlay", "vgpu-cluster", "-o", options, place])
    commands.append(["mount", "-t", "tmpfs", "vgpu-cluster", "/run"])
    # Kubelet has its own folder where everyone looks for it, whatever it calls it; containerd's shims and runc keep
    # theirs in /run/containerd, wherever containerd itself is told to.
    runtime = root / _RUNTIME
    runtime.mkdir(exist_ok=True)
    for folder, place in ((kubelet_root, "/var/lib/kubelet"), (runtime, "/run/containerd")):
        commands += [["mkdir", "-p", place], ["mount", "--bind", str(folder), place]]
    settings = root / "kernel-settings"
    settings.mkdir(exist_ok=True)
    for name, value in _KERNEL_SETTINGS.items():
        if Path("/proc/sys", name).exists():
            instead = settings / name.replace("/", ".")
            instead.write_text(f"{value}\n")
            commands.append(["mount", "--bind", str(instead), f"/proc/sys/{name}"])
    return commands
