"""Reads what `doctor` needs to check an installation or upgrade: the nodes' headroom, and the pods of Helm's hooks."""

from collections.abc import Iterable, Iterator

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kubectl.commands.doctor.finding import ASK_ADMINISTRATOR, Finding, note, wrong
from vgpu_kubectl.commands.doctor.policy.neighbors.headroom import (
    Headroom,
    find_daemons_updated_in_place,
    find_recreated_replicas,
    find_surging_daemons,
    find_surging_replicas,
)
from vgpu_kubectl.installation.readiness import read_start_failures
from vgpu_kubectl.installation.reading import on_node, read_controllers
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.installed.workloads import Installation
from vgpu_kubectl.output.prose import as_text
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import Forbidden

_NAME = "app.kubernetes.io/name"
_INSTALL_HOOK = "vgpu-label-namespace"
_HOOKS = (_INSTALL_HOOK, "vgpu-release-nodes", "vgpu-uninstall-check", "vgpu-test")
_UNCHECKED = note(
    "the headroom for an upgrade was not checked, because you lack permission to list all pods, nodes or our workloads",
    ASK_ADMINISTRATOR,
)


def examine_headroom(api: Api, installation: Installation, headroom: Headroom) -> Iterator[Finding]:
    """Reports the nodes on which an upgrade would preempt pods. `headroom` has all pods that the user can list."""
    if "pods" in api.hidden or installation.daemon_sets is None:
        yield _UNCHECKED
        return
    try:
        deployments = list(read_controllers(api, installation.namespace, "deployments"))
        yield from headroom.findings(
            api.list_all("nodes"),
            daemons=find_surging_daemons(installation.daemon_sets, installation.pods),
            replicas=find_surging_replicas(deployments, installation.pods),
            daemons_in_place=find_daemons_updated_in_place(installation.daemon_sets, installation.pods),
            recreated_replicas=find_recreated_replicas(deployments, installation.pods),
        )
    except Forbidden:
        yield _UNCHECKED


def examine_node_headroom(api: Api, installation: Installation, node: str) -> Iterator[Finding]:
    """Checks one node's headroom for the DaemonSets. Whether a Deployment needs any there depends on the other nodes."""
    daemons = list(find_surging_daemons(installation.daemon_sets or (), installation.pods))
    in_place = list(find_daemons_updated_in_place(installation.daemon_sets or (), installation.pods))
    if daemons or any(pod["spec"].get("priority") for pod in in_place):
        headroom = Headroom()
        try:
            for pod in api.list_all("pods", **on_node(node)):
                headroom.add(pod)
            nodes = [api.get(f"/api/v1/nodes/{node}")]
            yield from headroom.findings(nodes, daemons=daemons, replicas=(), daemons_in_place=in_place)
        except Forbidden:
            yield _UNCHECKED


def examine_hooks(api: Api, installation: Installation) -> Iterator[Finding]:
    """Reports the hooks that cannot start. Helm waits for them in silence."""
    pods: Iterable[Document] = installation.namespace_pods or ()
    if not installation.services:  # nothing shows the namespace yet
        pods = api.list_everywhere("pods", labelSelector=f"{_NAME}={_INSTALL_HOOK}")
    for hook in (pod for pod in pods if fields.labels(pod).get(_NAME) in _HOOKS):
        for name, failure in read_start_failures(api, [hook]).items():
            yield wrong(
                markup(
                    t"the pod {hook['metadata']['namespace']}/{name} of a Helm hook cannot start: {as_text(failure.explanation)}"
                ),
                markup("follow the message, or look it up in docs/operate/troubleshooting.md; then repeat the Helm command"),
            )
