"""Finds the namespace of the pod or workload that a command names."""

import argparse
from contextlib import suppress

from vgpu_kubectl.output.arguments.references import may_be_namespace, workload_kind
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import ApiFailed, Forbidden, NotFound


def find_pod(options: argparse.Namespace, api: Api) -> tuple[str, str]:
    """Returns the namespace and name: from NAMESPACE/NAME, by a search for `-A`, or else the user's namespace.

    Raises:
        ApiFailed: the reference contradicts `-n`, or the search does not find exactly one pod.
    """
    namespace, _, name = options.pod.rpartition("/")
    if namespace and options.namespace and namespace != options.namespace:
        raise ApiFailed(f"pod {options.pod} is not in namespace {options.namespace}; omit -n")
    if namespace or not options.all_namespaces:
        return namespace or api.namespace, name
    return _search(api, "pod", name), name


def find_pod_or_workload(options: argparse.Namespace, api: Api) -> tuple[str, str]:
    """Works like `find_pod`, but also finds a workload. Its name then begins with its kind, as in Deployment/web."""
    prefix, _, name = options.pod.rpartition("/")
    kind = workload_kind(prefix)
    if not kind:
        return find_pod(options, api)
    if may_be_namespace(prefix) and options.namespace in (None, "", prefix):
        with suppress(Forbidden, NotFound):
            api.get(f"/api/v1/namespaces/{prefix}/pods/{name}")
            return prefix, name
    return _search(api, kind.lower(), name) if options.all_namespaces else api.namespace, f"{kind}/{name}"


def _search(api: Api, kind: str, name: str) -> str:
    """Returns the namespace that has such an object."""
    namespaces = sorted(
        item["metadata"]["namespace"] for item in api.list_everywhere(f"{kind}s", fieldSelector=f"metadata.name={name}")
    )
    if not namespaces:
        raise NotFound(f"no {kind} {name} is visible to you in any namespace")
    if len(namespaces) > 1:
        raise ApiFailed(f"several namespaces have a {kind} {name}; use -n with one of: {', '.join(namespaces)}")
    return str(namespaces[0])
