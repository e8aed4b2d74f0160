"""Parses identifiers that come from outside, such as uids and names.

Paths and CDI names are built from identifiers only. So each `parse_*` accepts one strict form, without `..`, NUL or newline and
of limited length.
"""

import re
from typing import NewType

from vgpu_state.errors import MalformedInput

ClaimUid = NewType("ClaimUid", str)
PodUid = NewType("PodUid", str)
ContainerName = NewType("ContainerName", str)
RequestName = NewType("RequestName", str)
DeviceName = NewType("DeviceName", str)
PoolName = NewType("PoolName", str)
NodeName = NewType("NodeName", str)
ShareId = NewType("ShareId", str)
RuntimeId = NewType("RuntimeId", str)
GpuUuid = NewType("GpuUuid", str)
MigUuid = NewType("MigUuid", str)
PartitionName = NewType("PartitionName", str)
GrantKey = NewType("GrantKey", str)
Nonce = NewType("Nonce", str)
RegisterUuid = NewType("RegisterUuid", str)

_UUID = r"[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}"
_LABEL = r"[a-z0-9](?:[-a-z0-9]{0,61}[a-z0-9])?"
_PART = r"[a-z0-9](?:[-a-z0-9]*[a-z0-9])?"  # Kubernetes limits the length of a subdomain, but not that of its labels
_SUBDOMAIN = rf"{_PART}(?:\.{_PART})*"

# \Z and not $, which also matches before a newline at the end.
_UUID_FORM = re.compile(rf"{_UUID}\Z")
_LABEL_FORM = re.compile(rf"{_LABEL}\Z")
_REQUEST_FORM = re.compile(rf"{_LABEL}(?:/{_LABEL})?\Z")
_NODE_FORM = re.compile(rf"{_SUBDOMAIN}\Z")
_POD_FORM = re.compile(r"[a-z0-9](?:[-.a-z0-9]*[a-z0-9])?\Z")  # Kubernetes does not limit the labels of a pod name
_POOL_FORM = re.compile(rf"{_SUBDOMAIN}(?:/{_SUBDOMAIN})*\Z")
_RUNTIME_ID_FORM = re.compile(r"[0-9a-f]{64}\Z")
_GPU_FORM = re.compile(rf"GPU-{_UUID}\Z")
_MIG_FORM = re.compile(rf"MIG-{_UUID}\Z")
_PARTITION_FORM = re.compile(rf"(?:{_UUID}_{_LABEL}|cg-[0-9a-f]{{12}})\Z")
_KEY_FORM = re.compile(r"[0-9a-f]{16}\Z")
_NONCE_FORM = re.compile(r"[0-9a-f]{32}\Z")

_SHOWN = 80


def shown(text: str) -> str:
    """Returns the text in a form that is safe in a message: quoted, with control characters escaped, and cut at 80 characters."""
    return repr(text if len(text) <= _SHOWN else text[:_SHOWN] + "…")


def _match(form: re.Pattern[str], text: str, *, field: str, allowed: str, limit: int = 253) -> str:
    if len(text) > limit or form.match(text) is None:
        raise MalformedInput(f"{field} is {shown(text)}; expected {allowed}")
    return text


def parse_claim_uid(text: str) -> ClaimUid:
    return ClaimUid(_match(_UUID_FORM, text, field="claim uid", allowed="a lower-case UUID"))


def parse_pod_uid(text: str) -> PodUid:
    return PodUid(_match(_UUID_FORM, text, field="pod uid", allowed="a lower-case UUID (static pods have none)"))


def parse_pod_name(text: str) -> str:
    return _match(_POD_FORM, text, field="pod name", allowed="a DNS subdomain in lower case")


def parse_container_name(text: str) -> ContainerName:
    return ContainerName(_match(_LABEL_FORM, text, field="container name", allowed="a DNS label of at most 63 characters"))


def parse_request_name(text: str) -> RequestName:
    """A request of a claim: `main`, or `main/sub` for one of its alternatives."""
    return RequestName(_match(_REQUEST_FORM, text, field="request name", allowed="a DNS label, or two joined by a slash"))


def parse_device_name(text: str) -> DeviceName:
    return DeviceName(_match(_LABEL_FORM, text, field="device name", allowed="a DNS label of at most 63 characters"))


def parse_pool_name(text: str) -> PoolName:
    return PoolName(_match(_POOL_FORM, text, field="pool name", allowed="DNS subdomains joined by slashes"))


def parse_node_name(text: str) -> NodeName:
    return NodeName(_match(_NODE_FORM, text, field="node name", allowed="a DNS subdomain in lower case"))


def parse_share_id(text: str) -> ShareId:
    """The id of a share. "" for a device that is not shared."""
    return ShareId(text and _match(_UUID_FORM, text, field="shareID", allowed="a lower-case UUID, or nothing"))


def parse_runtime_id(text: str) -> RuntimeId:
    return RuntimeId(_match(_RUNTIME_ID_FORM, text, field="runtime container id", allowed="64 lower-case hex digits"))


def parse_gpu_uuid(text: str) -> GpuUuid:
    """A GPU's UUID as NVML spells it. The enforcement library compares bytes, so upper-case hex digits are rejected."""
    return GpuUuid(_match(_GPU_FORM, text, field="GPU UUID", allowed="GPU- and a lower-case UUID"))


def parse_mig_uuid(text: str) -> MigUuid:
    """A MIG device's UUID as NVML spells it since driver 470."""
    return MigUuid(_match(_MIG_FORM, text, field="MIG UUID", allowed="MIG- and a lower-case UUID"))


def parse_grant_key(text: str) -> GrantKey:
    return GrantKey(_match(_KEY_FORM, text, field="grant key", allowed="16 lower-case hex digits"))


def parse_nonce(text: str) -> Nonce:
    """A grant's secret. The message says only how long the text was."""
    if _NONCE_FORM.match(text) is None:
        raise MalformedInput(f"grant nonce of {len(text)} characters; expected 32 lower-case hex digits")
    return Nonce(text)


def parse_register_uuid(text: str) -> RegisterUuid:
    """The UUID with which the containers of an eager claim register. It is secret, so no message contains it."""
    if _UUID_FORM.match(text) is None:
        raise MalformedInput(f"register uuid of {len(text)} characters; expected a lower-case UUID")
    return RegisterUuid(text)


def partition_name(pod_uid: PodUid, container: ContainerName) -> PartitionName:
    """The directory name of a partition of a lazy claim, which is for one container."""
    return PartitionName(f"{pod_uid}_{container}")


def eager_partition_name(digest: str) -> PartitionName:
    """The directory name of a partition of an eager claim. `digest` is a hash over its containers and requests, in hex."""
    return PartitionName(f"cg-{digest[:12]}")


def parse_partition_name(text: str) -> PartitionName:
    return PartitionName(
        _match(
            _PARTITION_FORM, text, field="partition", allowed="<pod uid>_<container name>, or cg- and 12 hex digits", limit=100
        )
    )


def main_request(request: RequestName) -> RequestName:
    """The request's name without the alternative that the scheduler has chosen: `main` of `main/sub`. kubelet uses this name."""
    return RequestName(request.partition("/")[0])
