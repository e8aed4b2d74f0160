"""Custom resources of operators that the test cluster does not run."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu.rollout import kubectl


@contextmanager
def custom_resources(cluster: Cluster, group: str, *kinds: str) -> Iterator[None]:
    """In the block, the API server stores namespaced objects of these kinds in version v1, without validating them."""
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    version = {"name": "v1", "served": True, "storage": True, "schema": schema}
    plurals = {f"{kind.lower()}s": kind for kind in kinds}
    for plural, kind in plurals.items():
        spec = {"group": group, "scope": "Namespaced", "names": {"plural": plural, "kind": kind}, "versions": [version]}
        cluster.api.create(
            "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", {"metadata": {"name": f"{plural}.{group}"}, "spec": spec}
        )
    names = [f"crd/{plural}.{group}" for plural in plurals]
    try:
        kubectl(cluster, "wait", "--for=condition=Established", *names)
        yield
    finally:
        kubectl(cluster, "delete", *names)
