"""Every message with which dra-plugin rejects a claim or a container, as the author of the pod reads it in an Event.

The author can change the pod and the claim, delete them, or ask the operator of the cluster. They cannot set an option of ours.
Each row triggers one rejection. A rejection of these modules without a row fails the last test.

What the operator reads when a service does not start is in test_config, test_feature_gates and tests/system/restarts.
"""

import ast
import inspect
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import replace
from decimal import Decimal
from itertools import count
from types import ModuleType
from typing import Any

import pytest

from vgpu_dra.claims.policy import matching, occupancy, prepare, sharing
from vgpu_dra.claims.policy.prepare import NodeSnapshot
from vgpu_dra.partitions.policy import (
    assigners,
    create_check,
    eager,
    holding,
    kubelet_listing,
    limits,
    start_check,
)
from vgpu_dra.partitions.policy.assigner import GrantedShares, PartitionLocation, PrepareMode
from vgpu_dra.partitions.policy.create_check import ContainerFacts
from vgpu_dra.partitions.policy.holding import ClaimHolders
from vgpu_dra.partitions.policy.kubelet_listing import KubeletListing
from vgpu_dra.partitions.policy.limits import LimitsOwner
from vgpu_dra.settings import Ratios
from vgpu_dra.slices.policy import other_stacks
from vgpu_dra.slices.policy.other_stacks import OtherStack
from vgpu_gpus.edits import Edits
from vgpu_gpus.inventory import Inventory
from vgpu_gpus.owners import GpuSelection, Owners
from vgpu_kube import allocation, device_config, share_size
from vgpu_kube.allocation import AllocatedResult, Allocation
from vgpu_kube.pods import container_rules
from vgpu_kube.pods.claims import ConsumerContainer, ConsumerPod
from vgpu_state import mountinfo
from vgpu_state.claims import (
    Binding,
    ClaimRecord,
    ComputePolicy,
    Consumed,
    ContainerKind,
    DeviceKind,
    EagerReason,
    Enforcement,
    HolderState,
    PreparedResult,
    PreparedVgpu,
)
from vgpu_state.container_abi import CompatibilityMode, Mount
from vgpu_state.errors import VgpuError
from vgpu_state.ids import ClaimUid, ContainerName, Nonce, PartitionName, RegisterUuid, RuntimeId
from vgpu_testkit.dra.assigned import consumer
from vgpu_testkit.dra.values import (
    BINDING,
    BOOT_ID,
    CDI_MOUNTS,
    CLAIM,
    CLAIM_UID,
    DYNAMIC_INVENTORY,
    EAGER_RECORD,
    FACTS,
    GIB,
    INVENTORY,
    OTHER_POD,
    PARTITION,
    POD,
    RECORD,
    SERVER,
    SERVER_GRANT,
    SESSION,
    SETTINGS,
    TRAINER,
    WHOLE,
    gpu_node,
    gpu_uuid,
    h100,
)

OTHER = replace(CLAIM, name="other", uid=ClaimUid("11111111-2222-4333-8444-555555555555"))
AGAIN = "delete the claim's pods to have them rescheduled"
UNLESS_INJECTED = "unless another webhook has added it (docs/operate/webhook.md#other-webhooks),"
COPIED = "remove the VGPU_GRANT_ entry from the container's environment"
ONE_HOLDER = "only one container at a time may hold a vGPU request; use a separate request for each container"
OTHER_PLUGIN = (
    "Another NRI plugin has edited this container: exclude the pod from it (docs/operate/runtimes.md#other-nri-plugins)"
)

EVERY = Owners()

Attempt = Callable[[], object]


def given(result: PreparedResult, **changes: Any) -> AllocatedResult:
    """What the scheduler gave for a prepared result."""
    consumed = result.consumed if isinstance(result, PreparedVgpu) else None
    return replace(
        AllocatedResult(
            request=result.request,
            pool=result.pool,
            device=result.device,
            share_id=result.share_id,
            cores_percent=consumed.cores_percent if consumed else None,
            memory_bytes=consumed.memory_bytes if consumed else None,
        ),
        **changes,
    )


SHARE, GPU = given(TRAINER), given(WHOLE)


def preparing(
    *results: AllocatedResult,
    inventory: Inventory = INVENTORY,
    existing: ClaimRecord | None = None,
    has_shares: bool = True,
    **of_claim: Any,
) -> Attempt:
    numbers = count()
    node = NodeSnapshot(inventory=inventory, ratios=Ratios(), boot_id=BOOT_ID, has_shares=has_shares)
    asked = Allocation(claim=CLAIM, results=results, **of_claim)
    return lambda: prepare.plan_prepare(asked, existing=existing, node=node, mint=lambda: Nonce(f"{next(numbers):032x}"))


