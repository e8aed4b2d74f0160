"""Restores the SELinux labels when the host is relabeled. Until then, a tenant's new processes do not load the library."""

import asyncio
from contextlib import suppress

import structlog

from vgpu_daemon.faults import Fault
from vgpu_daemon.kernel import inotify
from vgpu_daemon.waiting import is_set_within
from vgpu_daemon.workers import Workers
from vgpu_dra.preconditions.labels import TenantLabels
from vgpu_state.errors import NotReady

_log = structlog.get_logger()

_POLL_S = 60.0
_REPEAT_S = 1.0  # restorecon may still be working in directories that are not watched


async def serve(labels: TenantLabels, workers: Workers) -> None:
    """Labels the tree at once, after each change, and every minute, until cancelled. Returns on a node without SELinux."""
    while True:
        with suppress(NotReady):  # /proc is unreadable, which the check of the library reports
            if await workers.run(lambda: labels.own_context) is None:
                return
            await _keep(labels, workers)
        await asyncio.sleep(_REPEAT_S)


async def _keep(labels: TenantLabels, workers: Workers) -> None:
    fault, changed = Fault(), asyncio.Event()
    with inotify.watching(inotify.IN_ATTRIB, on_event=changed.set) as watch:
        while True:
            changed.clear()
            is_watching = min(map(watch, labels.directories))  # each time, because a directory may have been recreated
            count = await workers.run(lambda: _restore(labels, fault))
            await is_set_within(changed, _POLL_S if is_watching and not count else _REPEAT_S)


def _restore(labels: TenantLabels, fault: Fault) -> int:
    relabeling = labels.restore()
    if relabeling.changed:
        _log.info("SELinux labels set", path=str(relabeling.root), files=relabeling.changed)
    if not relabeling.errors:
        fault.end()
    elif fault.begins(str(first := next(iter(relabeling.errors)))):
        _log.warning("SELinux label not set", path=str(first), reason=relabeling.errors[first].strerror)
    return relabeling.changed
