"""The running pod `notebook` beside an installed driver, for tests of `why` and `doctor`."""

from typing import Any

from vgpu_kubectl.commands.why import why
from vgpu_testkit.kubectl.documents import NOTEBOOK_UID, Object, our_pod
from vgpu_testkit.kubectl.extended import pod_with
from vgpu_testkit.kubectl.in_process import json_output
from vgpu_testkit.kubectl.terminal import EVENT, Terminal

EARLIER, LATER, FUTURE = "2026-01-01T00:00:00Z", "2026-01-01T00:10:00Z", "2999-01-01T00:00:00Z"
LABEL = {"manager.nvidia.com/vgpu": "true"}
RUNNING = {"phase": "Running", "containerStatuses": [{"name": "main", "state": {"running": {}}}]}


def add_notebook(terminal: Terminal) -> Object:
    """Adds and returns a running pod with the claim `small`, on a node whose dra-plugin became ready at LATER."""
    found, plugin = pod_with("notebook", "small") | {"status": dict(RUNNING)}, our_pod("dra-plugin", node="node-a", port=9401)
    found["metadata"]["uid"] = NOTEBOOK_UID
    plugin["status"]["conditions"] = [condition("Ready")]
    terminal.objects |= {"pods": [found, plugin], "events": [], "deployments": [], "configmaps": []}
    terminal.objects["nodes"] = [{"metadata": {"name": "node-a", "labels": LABEL}}]
    terminal.objects["daemonsets"] = [daemon_set("vgpu-manager", "dra-plugin", "nri-plugin")]
    terminal.objects["resourceclaims"][0]["metadata"]["creationTimestamp"] = EARLIER
    return found


def condition(name: str, since: str = LATER, status: str = "True") -> Object:
    return {"type": name, "status": status, "lastTransitionTime": since}


def daemon_set(name: str, *services: str, release: str = "") -> Object:
    pod = our_pod(services[0], node="", port=1)
    pod["spec"] = {"containers": [{"name": service} for service in services], "nodeSelector": LABEL}
    labels, annotations = {"app.kubernetes.io/part-of": "vgpu-manager"}, {"meta.helm.sh/release-name": release}
    metadata = {"namespace": "vgpu-manager", "name": name, "labels": labels, "annotations": annotations if release else {}}
    return {"metadata": metadata, "spec": {"template": pod}}


def warning(reason: str, message: str = "no", *, at: str = LATER, **about: str) -> Object:
    subject = {"kind": "Pod", "name": "notebook", **about}
    return EVENT | {"involvedObject": subject, "reason": reason, "message": message, "lastTimestamp": at}


def reasons(terminal: Terminal, name: str = "notebook") -> Any:
    return json_output(terminal, why, pod=name)["reasons"]
