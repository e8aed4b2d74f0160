"""Registers a resource and the socket that serves it with kubelet."""

from pathlib import Path

from grpclib.client import Channel, UnaryUnaryMethod
from grpclib.exceptions import GRPCError, StreamTerminatedError

from vgpu_daemon.grpc.isolated import run_isolated
from vgpu_proto import deviceplugin as api
from vgpu_state.errors import NotReady

API_VERSION = "v1beta1"
OPTIONS = api.DevicePluginOptions(get_preferred_allocation_available=True)
_ROUTE = "/v1beta1.Registration/Register"
_DEADLINE_S = 10.0  # before it answers, kubelet connects to the plugin, for which it takes up to 10 s


async def register(resource: str, *, socket: Path, kubelet: Path) -> None:
    """Registers the resource, and returns when kubelet has connected to `socket`, which must be beside kubelet's own.

    Raises:
        NotReady: kubelet is unavailable or rejects the resource. The message says why.
    """
    request = api.RegisterRequest(version=API_VERSION, endpoint=socket.name, resource_name=resource, options=OPTIONS)
    channel = Channel(path=str(kubelet))
    call: UnaryUnaryMethod[api.RegisterRequest, api.Empty] = UnaryUnaryMethod(channel, _ROUTE, api.RegisterRequest, api.Empty)
    try:
        await run_isolated(call(request, timeout=_DEADLINE_S), timeout_s=_DEADLINE_S)
    except GRPCError as exc:
        raise NotReady(f"kubelet rejected {resource}: {exc.message or exc.status.name}") from exc
    except TimeoutError as exc:
        raise NotReady(f"kubelet has not registered {resource} within {_DEADLINE_S:g} s") from exc
    except (OSError, StreamTerminatedError) as exc:
        reason = exc.strerror if isinstance(exc, OSError) and exc.strerror else str(exc)
        raise NotReady(f"kubelet is unavailable: {reason} ({kubelet})") from exc
    finally:
        channel.close()