def starting(facts: ContainerFacts, **env: str) -> Attempt:
    spec, held = (
        start_check.FinalSpec(facts=replace(facts, mounts=()), env=env),
        [GrantedShares(record=RECORD, results=(TRAINER,))],
    )
    return lambda: start_check.check_final_spec(spec, held, settings=SETTINGS, inventory=INVENTORY)


def reading(status: Mapping[str, Any], *, uid: ClaimUid = CLAIM_UID, **fields: Any) -> Attempt:
    """Reads the claim with this status."""
    metadata = {"namespace": CLAIM.namespace, "name": CLAIM.name, "uid": str(uid)}
    return lambda: allocation.parse_allocation({"metadata": metadata, "status": status, **fields}, expected_uid=CLAIM_UID)


def allocated(**devices: Any) -> Mapping[str, Any]:
    result = {"driver": "manager.nvidia.com", "request": "gpu", "pool": "node-a", "device": "gpu-1"}
    return {"allocation": {"devices": {"results": [result], **devices}}}


def configured(**parameters: Any) -> tuple[device_config.DeviceConfig, ...]:
    opaque = {"driver": "manager.nvidia.com", "parameters": {"apiVersion": "resource.nvidia.com/v1beta1", **parameters}}
    entry = {"source": "FromClaim", "requests": ["solver"], "opaque": opaque}
    doc = {"metadata": {"namespace": "a", "name": "b", "uid": str(CLAIM_UID)}, "status": allocated(config=[entry])}
    return allocation.parse_allocation(doc, expected_uid=CLAIM_UID).configs


def beside(wanted: PreparedResult, held: PreparedResult, *, is_quarantined: bool = False) -> Attempt:
    """Reserves a device on a node where another claim has one."""
    node = NodeSnapshot(inventory=INVENTORY, ratios=Ratios(), boot_id=BOOT_ID)
    return lambda: occupancy.check_free(
        replace(RECORD, results=(wanted,)),
        others=[] if is_quarantined else [replace(RECORD, claim=OTHER, results=(held,))],
        blocked={held.gpu_uuid: OTHER.uid} if is_quarantined else {},
        node=node,
        lingering=(),
    )


def share(cores: int, memory_gib: int) -> PreparedVgpu:
    return replace(TRAINER, consumed=Consumed(cores_percent=cores, memory_bytes=memory_gib * GIB))


def among_stacks(*stacks: OtherStack, owners: Owners = EVERY) -> Attempt:
    asked = Allocation(claim=CLAIM, results=(SHARE,))
    return lambda: other_stacks.check_claim(asked, stacks, inventory=INVENTORY, owners=owners)


def without_nri(*pods: ConsumerPod) -> Attempt:
    """Prepares the claim for these pods on a node without NRI."""
    assignment = PrepareMode(reason=EagerReason.NRI_DISABLED, pods=pods)
    return lambda: assigners.EAGER.at_prepare(RECORD, assignment, mint=lambda: RegisterUuid(str(CLAIM_UID)))


def pod(*containers: ConsumerContainer) -> ConsumerPod:
    return ConsumerPod(pod=POD, containers=containers)


def beside_another_claim() -> None:
    user = pod(consumer("train", "trainer", claims=("other",)))
    assignment = PrepareMode(reason=EagerReason.NRI_DISABLED, pods=(user,))
    eager.check_sole_claim(RECORD, assignment, others=[replace(RECORD, claim=OTHER)])


def creating(facts: ContainerFacts, *, inventory: Inventory = INVENTORY) -> Attempt:
    granted = (GrantedShares(record=RECORD, results=(TRAINER,)),)
    return lambda: create_check.check_container(facts, granted, settings=SETTINGS, inventory=inventory)


def mounting(destination: str, *, source: str = "/srv", option: str = "rw") -> Attempt:
    mount = Mount(destination=destination, source=source, options=("rbind", option))
    return creating(replace(FACTS, mounts=(*CDI_MOUNTS, mount)))


def holding_back(holder: Binding, *, is_live: bool = True, may_evict: bool = True) -> Attempt:
    """Tries to take a request that another container holds."""
    name = PartitionName(f"{holder.pod.uid}_{holder.container}")
    granted = GrantedShares(record=RECORD, results=(TRAINER,))
    held = ClaimHolders(granted=granted, bindings={name: holder}, live=frozenset({name} if is_live else ()))
    placement = PartitionLocation(claim_uid=CLAIM_UID, name=PARTITION, adjustment=Edits())
    return lambda: holding.plan_ensure(FACTS, placement=placement, claims=[held], session=SESSION, may_evict=may_evict)


