"""The start hook: keeps a container from running on a runtime that ignores an NRI plugin's error for StartContainer. Pure.

The runtime runs an OCI startContainer hook inside the container, after NRI's StartContainer and before the container's command.
Ours is a program that only exits with 0. It becomes executable when dra-plugin has validated the start, so a container fails
whether it was rejected or never validated.

The hook is mounted directly below the root, under a name with the container's ID. An image or a volume cannot redirect or replace
it, because the runtime chooses that ID at random when it creates the container.
"""

import struct
from dataclasses import replace

from vgpu_dra.partitions.policy.assigner import PartitionLocation
from vgpu_state.container_abi import Mount
from vgpu_state.errors import PreconditionFailed
from vgpu_state.ids import RuntimeId
from vgpu_state.layout import Layout

# By machine: its number in an ELF header, and the instructions for exit_group(0).
_MACHINES = {
    "x86_64": (62, bytes.fromhex("b8e7000000 31ff 0f05")),  # mov eax, 231; xor edi, edi; syscall
    "aarch64": (183, struct.pack("<3I", 0xD2800BC8, 0xD2800000, 0xD4000001)),  # mov x8, #94; mov x0, #0; svc #0
}
_ADDRESS = 0x400000
_LARGEST_PAGE = 0x10000


def path_in_container(runtime_id: RuntimeId) -> str:
    """Returns the hook's path in the container. The name is descriptive, because it appears in the runtime's error."""
    return f"/.vgpu-start-approval-{runtime_id[:16]}"


def with_hook(placement: PartitionLocation, runtime_id: RuntimeId, *, host: Layout) -> PartitionLocation:
    """The placement, with the container's hook mounted."""
    source = host.start_hook(placement.claim_uid, placement.name, runtime_id)
    mount = Mount(destination=path_in_container(runtime_id), source=str(source))
    return replace(placement, adjustment=replace(placement.adjustment, mounts=(*placement.adjustment.mounts, mount)))


def program(machine: str) -> bytes:
    """A static executable that exits with 0. It needs nothing from the image, and nothing of the enforcement library.

    Source: elf(5).

    Raises:
        PreconditionFailed: the CPU architecture is unsupported. NVIDIA's driver does not exist for it either.
    """
    if machine not in _MACHINES:
        raise PreconditionFailed(f"shares on CRI-O need an x86_64 or aarch64 node, and this one is {machine}")
    number, code = _MACHINES[machine]
    code_at, executable, read_execute, read_write = 64 + 2 * 56, 2, 5, 6
    size = code_at + len(code)
    header = struct.pack("<16sHHI3Q4x3H6x", b"\x7fELF\2\1\1", executable, number, 1, _ADDRESS + code_at, 64, 0, 64, 56, 2)
    load = struct.pack("<II6Q", 1, read_execute, 0, _ADDRESS, _ADDRESS, size, size, _LARGEST_PAGE)
    stack = struct.pack("<II48x", 0x6474E551, read_write)  # without PT_GNU_STACK it may be executable, which SELinux denies
    return header + load + stack + code
