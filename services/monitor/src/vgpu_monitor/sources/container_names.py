"""Finds the names of containers by their runtime ids. kubelet has a link to the log of each container, with all its names."""

import os
import re
from collections.abc import Mapping
from pathlib import Path, PurePosixPath

from vgpu_monitor.policy.facts import NamedContainer
from vgpu_state.ids import RuntimeId
from vgpu_state.reader import DirectoryCache

# Source: kubelet pkg/kubelet/kuberuntime/legacy.go and helpers.go. A very long name is cut, and the id with it.
_LINK = re.compile(r".*-([0-9a-f]{64})\.log\Z")
_LOG = re.compile(r"(?:.*/)?([^/_]+)_([^/_]+)_([^/_]+)/([^/]+)/(\d+)\.log\Z")


class ContainerNames:
    """The links in one directory, which kubelet keeps in /var/log/containers."""

    def __init__(self, links: Path) -> None:
        self._path = links
        self._links = DirectoryCache(PurePosixPath(links), read=self._read)

    def read(self) -> Mapping[RuntimeId, NamedContainer]:
        """The containers that kubelet has started and not removed yet.

        Raises:
            OSError: the directory cannot be read.
            StorageFailed: it cannot be inspected.
        """
        self._links.refresh()
        return self._links.content or {}

    def _read(self) -> Mapping[RuntimeId, NamedContainer]:
        containers: dict[RuntimeId, NamedContainer] = {}
        for name in os.listdir(self._path):
            link = _LINK.match(name)
            log = None if link is None else _LOG.match(_target(self._path / name))
            if link is not None and log is not None:
                namespace, pod, pod_uid, container, attempt = log.groups()
                containers[RuntimeId(link[1])] = NamedContainer(
                    namespace=namespace, pod=pod, pod_uid=pod_uid, container=container, attempt=int(attempt)
                )
        return containers


def _target(link: Path) -> str:
    try:
        return os.readlink(link)
    except OSError:  # it is not a link, or kubelet has just removed it
        return ""