def made_without_nri(*granted: GrantedShares) -> Attempt:
    return lambda: assigners.EAGER.at_create(POD, FACTS.name, granted, settings=SETTINGS)


def limited(inventory: Inventory) -> Attempt:
    granted = (GrantedShares(record=RECORD, results=(TRAINER,)),)
    who = LimitsOwner(pod=POD, container="train")
    return lambda: limits.container_limits(granted, holder=who, inventory=inventory, ratios=Ratios())


def seeing(*lines: str, destination: str = "/etc/vgpu-manager/config") -> Attempt:
    """Starts a container with these mounts, which must have our file at `destination`."""
    config = start_check.ExpectedMount(destination=destination, content=("8:1", "/limits"))
    mounts = ("2 1 0:9 / / rw", *(f"{number} 2 {line}" for number, line in enumerate(lines, start=3)))
    table = mountinfo.parse_mountinfo("".join(f"{mount} - ext4 x rw\n" for mount in mounts))
    return lambda: start_check.check_mount_table(table, [config], private=[("8:1", "/etc/vgpu-manager")], who=str(FACTS))


OTHER_HOLDER = replace(BINDING, pod=OTHER_POD, container=ContainerName("other"), runtime_id=RuntimeId("b" * 64))
EAGER = GrantedShares(record=EAGER_RECORD, results=(TRAINER,))
LIMITS = "8:1 /limits /etc/vgpu-manager/config ro"
LIBRARY = "/etc/vgpu-manager/driver/libvgpu-control.so"
PRIVILEGED = replace(
    FACTS, mounts=(Mount(destination="/sys", source="sysfs", type="sysfs", options=("rw",)),), allows_all_devices=True
)
CONFIG = "status.allocation.devices.config[0]"
VFIO = {"apiVersion": "resource.nvidia.com/v1beta1", "kind": "VfioDeviceConfig"}
TIME_SLICING = {"kind": "GpuConfig", "sharing": {"strategy": "TimeSlicing"}}
LIMIT_OF_SECOND_GPU = {"defaultPerDevicePinnedMemoryLimit": {"1": "1Gi"}}
IN_MIG_MODE = replace(INVENTORY, gpus=(replace(h100(5), is_mig=True),))
IN_LAST_PLACE = replace(INVENTORY, gpus=(replace(h100(5), index=16),))

