"""Our three services on the node of a real cluster, run as its DaemonSet would run them: with their own account and RBAC.

Starts and ends them, and removes what they leave on the node and in the API server. `pods` makes pods and claims.
"""

import asyncio
import json
import os
import re
import signal
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from difflib import unified_diff
from pathlib import Path

import yaml

from vgpu_dra.events.documents import COMPONENT
from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu.gpu_host import simulated_node
from vgpu_simulator.node.daemons import Daemon, Stack, StackPaths, make_stack
from vgpu_simulator.polling import NotSettled, wait_until
from vgpu_testkit.cluster.vgpu import account
from vgpu_testkit.containerd import vgpu_node
from vgpu_testkit.zygote.interpreter import SERVICE_OPTIONS

SLICES = f"{account.RESOURCES}/resourceslices"

_NO_LIBRARY = f"{vgpu_node.DRIVER}/limits-not-kept"
_READY_S = 60.0
_POLL_S = 0.1


@dataclass(frozen=True, kw_only=True)
class VgpuCluster:
    """A cluster whose node has vGPUs."""

    cluster: Cluster
    stack: Stack
    shares: int = 8
    """How many GPUs are published for shares."""

    def settle(self) -> None:
        """Returns when every service is ready, nri-plugin is synchronized and the node's devices are published.

        Raises:
            NotSettled: they are not within a minute.
        """
        for daemon in self.stack.daemons:
            asyncio.run(daemon.ready(timeout_s=_READY_S))
        wait_until(self._is_synchronized, "nri-plugin's session is known to dra-plugin")
        self.wait_published()
        wait_until(lambda: self._vgpus() == self.shares, "the node's vGPUs are published, and can enforce limits")

    def wait_published(self) -> None:
        """Returns when the ResourceSlices are those of the running dra-plugin.

        Raises:
            NotSettled: they are not within a minute.
        """
        wait_until(self._has_published, "dra-plugin has published its devices")

    def wait_devices(self, expected: list[Object]) -> None:
        """Returns when exactly these devices are published.

        Raises:
            NotSettled: they are not within a minute; with the difference.
        """
        try:
            wait_until(lambda: self.devices() == expected, "the node's devices are published as they were")
        except NotSettled as failure:
            before, now = (yaml.safe_dump(devices).splitlines() for devices in (expected, self.devices()))
            failure.add_note("\n".join(unified_diff(before, now, "expected", "published", lineterm="")))
            raise

    def wait_nri_away(self) -> None:
        """Returns when dra-plugin has not heard of nri-plugin for so long that new claims may be prepared without it.

        Raises:
            NotSettled: it has, all the time.
        """
        dra = self.stack.dra
        wait_until(lambda: not asyncio.run(dra.debug("state"))["is_nri_alive"], "nri-plugin has not been heard of for a while")

    def devices(self) -> list[Object]:
        """The devices of all slices of ours."""
        slices = self.cluster.api.get(SLICES)["items"]
        return [d for s in slices if s["spec"]["driver"] == vgpu_node.DRIVER for d in s["spec"].get("devices") or ()]

    def leftovers(self) -> list[str]:
        """What of claims is on the node: directories, CDI files, bindings, claims that dra-plugin knows."""
        held = asyncio.run(self.stack.dra.debug("partitions"))
        return [*vgpu_node.leftovers(self.stack), *self.claims(), *(entry["partition"] for entry in held)]

    def claims(self) -> list[str]:
        """The uids of the claims that dra-plugin has prepared."""
        return list(asyncio.run(self.stack.dra.debug("claims")))

    def modes(self) -> dict[str, str]:
        """By claim uid: "lazy", or why its partitions were made at Prepare, as dra-plugin has it."""
        prepared = asyncio.run(self.stack.dra.debug("claims"))
        return {uid: claim.get("eager_reason", claim["mode"]) for uid, claim in prepared.items()}

    def eager_claims(self) -> dict[str, int]:
        """How many claims dra-plugin counts whose partitions were made at Prepare, by the reasons that there are."""
        name = re.compile(r'vgpu_dra_eager_claims\{reason="(\w+)"\}')
        counts = {name.fullmatch(key): value for key, value in asyncio.run(self.stack.dra.metrics()).items()}
        return {found[1]: int(value) for found, value in counts.items() if found is not None and value}

    @contextmanager
    def gated(self, **gates: bool) -> Iterator[None]:
        """In the block dra-plugin has these feature gates: it is ended and started again at both ends. Claims live on."""
        self._restart_dra(",".join(f"{name}={str(is_on).lower()}" for name, is_on in gates.items()))
        try:
            yield
        finally:
            self._restart_dra("")

    def kill(self, name: str) -> None:
        """SIGKILL to a service of ours or a component of the cluster; nothing starts it again by this."""
        daemon = next((daemon for daemon in self.stack.daemons if daemon.name == name), None)
        if daemon is None:
            self.cluster.kill(name)
        else:
            os.kill(daemon.pid, signal.SIGKILL)

    @contextmanager
    def supervised(self) -> Iterator[None]:
        """Starts again whatever of the services has ended, as kubelet does for a DaemonSet's pod."""
        done = threading.Event()
        supervisor = threading.Thread(target=_supervise, args=(self.stack.daemons, done))
        supervisor.start()
        try:
            yield
        finally:
            done.set()
            supervisor.join()

    def writes(self) -> list[Object]:
        """What the services have written to the API server so far, as its audit log has it, the oldest first."""
        return [event for event in self.cluster.audit_events() if event["user"]["username"] == account.USER]

    def denied_writes(self) -> list[str]:
        """Returns dra-plugin's writes that the policies of base/admission.yaml have denied so far. There must be none."""
        ours = (event for event in self.writes() if event.get("userAgent") == COMPONENT)
        answers = [event.get("responseStatus", {}).get("message", "") for event in ours]
        return [answer for answer in answers if "ValidatingAdmissionPolicy" in answer]

    def _restart_dra(self, gates: str) -> None:
        dra = self.stack.dra
        dra.environment["VGPU_FEATURE_GATES"] = gates
        dra.kill()
        dra.start()
        asyncio.run(dra.ready(timeout_s=_READY_S))
        self.wait_published()

    def _has_published(self) -> bool:
        with suppress(OSError):
            return bool(asyncio.run(self.stack.dra.metrics()).get("vgpu_dra_published_devices"))
        return False

    def _vgpus(self) -> int:
        """Shares are tainted until dra-plugin has validated the enforcement library."""
        shares = [device for device in self.devices() if device["name"].startswith("vgpu-")]
        return sum(all(taint["key"] != _NO_LIBRARY for taint in share.get("taints", [])) for share in shares)

    def _is_synchronized(self) -> bool:
        with suppress(OSError):
            session = asyncio.run(self.stack.nri.debug("session"))
            known = asyncio.run(self.stack.dra.debug("state"))["nri_session"]
            return bool(session["phase"] == "synchronized" and session["session"] == known)
        return False


