"""The Unix sockets that nri-plugin and registry connect to. Each is in a directory that no workload mounts."""

from pathlib import Path

from vgpu_daemon.grpc.connection import PeerLimits
from vgpu_daemon.grpc.server import GrpcServer
from vgpu_daemon.run import StartFailed
from vgpu_daemon.sockets import OUR_GROUP
from vgpu_dra.open_sockets import InheritableSockets

DRAIN_S = 2.0  # for calls that still run; the client repeats a longer one with the next dra-plugin

# nri-plugin splits its list of containers after 8 MiB, and one container has at most 4 MiB.
_NRI_MESSAGE_BYTES = 16 << 20
_REGISTRY_MESSAGE_BYTES = 256 << 10  # the PIDs of a container


def serve_nri_plugin(path: Path, service: object, inheritable: InheritableSockets) -> GrpcServer:
    """Serves `service` on the socket at `path`. A socket from the previous dra-plugin is reused, with its queued clients.

    Raises:
        StartFailed: the socket or its directory cannot be made.
    """
    return _serve(path, service, inheritable, mode=0o600, message_bytes=_NRI_MESSAGE_BYTES)


def serve_registry(path: Path, service: object, inheritable: InheritableSockets) -> GrpcServer:
    """As `serve_nri_plugin`, for registry, which is another user in our group."""
    return _serve(path, service, inheritable, mode=OUR_GROUP, message_bytes=_REGISTRY_MESSAGE_BYTES)


def _serve(path: Path, service: object, inheritable: InheritableSockets, *, mode: int, message_bytes: int) -> GrpcServer:
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.parent.chmod(0o755)  # an earlier version made it for root alone
    except OSError as exc:
        raise StartFailed(f"cannot create {path.parent}: {exc.strerror} (--run-dir)") from exc
    server = GrpcServer([service], name=path.parent.name, limits=PeerLimits(allowed_uids=None, max_message_bytes=message_bytes))
    server.listen(inheritable.publish(path, mode=mode), name=path.parent.name)
    return server
