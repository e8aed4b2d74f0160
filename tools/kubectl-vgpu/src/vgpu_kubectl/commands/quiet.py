"""`kubectl vgpu quiet`: waits until the stack can be installed on a node without delaying its pods.

When nri-plugin connects for the first time, containerd 2 starts no container on the node until all terminating containers have
exited (containerd#14083).
"""

import argparse
import time
from datetime import datetime, timedelta

from vgpu_kube.documents import Document
from vgpu_kubectl.output.lists import listed
from vgpu_kubectl.output.terminal.answer import CommandResult
from vgpu_kubectl.output.terminal.printing import print_stderr
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import ApiFailed

_POLL_S = 1.0
_PATIENCE = timedelta(minutes=10)


def quiet(options: argparse.Namespace, api: Api) -> CommandResult:
    """Returns when none of the node's pods is terminating. Until then, it prints the pods that it waits for.

    Raises:
        ApiFailed: pods still terminate ten minutes after the grace periods of the first ones have expired.
    """
    api.get(f"/api/v1/nodes/{options.node}")  # a node that does not exist has no pods either
    reported: dict[str, str] = {}
    terminating = _terminating_pods(api, options.node)
    deadline = max([api.now(), *map(datetime.fromisoformat, terminating.values())]) + _PATIENCE
    while terminating:
        if terminating != reported:
            for pod, latest in terminating.items():
                print_stderr(f"waiting for {pod}, which terminates by {latest} at the latest")
            reported = terminating
        if api.now() >= deadline:
            raise ApiFailed(
                f"pods on {options.node} are still terminating: {listed(sorted(terminating))}; check the node's kubelet, or "
                f"cordon the node if new pods keep terminating"
            )
        time.sleep(_POLL_S)
        terminating = _terminating_pods(api, options.node)
    return CommandResult(document={"node": options.node}, shown=[f"No pod on {options.node} is terminating."])


def _terminating_pods(api: Api, node: str) -> dict[str, str]:
    """Returns the pods whose containers are being stopped, and when they are killed."""
    pods = api.list_all("pods", fieldSelector=f"spec.nodeName={node}")
    return {
        f"{pod['metadata']['namespace']}/{pod['metadata']['name']}": pod["metadata"]["deletionTimestamp"]
        for pod in pods
        if "deletionTimestamp" in pod["metadata"] and _has_running_container(pod)
    }


def _has_running_container(pod: Document) -> bool:
    return any("running" in (status.get("state") or {}) for status in pod["status"].get("containerStatuses") or ())
