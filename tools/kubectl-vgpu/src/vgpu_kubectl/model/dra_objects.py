"""Reads the DeviceClasses and DeviceTaintRules, as far as the user has permission."""

from vgpu_kube.documents import Document
from vgpu_kube.optional_apis import TAINT_RULES
from vgpu_kubectl.model.requests import DEFAULT_CLASSES, DeviceClassIndex, read_listed_classes
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import Forbidden, NotFound


def find_classes(api: Api) -> DeviceClassIndex:
    """Returns the cluster's DeviceClasses, or the shipped ones if the user cannot list them."""
    classes = read_listed_classes(api.list_everywhere("deviceclasses"))
    return DEFAULT_CLASSES if "deviceclasses" in api.hidden else classes


def find_taint_rules(api: Api) -> list[Document] | None:
    """Returns the DeviceTaintRules, or None if the user cannot list them."""
    for path in TAINT_RULES:
        try:
            return list(api.get(path).get("items") or ())
        except NotFound:
            continue
        except Forbidden:
            return None
    return []