@contextmanager
def installed(cluster: Cluster, native: Path, *, fixture: str = "h100x8") -> Iterator[VgpuCluster]:
    """The services run on the cluster's node, and are gone at the end; the cluster keeps their account and device class."""
    for folder in ("plugins", "plugins_registry"):
        (cluster.kubelet_root / folder).mkdir(exist_ok=True)
    with simulated_node(cluster, native, fixture=fixture) as node:
        vgpu_node.import_demo_image(cluster.containerd, native, node.root / "image.tar")
        account.install(cluster)
        kubeconfig = account.kubeconfig(cluster, node.root, account.token_of_pod(cluster))
        options = {"VGPU_CLAIMS_FROM": "api", "VGPU_NODE_NAME": cluster.node_name, "KUBECONFIG": str(kubeconfig)}
        paths = StackPaths(claims=node.root, nri_socket=cluster.containerd.nri_socket)
        stack = make_stack(node, paths, options=options)
        try:
            for daemon in stack.daemons:
                daemon.environment |= SERVICE_OPTIONS
                daemon.start()
            running = VgpuCluster(cluster=cluster, stack=stack, shares=len(json.loads(node.nvml_state.read_text())["gpus"]))
            running.settle()
            yield running
            assert running.denied_writes() == []
        finally:
            stack.stop()


def _supervise(daemons: tuple[Daemon, ...], done: threading.Event) -> None:
    while not done.wait(_POLL_S):
        for daemon in daemons:
            if daemon.has_ended:
                daemon.start()
