"""Reads the objects that the scheduler uses from the API server, as far as the user has permission."""

from collections.abc import Callable
from contextlib import suppress
from functools import cache, partial

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.scheduling import volumes
from vgpu_kube.scheduling.allocator import DISTINCT_DEVICES_SINCE, FREE_ADMIN_ACCESS_SINCE
from vgpu_kube.scheduling.defects import LEAKING_RELEASE, parse_release
from vgpu_kube.scheduling.devices import join_devices, read_published
from vgpu_kubectl.model.dra_objects import find_classes, find_taint_rules
from vgpu_kubectl.model.installed import converters
from vgpu_kubectl.model.snapshot import Snapshot, full_name, join_nodes, read_bound_pod, read_holding, read_node
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import Forbidden, NotFound

_MUTATORS = "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations"


def find_snapshot(api: Api) -> Snapshot:
    slices, pods = api.read_each("resourceslices", read_published), api.read_each("pods", read_bound_pod)
    claims, nodes = api.read_each("resourceclaims", read_holding), api.read_each("nodes", read_node)
    classes, rules = find_classes(api), find_taint_rules(api)
    snapshot_nodes = join_nodes(join_devices(slices, rules or ()), claims, nodes, pods)
    version = _find_version(api)
    return Snapshot(
        nodes=snapshot_nodes,
        classes=classes,
        hidden=frozenset((*api.hidden, *(("devicetaintrules",) if rules is None else ()))),
        repeats_devices=_minor_release(version) < DISTINCT_DEVICES_SINCE,
        charges_admin_access=_minor_release(version) < FREE_ADMIN_ACCESS_SINCE,
        leaks_counters=parse_release(str(version.get("gitVersion"))) == LEAKING_RELEASE,
        converts_legacy_names=_has_entry(api, converters.LEGACY),
        converts_short_form=converts_short_form(api),
        find_unconverted_cause=partial(find_unconverted_cause, api),
        find_volumes=partial(_find_volumes, api, cache(partial(_read_by_name, api))),
    )


def _read_by_name(api: Api, resource: str) -> dict[str, Document]:
    """Returns the objects by `full_name`. There are none if the user cannot list them."""
    with suppress(Forbidden, NotFound):
        return {full_name(document): document for document in api.in_full().list_all(resource)}
    return {}


def _find_volumes(api: Api, read: Callable[[str], dict[str, Document]], pod: Document) -> list[Document] | None:
    """Returns the pod's PersistentVolumes. None if one is hidden, is not bound yet, or serves only one pod at a time."""
    if "nodes" in api.hidden:
        return None
    bound: list[Document] = []
    for name in volumes.claim_names(pod):
        claim = fields.mapping(read("persistentvolumeclaims"), f"{pod['metadata']['namespace']}/{name}", "spec")
        volume = read("persistentvolumes").get(full_name({"metadata": {"name": claim.get("volumeName")}}))
        if not volume or "ReadWriteOncePod" in fields.sequence(claim, "accessModes"):
            return None
        bound.append(volume)
    return bound


def _find_version(api: Api) -> Document:
    with suppress(Forbidden, NotFound):
        return api.get("/version")
    return {}


def _minor_release(version: Document) -> tuple[int, int]:
    with suppress(KeyError, ValueError):
        return int(version["major"]), int(version["minor"].rstrip("+"))
    return DISTINCT_DEVICES_SINCE


def converts_short_form(api: Api) -> bool | None:
    """Returns whether the webhook converts the short form, or None if the user cannot read its configuration."""
    return _has_entry(api, converters.SHORT_FORM)


def find_unconverted_cause(api: Api, converter: converters.Converter, metadata: Document) -> converters.SkipCause:
    """Returns why the converter has skipped the pod with this metadata, as far as the user can find out."""
    labels: dict[str, str] = {}
    with suppress(Forbidden, NotFound):
        labels = fields.labels(api.get(f"/api/v1/namespaces/{metadata['namespace']}"))
    return converters.find_cause(converter, metadata, _find_configuration(api, converter), labels)


def _has_entry(api: Api, converter: converters.Converter) -> bool | None:
    configuration = _find_configuration(api, converter)
    return None if configuration is None else converter.entry_in(configuration) is not None


def _find_configuration(api: Api, converter: converters.Converter) -> Document | None:
    try:
        return api.get(f"{_MUTATORS}/{converter.configuration}")
    except NotFound:
        return {}
    except Forbidden:
        return None
