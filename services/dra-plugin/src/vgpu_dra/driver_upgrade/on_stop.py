"""What dra-plugin does between SIGTERM and its shutdown, with --evict-for-driver-upgrade.

A preStop hook cannot do this. The GPU Operator stops the container toolkit together with our pods, and the toolkit then removes
the runtime handler `nvidia` and restarts containerd. That breaks a running exec, and a new one needs the handler.
"""

from functools import partial

import structlog

from vgpu_dra.driver_upgrade import hook
from vgpu_dra.events import documents
from vgpu_dra.tree.ledger import Ledger
from vgpu_kube.connection import KubeApi, connect
from vgpu_state.errors import VgpuError
from vgpu_state.ids import NodeName

_log = structlog.get_logger()


async def await_tenants(node: NodeName, ledger: Ledger) -> None:
    """Waits until dra-plugin may exit. Outside a driver upgrade, that takes one read of the Node."""

    def prepared() -> list[str]:
        return [f"{record.claim.namespace}/{record.claim.name}" for record in list(ledger.records.values())]

    api = KubeApi(partial(connect, user_agent=documents.COMPONENT))
    try:
        await hook.TenantEvictor(api, node, state_file=hook.STATE_FILE, prepared=prepared).wait()
    except VgpuError as exc:
        _log.warning("not waiting for pods to leave for a driver upgrade", reason=str(exc))
    finally:
        await api.close()