# What the scheduler allocated, and what the claim requests. Each begins with the name of the claim.
CLAIMS: Mapping[str, tuple[Attempt, str]] = {
    "memory without a unit": (
        preparing(replace(SHARE, memory_bytes=256 << 20, asked_memory=Decimal(8192))),
        "request trainer: memory is 8192 bytes, but the minimum for a GPU share is 256Mi; did you mean 8192Mi?",
    ),
    "a maximum that is not a size": (
        preparing(SHARE, max_memory_fault="its maximum is not a size"),
        "its maximum is not a size",
    ),
    "a maximum below the allocated share": (
        preparing(SHARE, max_memory_bytes=8 * GIB),
        "annotation manager.nvidia.com/max-memory is 8192Mi, which is below the share of 40960Mi; "
        "the maximum includes the share, so raise it or remove it",
    ),
    "a fraction of the compute": (
        preparing(replace(SHARE, cores_percent=1, asked_cores=Decimal("0.3"))),
        "request trainer: cores is 0.3, but the minimum for a GPU share is 1 percent; did you mean 30?",
    ),
    "more compute than there is": (
        preparing(replace(SHARE, cores_percent=101)),
        "request trainer: cores is 101; a share of vgpu-5 has at most 100 percent",
    ),
    "more memory than there is": (
        preparing(replace(SHARE, memory_bytes=80 * GIB)),
        "request trainer: memory is 81920Mi; a share of vgpu-5 has at most 81559Mi",
    ),
    "a claim that goes away": (
        preparing(SHARE, is_being_deleted=True),
        "is being deleted and cannot be prepared for more pods; use a new claim",
    ),
    "one result twice": (
        preparing(SHARE, SHARE),
        "has the same request, device and shareID twice in its allocation; use a new claim",
    ),
    "other devices than before": (
        preparing(SHARE, existing=replace(RECORD, results=(SERVER,))),
        f"is prepared with server=node-a/vgpu-1 (GPU {gpu_uuid(1)}, 20 cores, 8589934592 bytes, share "
        f"51c7b0de-9a39-4d0c-a3b4-5d4f9d3a7702), but its allocation now resolves to trainer=node-a/vgpu-5 (GPU {gpu_uuid(5)}, "
        "50 cores, 42949672960 bytes, share 8a2d4a8e-0c1b-4a55-8f5e-0f5b7b1e2c01); delete its pods, so that it is unprepared "
        "first",
    ),
    "a node without shares": (
        preparing(SHARE, has_shares=False),
        f"request trainer: vgpu-5 is a share of a GPU, but this node no longer publishes shares; {AGAIN}",
    ),
    "a GPU without a slot": (
        preparing(SHARE, inventory=IN_LAST_PLACE),
        f"request trainer: GPU 16 of this node cannot be shared, only 0 to 15 can; {AGAIN}",
    ),
    "a share of a GPU with unified memory": (
        preparing(SHARE, inventory=replace(INVENTORY, gpus=(replace(h100(5), memory_bytes=0),))),
        f"request trainer: GPU {gpu_uuid(5)} cannot be shared: NVML reports no memory size, as for unified memory; {AGAIN}",
    ),
    "a device that is gone": (
        preparing(SHARE, inventory=replace(INVENTORY, gpus=(h100(0),))),
        f"request trainer: device vgpu-5 is not on this node, which has vgpu-0; {AGAIN}",
    ),
    "a look at a share": (
        preparing(replace(SHARE, has_admin_access=True)),
        "request trainer: vgpu-5 is requested with adminAccess, which only whole GPUs and the device admin support; remove "
        "adminAccess, or see docs/reference/device-attributes.md#the-admin-device",
    ),
    "a GPU that was cut up": (
        preparing(SHARE, inventory=IN_MIG_MODE),
        f"request trainer: GPU {gpu_uuid(5)} is in MIG mode, where only its MIG devices can be used; {AGAIN}",
    ),
    "admin without admin access": (
        preparing(replace(GPU, device="admin")),
        "request solver: the device admin gives access to all GPUs of the node, and requires adminAccess: true; for a GPU of "
        "your own use another device class",
    ),
    "admin on a node without GPUs of ours": (
        preparing(replace(GPU, device="admin", has_admin_access=True), inventory=replace(INVENTORY, gpus=())),
        f"request solver: all GPUs of this node belong to another GPU stack; {AGAIN}",
    ),
    "a placement on a node that has not opted in": (
        preparing(replace(GPU, device="gpu-3-mig-19-2-1"), inventory=DYNAMIC_INVENTORY),
        f"request solver: MIG device gpu-3-mig-19-2-1 does not exist, and this node does not create MIG instances; {AGAIN}",
    ),
    "no limit of compute": (
        preparing(SHARE, policy=ComputePolicy.NONE),
        "has the compute policy none, but this node allows only fixed, balance; change the claim's annotation "
        "…/vgpu-compute-policy",
    ),
    "time slicing of a share": (
        preparing(replace(SHARE, request=GPU.request), configs=configured(**TIME_SLICING)),
        f"{CONFIG} configures TimeSlicing for request solver, but a share has other tenants on its GPU; remove the entry, "
        "limit its requests, or, if the pool has whole GPUs, request one (class gpu-manager)",
    ),
    "MPS on a node without its component": (
        preparing(GPU, configs=configured(kind="GpuConfig", sharing={"strategy": "MPS"})),
        f"{CONFIG} configures MPS, but this node does not run MPS control daemons; add components/mps (Helm: "
        "components.mps=true)",
    ),
    "an MPS limit for a GPU that the claim lacks": (
        preparing(GPU, configs=configured(kind="GpuConfig", sharing={"strategy": "MPS", "mpsConfig": LIMIT_OF_SECOND_GPU})),
        f"{CONFIG} has a defaultPerDevicePinnedMemoryLimit for GPU 1, but applies to 0 ({WHOLE.gpu_uuid}); use one of these "
        "indexes",
    ),
    "MPS on a MIG device": (
        lambda: device_config.sharing_of(
            configured(kind="MigDeviceConfig", sharing={"strategy": "MPS"}),
            request="solver",
            kind=DeviceKind.MIG,
            has_admin_access=False,
        ),
        f"{CONFIG} configures MPS for request solver, but this driver does not support MPS on MIG devices; remove the entry, "
        "or, if the pool has whole GPUs, request one (class gpu-manager)",
    ),
    "a configuration of another device": (
        preparing(GPU, configs=configured(kind="MigDeviceConfig")),
        f"{CONFIG}: a MigDeviceConfig does not apply to request solver, whose device is of type gpu; remove the configuration",
    ),
    "a configuration by somebody who only looks": (
        preparing(replace(GPU, has_admin_access=True), configs=configured(**TIME_SLICING)),
        f"{CONFIG} configures TimeSlicing for request solver, which has adminAccess and must not change GPUs that others use; "
        "remove the entry, or limit its requests",
    ),
    "a configuration that is misspelt": (
        reading(allocated(config=[{"opaque": {"driver": "manager.nvidia.com", "parameters": {"kind": "GpuConfig"}}}])),
        f"{CONFIG}.opaque.parameters.apiVersion is missing; expected resource.nvidia.com/v1beta1",
    ),
    "a configuration for NVIDIA's driver on an alias class": (
        reading(
            allocated(config=[{"opaque": {"driver": "gpu.nvidia.com", "parameters": VFIO}}]),
            spec={"devices": {"requests": [{"name": "gpu", "exactly": {"deviceClassName": "gpu.nvidia.com"}}]}},
        ),
        f"{CONFIG} configures VFIO passthrough, but manager.nvidia.com serves request gpu "
        "and cannot apply it; remove the entry, see docs/migrate/from-nvidia-dra-driver.md",
    ),
    "a claim that no scheduler saw": (
        reading({}),
        "is not allocated; remove nodeName from the pod, so that the scheduler allocates it",
    ),
    "a claim of other drivers": (
        reading(allocated(results=[])),
        "has no allocation result of driver manager.nvidia.com",
    ),
    "more results than a claim has": (
        reading(allocated(results=[{"driver": "manager.nvidia.com"}] * 33)),
        "has 33 allocation results; at most 32 are allowed",
    ),
    "a GPU of a damaged claim": (
        beside(TRAINER, TRAINER, is_quarantined=True),
        f"request trainer: GPU {gpu_uuid(5)} counts as fully used by claim {OTHER.uid}, which is quarantined; delete the pods "
        "of that claim to release the GPU",
    ),
    "a GPU that is used in another way": (
        beside(TRAINER, replace(WHOLE, gpu_uuid=gpu_uuid(5))),
        f"request trainer: vgpu-5 cannot be prepared: GPU {gpu_uuid(5)} is in use as a whole: gpu-2 by claim {OTHER} request "
        "solver; it is released when the pods of that claim terminate",
    ),
    "a GPU with too little left": (
        beside(share(10, 40), share(10, 40)),
        "request trainer: vgpu-5 has a capacity of 81559Mi memory, but 81920Mi would be used; the pod starts when enough is "
        f"free; already in use: vgpu-5 (10 cores, 40960Mi) by claim {OTHER} request trainer",
    ),
    "a GPU of another stack": (
        among_stacks(OtherStack(name="x", sentence="a device plugin advertises x on this node", gpus=frozenset({gpu_uuid(5)}))),
        f"request trainer: GPU {gpu_uuid(5)} is unavailable to new claims: a device plugin advertises x on this node; {AGAIN}",
    ),
    "a GPU that was left to others": (
        among_stacks(owners=Owners(ours=GpuSelection(names=frozenset({"0"})))),
        f"request trainer: GPU {gpu_uuid(5)} is unavailable to new claims: this node does not publish it; {AGAIN}",
    ),
    "a GPU of device-plugin": (
        among_stacks(owners=Owners(device_plugins=GpuSelection(names=frozenset({"5"})))),
        f"request trainer: GPU {gpu_uuid(5)} is unavailable to new claims: this node advertises it as nvidia.com/gpu; {AGAIN}",
    ),
    "two containers on one request, without NRI": (
        without_nri(pod(consumer("train", "trainer"), consumer("serve", None))),
        f"containers serve and train of pod {POD} can run concurrently and share request trainer; {ONE_HOLDER}",
    ),
    "two containers that a third one joins, without NRI": (
        without_nri(
            pod(
                consumer("train", "trainer"),
                consumer("serve", "server"),
                consumer("all", None, kind=ContainerKind.INIT),
            )
        ),
        f"containers serve and train of pod {POD} can run concurrently, but other containers join their requests into one "
        "partition, covering requests server, trainer; without NRI its partitions are created at Prepare, one for all "
        "containers that share a request; do not use requests of both in another container",
    ),
    "two pods, without NRI": (
        without_nri(pod(consumer("train", "trainer")), ConsumerPod(pod=OTHER_POD, containers=(consumer("serve", "server"),))),
        f"pods {POD} and {OTHER_POD} use its vGPU requests; without NRI its partitions are created at Prepare, for one pod; use "
        "a separate claim for each pod (resourceClaimTemplateName)",
    ),
    "no container that uses the claim, without NRI": (
        without_nri(),
        "no container of the pods in its status.reservedFor refers to it; without NRI its partitions are created at Prepare, "
        "for those containers; name the claim in resources.claims of a container",
    ),
    "two claims in a container, without NRI": (
        beside_another_claim,
        f"cannot be prepared without NRI: container train of pod {POD} uses claim {OTHER} too, and without NRI a container can "
        "use only one vGPU claim; use one claim with several requests",
    ),
}

