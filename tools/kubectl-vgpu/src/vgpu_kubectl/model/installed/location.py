"""Finds the namespace in which the driver is installed, with whatever permissions the user has."""

import os
from argparse import ArgumentTypeError
from contextlib import suppress
from urllib.parse import urlencode

from vgpu_kube.documents import Document
from vgpu_kubectl.model.installed.workloads import SELECTOR, is_ours, matches_selector
from vgpu_kubectl.model.objects.names import DEFAULT_NAMESPACE, parse_namespace
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import ApiFailed, Forbidden, NotFound

VARIABLE = "KUBECTL_VGPU_NAMESPACE"
_BINDINGS = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings"


def find_installation(api: Api) -> str:
    """Returns the driver's namespace. If the driver runs nowhere, the namespace in which it is expected.

    Any tenant can copy our labels. So namespaces that only an administrator can choose take precedence over a search.

    Raises:
        Forbidden: the driver is in no namespace that the user can see, but may be in another.
        ApiFailed: several namespaces match, or the variable is invalid.
    """
    if named := os.environ.get(VARIABLE):
        return _validated(named)
    expected = list(dict.fromkeys([*_bound_namespaces(api), DEFAULT_NAMESPACE]))
    if confirmed := next((namespace for namespace in expected if _is_seen_in(api, namespace)), None):
        return confirmed
    try:
        namespaces = _search(api)
    except Forbidden as denial:
        if _is_seen_in(api, api.namespace):
            return api.namespace
        raise Forbidden(f"cannot find the namespace of vgpu-manager ({denial}); if you know it, set {VARIABLE}") from denial
    if len(namespaces) > 1:
        raise ApiFailed(
            f"several namespaces have vgpu-manager workloads ({', '.join(namespaces)}); set {VARIABLE} to one of them"
        )
    return (namespaces or expected)[0]


def _validated(namespace: str) -> str:
    try:
        return parse_namespace(namespace)
    except ArgumentTypeError as error:
        raise ApiFailed(f"{VARIABLE}: {error}") from error


def _bound_namespaces(api: Api) -> list[str]:
    """Returns the namespace of dra-plugin's service account, or else of device-plugin's."""
    for name in ("vgpu-manager", "vgpu-device-plugin-pools"):
        with suppress(Forbidden, NotFound):
            return [
                subject["namespace"]
                for subject in api.get(f"{_BINDINGS}/{name}").get("subjects") or ()
                if subject.get("namespace")
            ]
    return []


def _is_seen_in(api: Api, namespace: str) -> bool:
    with suppress(Forbidden, NotFound):  # without a selector, so that other readers can share the list
        return any(
            matches_selector(daemon_set) and is_ours(daemon_set) for daemon_set in api.list_all("daemonsets", namespace=namespace)
        )
    with suppress(Forbidden):
        return any(map(is_ours, api.list_all("pods", namespace=namespace, labelSelector=SELECTOR)))
    return False


def _search(api: Api) -> list[str]:
    """Returns the namespaces with our workloads. Each request excludes the namespaces seen so far, so that none hides another."""
    namespaces, seen = set[str](), set[str]()
    while True:
        page = _read_workloads(api, fieldSelector=",".join(f"metadata.namespace!={namespace}" for namespace in sorted(seen)))
        workloads = page.get("items") or ()
        namespaces |= {workload["metadata"]["namespace"] for workload in workloads if is_ours(workload)}
        seen |= {workload["metadata"]["namespace"] for workload in workloads}
        if not workloads or not page.get("metadata", {}).get("continue"):
            return sorted(namespaces)


def _read_workloads(api: Api, **selectors: str) -> Document:
    """Returns the first page of workloads with our label. It prefers DaemonSets: they are few, and exist even without pods."""
    query = urlencode({"labelSelector": SELECTOR, "limit": 500, **selectors})
    try:
        return api.get(f"/apis/apps/v1/daemonsets?{query}")
    except Forbidden, NotFound:
        return api.get(f"/api/v1/pods?{query}")
