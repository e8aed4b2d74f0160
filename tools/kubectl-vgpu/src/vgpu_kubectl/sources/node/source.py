"""Reads the GPUs for `vgpuctl`: from the debug sockets of the monitor and dra-plugin, and from this node's claims/ tree."""

import json
from collections.abc import Iterable
from contextlib import closing
from http.client import HTTPException
from pathlib import Path, PurePosixPath

from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.cluster import Cluster
from vgpu_kubectl.model.pod_parts import with_use
from vgpu_kubectl.model.source import Budgets, HolderUsage, PodDescription
from vgpu_kubectl.model.use import gpus_of
from vgpu_kubectl.output.arguments.references import POD, without_kind
from vgpu_kubectl.sources.node.availability import DraState, read_dra_state, with_unavailable
from vgpu_kubectl.sources.node.claims_tree import cluster_of, parts_in, read_claims, with_holders
from vgpu_kubectl.transport.errors import NotFound
from vgpu_kubectl.transport.http import UnixConnection
from vgpu_state import usage
from vgpu_state.jsonshape import ShapeError
from vgpu_state.usage import NodeUsage

MONITOR_SOCKET = "monitor/monitor.sock"
_DRA_SOCKET = "debug/dra.sock"
_REQUEST_TIMEOUT_S = 2.0


class NodeSource:
    """A `GpuSource` for this node. While the monitor is unavailable, sizes, usage and GPUs without claims are unknown."""

    def __init__(self, *, manager_dir: str, run_dir: str, namespace: str) -> None:
        self._namespace = namespace
        self._manager_dir = PurePosixPath(manager_dir)
        self._socket = Path(run_dir, MONITOR_SOCKET)
        self._dra_socket = Path(run_dir, _DRA_SOCKET)
        self._notes: list[str] = []

    def read(self, *, with_published_use: bool = False) -> Cluster:
        claims, faults = read_claims(self._manager_dir)
        use, dra = self._query_monitor(), self._query_dra_plugin()
        if isinstance(use, NodeUsage):
            self._notes = [*(markup(t"{sentence}.") for sentence in use.unknown), *faults]
            advertised = {gpu.uuid: gpu.advertised_devices for gpu in use.gpus}
            gpus = gpus_of(use)
            return with_unavailable(with_holders(gpus, cluster_of(claims, gpus)), dra, advertised)
        self._notes = [f"Based on the claim records, so GPUs without claims are not shown: {use}.", *faults]
        return with_unavailable(cluster_of(claims), dra, {})

    def add_use(self, cluster: Cluster, nodes: Iterable[str]) -> tuple[Cluster, list[str]]:
        """Returns the cluster unchanged, with the notes of `read`, which has already added the usage."""
        return cluster, self._notes

    def published_use(self) -> HolderUsage:
        """Finds nothing, because a node does not read the claims' status."""
        return lambda _: (None, None)

    def count_waiting(self) -> None:
        """Returns None, because a node does not know the pods that wait."""

    def budgets_of(self, cluster: Cluster) -> Budgets:
        """Returns no budgets, because a node does not know a namespace's allocations on other nodes."""
        return Budgets()

    def describe(self, pod: str) -> PodDescription:
        claims, faults = read_claims(self._manager_dir)
        use = self._query_monitor()
        names = {str(binding.pod) for claim in claims for binding in claim.holders}
        if isinstance(use, NodeUsage):
            names |= {f"{container.namespace}/{container.pod}" for container in use.containers}
        names = {name for name in names if self._namespace in ("", name.partition("/")[0])}
        matches = _matching(names, pod) or _matching(names, without_kind(pod, POD))
        if len(matches) > 1:
            raise NotFound(f"{pod} is ambiguous; specify {' or '.join(matches)}")
        if not matches:
            raise NotFound(f"no pod {pod} has a share of a GPU here")
        parts = tuple(parts_in(claims, pod=matches[0]))
        if isinstance(use, NodeUsage):
            return PodDescription(
                pod=matches[0], node=use.node, parts=tuple(with_use(parts, use, pod=matches[0])), notes=tuple(faults)
            )
        node = next(result.pool for claim in claims for result in claim.record.results)
        return PodDescription(pod=matches[0], node=node, parts=parts, notes=(f"GPU usage is unknown: {use}.", *faults))

    def _query_monitor(self) -> NodeUsage | str:
        """Returns the monitor's usage data, or the reason why it is unavailable."""
        try:
            return usage.decode_usage(_get(self._socket, usage.PATH))
        except OSError as exc:
            return f"the monitor is not responding at {self._socket} ({exc.strerror or 'timed out'})"
        except (HTTPException, ShapeError) as exc:
            return f"the monitor at {self._socket} returned an invalid response ({exc})"

    def _query_dra_plugin(self) -> DraState | None:
        try:
            return read_dra_state(json.loads(_get(self._dra_socket, "/debug/state")))
        except OSError, HTTPException, ValueError:
            return None


def _get(socket: Path, path: str) -> bytes:
    with closing(UnixConnection(str(socket), _REQUEST_TIMEOUT_S)) as connection:
        connection.request("GET", path)
        return connection.getresponse().read()


def _matching(names: Iterable[str], pod: str) -> list[str]:
    return sorted(name for name in names if pod in (name, name.partition("/")[2]))
