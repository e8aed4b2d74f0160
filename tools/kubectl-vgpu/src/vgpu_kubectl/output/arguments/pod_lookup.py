"""Finds the namespace of the pod that a command names."""

from __future__ import annotations

import argparse

from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import ApiFailed, NotFound


def find_pod(options: argparse.Namespace, api: Api) -> tuple[str, str]:
    """The namespace and name: from NAMESPACE/NAME, by a search for `-A`, or else the user's namespace.

    Raises:
        ApiFailed: the reference contradicts `-n`, or the search does not find exactly one pod.
    """
    namespace, _, name = options.pod.rpartition("/")
    if namespace and options.namespace and namespace != options.namespace:
        raise ApiFailed(f"pod {options.pod} is not in namespace {options.namespace}; omit -n")
    if namespace or not options.all_namespaces:
        return namespace or api.namespace, name
    found = sorted(pod["metadata"]["namespace"] for pod in api.list_everywhere("pods", fieldSelector=f"metadata.name={name}"))
    if not found:
        raise NotFound(f"no pod {name} is visible to you in any namespace")
    if len(found) > 1:
        raise ApiFailed(f"several namespaces have a pod {name}; use -n with one of: {', '.join(found)}")
    return found[0], name