# What a container has beside its share. Each begins with the name of the container.
CONTAINERS: Mapping[str, tuple[Attempt, str]] = {
    "a grant of a claim that is not here": (
        lambda: create_check.granted_of(FACTS, CLAIM_UID, None),
        f"presents a grant of claim {CLAIM_UID}, which is not prepared on this node; {COPIED}",
    ),
    "an invented grant": (
        lambda: create_check.granted_of(
            replace(FACTS, grants=(replace(FACTS.grants[0], nonce=Nonce("0" * 32)),)), CLAIM_UID, RECORD
        ),
        f"grant 4e2893ec0fa33030 of claim {CLAIM} was not issued by Prepare; {COPIED}",
    ),
    "a grant of another container": (
        creating(replace(FACTS, devices=())),
        "presents a grant of request trainer but does not have its device /dev/nvidia5: the grant belongs to another container; "
        f"{COPIED}",
    ),
    "a grant that kubelet contradicts": (
        lambda: kubelet_listing.validate_listing(
            FACTS, [TRAINER], claim=CLAIM, listing=KubeletListing(containers={"train": frozenset()})
        ),
        f"presents a grant of request trainer of claim {CLAIM}, but kubelet does not list device node-a/vgpu-5 (share "
        f"8a2d4a8e-0c1b-4a55-8f5e-0f5b7b1e2c01) of that claim for it: the grant belongs to another container; {COPIED}",
    ),
    "a sandbox of another kind": (
        creating(replace(FACTS, runtime_handler="kata-qemu")),
        "runs under runtime handler 'kata-qemu', where its limits may not be enforced; "
        f"{UNLESS_INJECTED} choose another runtimeClassName; these handlers are allowed: the default one, nvidia*",
    ),
    "all privileges": (
        creating(PRIVILEGED),
        "is privileged (writable /sys, every device allowed): it could bypass its limits and modify the enforcement library of "
        f"other containers; {UNLESS_INJECTED} make it unprivileged, or ask an administrator to allow it: "
        "docs/operate/security.md#privileged-containers",
    ),
    "the privilege to mount": (
        lambda: container_rules.check_capabilities(FACTS, 1 << 21, SETTINGS),
        "has the capability SYS_ADMIN, with which it could bypass its limits and modify the enforcement library of other "
        f"containers; {UNLESS_INJECTED} remove it from securityContext.capabilities, or ask an administrator to allow it: "
        "docs/operate/security.md#privileged-containers",
    ),
    "another GPU": (
        creating(replace(FACTS, devices=(*FACTS.devices, gpu_node(3)))),
        "also sees /dev/nvidia3, for which it has no grant: the enforcement library terminates a process that sees a GPU "
        "without limits; move the whole GPU, MIG device or host path that adds this device to another container",
    ),
    "another GPU of an allowed privileged container": (
        lambda: create_check.check_container(
            replace(PRIVILEGED, devices=(*FACTS.devices, gpu_node(3))),
            [GrantedShares(record=RECORD, results=(TRAINER,))],
            settings=replace(SETTINGS, allows_privileged=True),
            inventory=INVENTORY,
        ),
        "is privileged, so it also sees /dev/nvidia3, for which it has no grant: the enforcement library terminates a process "
        "that sees a GPU without limits; make it unprivileged, or run it on a node with one GPU: "
        "docs/operate/security.md#privileged-containers",
    ),
    "a GPU that is gone": (
        creating(FACTS, inventory=replace(INVENTORY, gpus=())),
        f"GPU {gpu_uuid(5)} of request trainer is no longer on this node; {AGAIN}",
    ),
    "a read-only /tmp": (
        mounting("/tmp", option="ro"),
        f"mounts a read-only volume at /tmp, where the enforcement library writes; {UNLESS_INJECTED} make the volume writable",
    ),
    "a volume over the limits": (
        mounting("/etc"),
        "has a mount at '/etc', which would hide or replace the vGPU mount at /etc/vgpu-manager; "
        f"{UNLESS_INJECTED} choose another mountPath",
    ),
    "the node's own files": (
        mounting("/mnt", source="/etc"),
        "mounts host path '/etc', which exposes /etc/vgpu-manager: no container may access the node's vGPU, CDI or kubelet "
        f"plugin files; {UNLESS_INJECTED} remove the volume",
    ),
    "two containers on one request, with NRI": (
        holding_back(replace(OTHER_HOLDER, pod=BINDING.pod)),
        f"needs request trainer of claim {CLAIM}, which container other of pod {POD} holds; {ONE_HOLDER}",
    ),
    "two pods on one request, with NRI": (
        holding_back(OTHER_HOLDER),
        f"needs request trainer of claim {CLAIM}, which container other of pod {OTHER_POD} holds; only one container at a time "
        "may hold a vGPU request; give each pod its own claim with resourceClaimTemplateName instead of resourceClaimName",
    ),
    "a request that may still be held": (
        holding_back(OTHER_HOLDER, is_live=False, may_evict=False),
        "the runtime has not yet reported which containers are running; request trainer may still be held",
    ),
    "a container that was stopped": (
        holding_back(replace(BINDING, state=HolderState.STOPPED)),
        "(9f3d6c0e4b6a) was stopped; a new container is needed",
    ),
    "two claims that were prepared without NRI": (
        made_without_nri(EAGER, EAGER),
        f"uses claims {CLAIM} and {CLAIM}, which were prepared without NRI, where a container can use only one vGPU claim; use "
        "one claim with several requests",
    ),
    "a partition for others": (
        made_without_nri(GrantedShares(record=EAGER_RECORD, results=(SERVER,))),
        f"has request server of claim {CLAIM}, whose partition was created without NRI for serve, warm of pod {POD}; use a "
        "separate claim for this container",
    ),
    "claims of before and after NRI": (
        lambda: assigners.assigner_among(POD, FACTS.name, [EAGER, GrantedShares(record=RECORD, results=())]),
        f"mixes claims prepared with NRI (lazy) and without (eager): {CLAIM} (eager), {CLAIM} (lazy); delete the pod, so that "
        "all of them are prepared again",
    ),
    "a memory-only claim beside another": (
        lambda: assigners.assigner_among(
            POD,
            FACTS.name,
            [GrantedShares(record=replace(RECORD, enforcement=enforcement), results=()) for enforcement in Enforcement][:2],
        ),
        f"mixes memory-only shares with others: {CLAIM}, {CLAIM}; use one class for all of them",
    ),
    "claims of before and after client mode": (
        lambda: assigners.assigner_among(
            POD,
            FACTS.name,
            [
                GrantedShares(record=replace(RECORD, compatibility=mode), results=())
                for mode in (CompatibilityMode.CLIENT, CompatibilityMode.CGROUP_V2)
            ],
        ),
        f"uses claims with different process tracking modes: {CLAIM}, {CLAIM}; delete the pods of the older claim, so that it "
        "is prepared again",
    ),
    "limits that are hidden": (
        seeing("8:2 /evil /etc/vgpu-manager/config ro"),
        "/etc/vgpu-manager/config is not the expected vGPU mount, found ext4 8:2 /evil mounted at /etc/vgpu-manager/config: a "
        "symlink in the image or in a shared /tmp, or a volume mounted through one, redirects it; remove the symlink",
    ),
    "limits that can be written": (
        seeing(LIMITS.replace(" ro", " rw")),
        f"a volume makes the vGPU files at /etc/vgpu-manager/config writable; {UNLESS_INJECTED} remove the volume",
    ),
    "a library that cannot be mapped": (
        seeing(f"8:1 /limits {LIBRARY} ro,noexec", destination=LIBRARY),
        f"{LIBRARY} is mounted noexec, so the limits would not apply; remove hostUsers: false from the pod, or ask a cluster "
        "administrator to move the manager directory to a file system without noexec",
    ),
    "a volume among our files": (
        seeing(LIMITS, "8:2 /evil /etc/vgpu-manager/x rw"),
        "unexpected mount at /etc/vgpu-manager/x: ext4 8:2 /evil mounted at /etc/vgpu-manager/x; "
        f"{UNLESS_INJECTED} remove the volume",
    ),
    "the node's own files by a detour": (
        seeing(LIMITS, "8:1 /etc /mnt rw"),
        "ext4 8:1 /etc mounted at /mnt exposes the node's vGPU, CDI or kubelet plugin files, which no container may access; "
        f"{UNLESS_INJECTED} remove the volume",
    ),
    "a grant from another NRI plugin": (
        starting(replace(FACTS, grants=(*FACTS.grants, SERVER_GRANT))),
        f"has a grant of claim {CLAIM_UID} that it did not have when it was created. {OTHER_PLUGIN}",
    ),
    "a variable from another NRI plugin": (
        starting(FACTS, NVIDIA_VISIBLE_DEVICES="all"),
        f"NVIDIA_VISIBLE_DEVICES is 'all', but its limits need 'void'. {OTHER_PLUGIN}",
    ),
    "a huge table of mounts": (
        lambda: start_check.parse_mount_table(b" " * start_check.READ_BYTES, who=str(FACTS)),
        "has a mount table of more than 4 MiB, which exceeds dra-plugin's limit; use fewer volumes or shorter paths",
    ),
}

