"""Custom resources of operators that the test cluster does not run."""

from collections.abc import Iterator
from contextlib import contextmanager

from vgpu_simulator.cluster.api import Api, Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu.rollout import kubectl
from vgpu_simulator.polling import wait_until

_CRDS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"


def wait_established(cluster: Cluster) -> None:
    """Waits until the API server serves every CRD. `kubectl wait` fails for a new one, whose conditions are null."""
    _wait_established(cluster.api)


def _wait_established(api: Api) -> None:
    def is_established(crd: Object) -> bool:
        conditions = crd.get("status", {}).get("conditions") or ()
        return ("Established", "True") in {(condition["type"], condition["status"]) for condition in conditions}

    wait_until(lambda: all(map(is_established, api.get(_CRDS)["items"])), "the CRDs are established")


@contextmanager
def custom_resources(cluster: Cluster, group: str, *kinds: str) -> Iterator[None]:
    """As `create_custom_resources`, for the block."""
    names = [f"crd/{kind.lower()}s.{group}" for kind in kinds]
    try:
        create_custom_resources(cluster.api, group, *kinds)
        yield
    finally:
        kubectl(cluster, "delete", *names)


def create_custom_resources(api: Api, group: str, *kinds: str) -> None:
    """Makes the API server store namespaced objects of these kinds in version v1, without validating them."""
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    version = {"name": "v1", "served": True, "storage": True, "schema": schema}
    plurals = {f"{kind.lower()}s": kind for kind in kinds}
    for plural, kind in plurals.items():
        spec = {"group": group, "scope": "Namespaced", "names": {"plural": plural, "kind": kind}, "versions": [version]}
        api.create(_CRDS, {"metadata": {"name": f"{plural}.{group}"}, "spec": spec})
    _wait_established(api)
