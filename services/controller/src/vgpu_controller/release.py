"""Removes all holds of preemption before the controller loses its permissions: `python -m vgpu_controller.release`.

The chart runs it before an uninstall, and before an upgrade that disables preemption.
"""

import asyncio
import os
import sys
from functools import partial

from vgpu_controller import config
from vgpu_controller.preemption.cleanup import release_all
from vgpu_daemon import logs, run
from vgpu_kube.cluster.leader import Election
from vgpu_kube.connection import KubeApi, connect


async def release(_stop: asyncio.Event) -> None:
    """Stops the active replica, which could otherwise take a new hold, and then removes the holds."""
    settings = config.parse_config(sys.argv[1:], os.environ)
    api = KubeApi(partial(connect, user_agent=config.PROG))
    try:
        await Election(api, namespace=settings.namespace, name=config.PROG, identity="release").depose()
        await release_all(api)
    finally:
        await api.close()


if __name__ == "__main__":
    logs.configure(service="controller")
    run.run(release, prog=config.PROG)