OTHERS: Mapping[str, tuple[Attempt, str]] = {
    "a claim that was made anew": (
        reading({}, uid=OTHER.uid),
        f"claim research/two-workers now has uid {OTHER.uid}, but kubelet requested {CLAIM_UID}: it was replaced; delete the pod",
    ),
    "a share of a GPU that was cut up since": (
        limited(IN_MIG_MODE),
        f"claim {CLAIM} request trainer: GPU {gpu_uuid(5)} is in MIG mode and cannot be shared; {AGAIN}",
    ),
    "a share of a GPU that lost its slot": (
        limited(IN_LAST_PLACE),
        f"claim {CLAIM} request trainer: GPU 16 of this node can no longer be shared, only 0 to 15 can; {AGAIN}",
    ),
    "a holder without a partition": (
        lambda: assigners.EAGER.limits(
            BINDING,
            [
                GrantedShares(
                    record=replace(EAGER_RECORD, eager=replace(eager.assignment_of(EAGER_RECORD), partitions=())),
                    results=(TRAINER,),
                )
            ],
            inventory=INVENTORY,
            ratios=Ratios(),
        ),
        f"container train of pod {POD}: request trainer of claim {CLAIM} has no partition; delete the pod",
    ),
}

ROWS = {
    **{name: (attempt, f"claim {CLAIM}", sentence) for name, (attempt, sentence) in CLAIMS.items()},
    **{name: (attempt, f"container train of pod {POD}", sentence) for name, (attempt, sentence) in CONTAINERS.items()},
    **{name: (attempt, "", sentence) for name, (attempt, sentence) in OTHERS.items()},
}


