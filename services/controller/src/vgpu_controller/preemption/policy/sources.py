"""The kinds of objects that fill the inventory, apart from the pods, nodes and DeviceTaintRules that the controller also writes.

components/preemption/rbac.yaml must allow listing and watching each of them.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from vgpu_controller.preemption.policy import objects
from vgpu_controller.preemption.policy.inventory import Inventory, Key, read_published
from vgpu_kube.cluster.kept import keep_class, keep_metadata
from vgpu_kube.documents import Document
from vgpu_kube.optional_apis import POD_GROUPS
from vgpu_kube.scheduling import groups, volumes
from vgpu_state import driver

_DEVICES, _STORAGE = "/apis/resource.k8s.io/v1", "/apis/storage.k8s.io/v1"


@dataclass(frozen=True, slots=True)
class Source:
    """A kind to watch, with a field selector. `keep` reduces each object, and `note` takes each change.

    A kind that `is_optional` is at the first of its `paths` that the API server has, or is not served at all.
    """

    paths: tuple[str, ...]
    keep: Callable[[Document], Any]
    note: Callable[[Key, Any, Any], None]
    fields: str = ""
    is_optional: bool = False


def sources(inventory: Inventory) -> list[Source]:
    """Returns the kinds to watch for this inventory."""
    return [
        Source((f"{_DEVICES}/resourceslices",), read_published, inventory.note_slice, fields=f"spec.driver={driver.NAME}"),
        Source((f"{_DEVICES}/resourceclaims",), objects.read_claim, inventory.note_claim),
        Source((f"{_DEVICES}/deviceclasses",), keep_class, inventory.classes.note),
        Source(("/api/v1/namespaces",), keep_metadata, inventory.namespaces.note),
        Source(("/apis/policy/v1/poddisruptionbudgets",), objects.read_disruption_budget, inventory.disruption_budgets.note),
        Source(POD_GROUPS, groups.read_group, inventory.groups.note, is_optional=True),
        Source(("/api/v1/persistentvolumeclaims",), volumes.keep_volume_claim, inventory.volume_claims.note),
        Source(("/api/v1/persistentvolumes",), volumes.keep_volume, inventory.volumes.note),
        Source((f"{_STORAGE}/storageclasses",), volumes.keep_storage_object, inventory.storage_classes.note),
        Source((f"{_STORAGE}/csidrivers",), volumes.keep_storage_object, inventory.csi_drivers.note),
        Source((f"{_STORAGE}/csinodes",), volumes.keep_storage_object, inventory.csi_nodes.note),
        Source((f"{_STORAGE}/csistoragecapacities",), volumes.keep_storage_object, inventory.storage_capacities.note),
    ]
