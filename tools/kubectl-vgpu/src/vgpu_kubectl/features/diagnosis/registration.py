"""Explains a process that the enforcement library terminated because a signal disturbed its registration."""

from __future__ import annotations

import re
from collections.abc import Iterator

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kubectl.features.diagnosis.old_driver import read_failed_log
from vgpu_kubectl.transport.api import Api

# Source: vgpu-manager library/src/register.c, which treats any error of waitpid as fatal.
_WAIT_FAILED = re.compile(r"waitpid failed, error (No child process|Interrupted system call)")
_PAGE = "docs/operate/enforcement-library.md#signals-at-the-first-cuda-call"


def explain_signals(api: Api, pod: Document) -> Iterator[str]:
    """Yields a message for each failed container with a claim whose log has that error."""
    for container in fields.containers(pod):
        if fields.claim_references(pod, container) and _WAIT_FAILED.search(read_failed_log(api, pod, container["name"])):
            yield (
                f"container {container['name']} exited at its first CUDA call, because the enforcement library does not survive "
                "an ignored SIGCHLD or a signal handler there; restore the default for SIGCHLD, and make that call before you "
                f"install handlers and timers: {_PAGE}"
            )