def rejected(attempt: Attempt) -> VgpuError:
    with pytest.raises(VgpuError) as rejection:
        attempt()
    return rejection.value


@pytest.mark.parametrize("situation", ROWS)
def test_rejection_tells_the_author_of_the_pod_what_to_do(situation: str) -> None:
    attempt, who, sentence = ROWS[situation]

    said = str(rejected(attempt))

    assert said in (f"{who} {sentence}", f"{who}: {sentence}", sentence)
    # Neither an option nor a feature gate: only the operator can set them.
    assert re.findall(r"(?<![\w-])--\w|feature gate|/readyz", sentence) == []


MODULES = (
    *(prepare, matching, sharing, occupancy, other_stacks, allocation, device_config, share_size),
    *(assigners, container_rules, create_check, eager, holding, kubelet_listing, limits, start_check),
)


_REJECTION = re.compile(r"type\(exc\)|(?!ValueError|AssertionError)[A-Z]")


def _raises(module: ModuleType) -> Iterator[range]:
    """Yields the lines of each statement that raises a rejection."""
    for node in ast.walk(ast.parse(inspect.getsource(module))):
        if isinstance(node, ast.Raise) and node.exc is not None and _REJECTION.match(ast.unparse(node.exc)):
            yield range(node.lineno, (node.end_lineno or node.lineno) + 1)


def _places(rejection: BaseException | None) -> Iterable[tuple[str, int]]:
    """Returns where a rejection was raised, and where its cause was."""
    while rejection is not None:
        traceback = rejection.__traceback__
        while traceback is not None:
            yield traceback.tb_frame.f_code.co_filename, traceback.tb_lineno
            traceback = traceback.tb_next
        rejection = rejection.__cause__


def test_every_rejection_of_these_modules_has_a_row() -> None:
    raised = {place for attempt, _, _ in ROWS.values() for place in _places(rejected(attempt))}

    missing = [
        f"{module.__name__}:{lines.start}"
        for module in MODULES
        for lines in _raises(module)
        if not any((module.__file__, line) in raised for line in lines)
    ]

    assert missing == []
