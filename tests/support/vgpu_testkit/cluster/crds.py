"""Custom resources of operators that the test cluster does not run."""

from collections.abc import Iterator
from contextlib import contextmanager

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu.rollout import kubectl
from vgpu_simulator.polling import wait_until

_CRDS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"


def wait_established(cluster: Cluster) -> None:
    """Waits until the API server serves every CRD. `kubectl wait` fails for a new one, whose conditions are null."""

    def is_established(crd: Object) -> bool:
        conditions = crd.get("status", {}).get("conditions") or ()
        return ("Established", "True") in {(condition["type"], condition["status"]) for condition in conditions}

    wait_until(lambda: all(map(is_established, cluster.api.get(_CRDS)["items"])), "the CRDs are established")


@contextmanager
def custom_resources(cluster: Cluster, group: str, *kinds: str) -> Iterator[None]:
    """In the block, the API server stores namespaced objects of these kinds in version v1, without validating them."""
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    version = {"name": "v1", "served": True, "storage": True, "schema": schema}
    plurals = {f"{kind.lower()}s": kind for kind in kinds}
    for plural, kind in plurals.items():
        spec = {"group": group, "scope": "Namespaced", "names": {"plural": plural, "kind": kind}, "versions": [version]}
        cluster.api.create(_CRDS, {"metadata": {"name": f"{plural}.{group}"}, "spec": spec})
    names = [f"crd/{plural}.{group}" for plural in plurals]
    try:
        wait_established(cluster)
        yield
    finally:
        kubectl(cluster, "delete", *names)
