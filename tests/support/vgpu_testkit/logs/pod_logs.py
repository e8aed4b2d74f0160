"""Opens each container log of a node as soon as it exists, because kubelet removes it with its container.

Every pod is followed, so no list of our pods, namespaces or release names can become outdated.
"""

import ctypes
import os
import selectors
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from vgpu_testkit.logs import watched

_IN_CREATE = 0x100
_LIBC = ctypes.CDLL(None, use_errno=True)


@contextmanager
def watch_pods(node_root: Path) -> Iterator[None]:
    """Follows the container logs of the node in this directory during the block, also those that exist already."""
    pod_logs = node_root / "pod-logs"
    pod_logs.mkdir(parents=True, exist_ok=True)
    with ExitStack() as stack:
        stack.callback(watched.release_below, node_root)
        inotify = _checked(_LIBC.inotify_init1(os.O_CLOEXEC))
        stack.callback(os.close, inotify)
        stop = os.eventfd(0)
        stack.callback(os.close, stop)
        _scan(pod_logs, inotify)
        thread = threading.Thread(target=_follow, args=(pod_logs, inotify, stop), name="pod logs", daemon=True)
        thread.start()
        stack.callback(thread.join)
        stack.callback(os.eventfd_write, stop, 1)
        yield


def _follow(pod_logs: Path, inotify: int, stop: int) -> None:
    with selectors.DefaultSelector() as selector:
        selector.register(inotify, selectors.EVENT_READ)
        selector.register(stop, selectors.EVENT_READ)
        while any(key.fd == inotify for key, _ in selector.select()):
            os.read(inotify, 1 << 16)
            _scan(pod_logs, inotify)


def _scan(pod_logs: Path, inotify: int) -> None:
    """A log is NAMESPACE_POD_UID/CONTAINER/RESTARTS.log. A rotated log has a longer name, and is open already."""
    for pod in _watch_and_list(pod_logs, inotify):
        for container in _watch_and_list(pod, inotify):
            service = "/".join((*pod.name.split("_")[:2], container.name))
            for log in _watch_and_list(container, inotify):
                if log.suffix == ".log":
                    with suppress(FileNotFoundError):
                        watched.watch_container(service, log)


def _watch_and_list(directory: Path, inotify: int) -> list[Path]:
    """In this order, so that every entry is either listed or reported."""
    try:
        _checked(_LIBC.inotify_add_watch(inotify, bytes(directory), _IN_CREATE))
        return list(directory.iterdir())
    except FileNotFoundError:
        return []


def _checked(result: int) -> int:
    if result < 0:
        raise OSError(ctypes.get_errno(), f"inotify: {os.strerror(ctypes.get_errno())}")
    return result
