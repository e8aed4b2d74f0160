"""Asks our pods on the nodes what is used, and what is wrong: by the API server's pod proxy, with the user's own rights."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from functools import partial
from urllib.parse import urlencode

from vgpu_kubectl.api import Api
from vgpu_kubectl.cluster import Object
from vgpu_kubectl.errors import ApiFailed, Forbidden
from vgpu_kubectl.transport.text import parse_object
from vgpu_state import usage
from vgpu_state.jsonshape import ShapeError
from vgpu_state.usage import NodeUse

NAMESPACE = "vgpu-manager"
PODS = f"/api/v1/namespaces/{NAMESPACE}/pods"
_MONITORS = "app.kubernetes.io/name=vgpu-manager,app.kubernetes.io/component=monitor"
_MONITOR_PORT = 9405
_TOGETHER_S = 1.0
_MOST_NAMED = 5
_ABSENT = "no monitor runs there; add components/monitor to the installation"
_FORBIDDEN = f"querying the monitors requires permission to list pods and to get pods/proxy in the namespace {NAMESPACE}"
_LATE = "the request to the monitor timed out"
WITHOUT_MONITOR = (_ABSENT, _FORBIDDEN)
"""The reasons of `read_use` that are no fault of a monitor."""


def read_uses(api: Api, nodes: Iterable[str]) -> tuple[list[NodeUse], list[str]]:
    """What is used on these nodes, and sentences about what is not known. It takes about a second at most."""
    asked = list(dict.fromkeys(nodes))
    found = api.at_once(partial(read_use, api), asked, within_s=_TOGETHER_S)
    answers = {node: found.get(node, _LATE) for node in asked}
    uses = [answer for answer in answers.values() if isinstance(answer, NodeUse)]
    nodes_by_fault: defaultdict[str, list[str]] = defaultdict(list)
    for node, answer in answers.items():
        for fault in answer.unknown if isinstance(answer, NodeUse) else (answer,):
            nodes_by_fault[fault].append(node)
    return uses, [_sentence(fault, where, len(asked)) for fault, where in nodes_by_fault.items()]


def pods_on(api: Api, node: str, labels: str = "") -> list[Object]:
    """Our pods on a node that have not ended.

    Raises:
        Forbidden: the user may not see them.
    """
    query = urlencode({"labelSelector": labels, "fieldSelector": f"spec.nodeName={node}"})
    pods: list[Object] = api.get(f"{PODS}?{query}")["items"]
    return [pod for pod in pods if is_there(pod)]


def is_there(pod: Object) -> bool:
    """Whether the pod has not ended."""
    return (pod.get("status") or {}).get("phase") not in ("Succeeded", "Failed")


def is_ready(pod: Object) -> bool:
    """Whether all containers of the pod are ready."""
    conditions = (pod.get("status") or {}).get("conditions") or ()
    return any(one.get("type") == "Ready" and one.get("status") == "True" for one in conditions)


def read_faults(api: Api, pods: Iterable[Object]) -> dict[str, str]:
    """By "pod/container", what `/readyz` of our containers says is wrong. Those that are well, or late, are left out."""
    paths = {f"{pod['metadata']['name']}/{name}": path for pod in pods for name, path in _probes(pod)}
    said = api.at_once(lambda name: _fault(api, paths[name]), paths, within_s=2 * _TOGETHER_S)
    return {name: fault for name, fault in said.items() if fault is not None}


def read_use(api: Api, node: str, *, timeout_s: float = _TOGETHER_S) -> NodeUse | str:
    """What is used on a node, or why that is not known."""
    try:
        monitors = pods_on(api, node, _MONITORS)
        if not monitors:
            return _ABSENT
        path = f"{PODS}/{monitors[-1]['metadata']['name']}:{_MONITOR_PORT}/proxy{usage.PATH}"
        use = usage.decode_usage(api.read(path, timeout_s=timeout_s))
    except Forbidden:
        return _FORBIDDEN
    except ApiFailed as failure:
        return f"the monitor is not responding: {failure}"
    except ShapeError as fault:
        return f"the monitor has an incompatible version: {fault}"
    return use if use.node == node else "the monitor reports a different node"


def _sentence(fault: str, nodes: Sequence[str], asked: int) -> str:
    more = f" and {len(nodes) - _MOST_NAMED} more nodes" if len(nodes) > _MOST_NAMED else ""
    where = "" if len(nodes) == asked and asked > 1 else f" on {', '.join(nodes[:_MOST_NAMED])}{more}"
    return f"GPU usage{where} is unknown: {fault}."


def _probes(pod: Object) -> Iterator[tuple[str, str]]:
    """Each container of the pod that has probes, with the path to `/readyz`."""
    for container in pod["spec"]["containers"]:
        for port in container.get("ports") or ():
            if (port.get("name") or "").startswith("http"):
                yield container["name"], f"{PODS}/{pod['metadata']['name']}:{port['containerPort']}/proxy/readyz"


def _fault(api: Api, path: str) -> str | None:
    try:
        status, body = api.ask(path, timeout_s=_TOGETHER_S)
    except ApiFailed as failure:
        return str(failure)
    if status == 200:
        return None
    text = body.decode(errors="replace").strip()
    try:
        message = parse_object(body).get("message")
    except ApiFailed:
        return text
    return message if isinstance(message, str) else text
