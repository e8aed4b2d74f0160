"""The contract between dra-plugin and the authors of extensions: the configuration, the companion pod, the Events. Pure.

An extension is a claim for one share, which dra-plugin adds to a running container. See docs/dev/extensions.md.
"""

from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Any, Final

from vgpu_kube.documents import JsonObject
from vgpu_state import driver, ids
from vgpu_state.errors import MalformedInput
from vgpu_state.objects.extensions import Target
from vgpu_state.objects.refs import PodRef

API_VERSION: Final = f"{driver.NAME}/v1"
KIND: Final = "Extension"

# A container that references an extension gets this read-only directory and no GPU. The file exists while the share is in use.
COMPANION_DIR: Final = "/run/vgpu-extension"
ACTIVE_FILE: Final = "active"
# For restartPolicy OnFailure. SIGTERM counts as a failure, so that the companion restarts after a reboot.
COMPANION_COMMAND: Final = (
    "sh",
    "-c",
    f"trap 'exit 143' TERM; while [ -e {COMPANION_DIR}/{ACTIVE_FILE} ]; do sleep 2 & wait; done",
)

REASON_RESIZED: Final = "VgpuResized"
REASON_SHRINK_PENDING: Final = "VgpuShrinkPending"
REASON_REJECTED: Final = "VgpuPrepareRefused"
REJECTION_MARKER: Final = "cannot extend"  # in the Prepare error, if the extension does not suit its target

_FIELDS = ("apiVersion", "kind", "pod", "podUID", "container")


def config_entry(*, pod: str, pod_uid: str, container: str) -> dict[str, Any]:
    """The entry of spec.devices.config that makes a claim an extension of this container."""
    parameters = {"apiVersion": API_VERSION, "kind": KIND, "pod": pod, "podUID": pod_uid, "container": container}
    return {"opaque": {"driver": driver.NAME, "parameters": parameters}}


def target_of_claim(claim: Mapping[str, Any]) -> Target | None:
    """The target in a ResourceClaim's spec. None if the claim is not an extension, or an invalid one, which no node prepares."""
    with suppress(LookupError, TypeError):  # Most claims have no configuration, and this is ten times as fast.
        if "config" not in claim["spec"]["devices"]:
            return None
    root = JsonObject(doc=claim)
    try:
        namespace = root.inner("metadata").text_or_none("namespace") or ""
        return parse_target(root.inner("spec").inner("devices").entries("config"), namespace=namespace)
    except MalformedInput:
        return None


def parse_target(entries: Iterable[JsonObject], *, namespace: str) -> Target | None:
    """The target in the configuration entries of a claim in `namespace`. None if the claim is not an extension.

    Raises:
        MalformedDocument: the Extension is invalid, repeated, or inherited from a DeviceClass.
    """
    extensions = [entry for entry in entries if is_extension(entry)]
    if not extensions:
        return None
    if len(extensions) > 1:
        raise extensions[1].error("opaque", "is a second Extension; use one claim for each target")
    if extensions[0].doc.get("source") == "FromClass":  # admission authorizes only the target that the claim itself names
        raise extensions[0].error("opaque", "is an Extension from a DeviceClass; move it to the claim")
    parameters = extensions[0].inner("opaque").inner("parameters")
    parameters.word("apiVersion", (API_VERSION,))
    if parameters.has("namespace"):
        raise parameters.error("namespace", "is not supported; create the claim in the namespace of the target pod")
    if unknown := parameters.unknown(_FIELDS):
        raise unknown[0]
    name, uid = parameters.parsed("pod", ids.parse_pod_name), parameters.parsed("podUID", ids.parse_pod_uid)
    container = parameters.parsed("container", ids.parse_container_name)
    return Target(pod=PodRef(uid=uid, namespace=namespace, name=name), container=container)


def is_extension(entry: JsonObject) -> bool:
    """Whether a configuration entry is an Extension for this driver, valid or not."""
    match entry.doc:
        case {"opaque": {"driver": driver.NAME, "parameters": {"kind": str(kind)}}}:
            return kind == KIND
    return False
