"""`kubectl vgpu quiet`: waits for the moment at which the stack can be installed on a node without delaying its pods.

When nri-plugin connects for the first time, containerd 2 starts no container on the node until all containers have ended that are
being stopped (containerd#14083).
"""

from __future__ import annotations

import argparse
import time

from vgpu_kubectl.model.cluster import Object
from vgpu_kubectl.output.terminal.answer import Answer
from vgpu_kubectl.output.terminal.printing import tell
from vgpu_kubectl.transport.api import Api

_LOOK_S = 1.0


def quiet(options: argparse.Namespace, api: Api) -> Answer:
    """Returns when none of the node's pods is ending. Until then it says who is waited for."""
    api.get(f"/api/v1/nodes/{options.node}")  # a node that does not exist has no pods either
    told: dict[str, str] = {}
    while ending := _ending(api, options.node):
        if ending != told:
            for pod, latest in ending.items():
                tell(f"waiting for {pod}, which terminates by {latest} at the latest")
            told = ending
        time.sleep(_LOOK_S)
    return Answer(document={"node": options.node}, shown=[f"No pod on {options.node} is terminating."])


def _ending(api: Api, node: str) -> dict[str, str]:
    """The pods whose containers are being stopped, and when they are killed."""
    pods = api.list_all("pods", fieldSelector=f"spec.nodeName={node}")
    return {
        f"{pod['metadata']['namespace']}/{pod['metadata']['name']}": pod["metadata"]["deletionTimestamp"]
        for pod in pods
        if "deletionTimestamp" in pod["metadata"] and _runs(pod)
    }


def _runs(pod: Object) -> bool:
    return any("running" in (one.get("state") or {}) for one in pod["status"].get("containerStatuses") or ())
