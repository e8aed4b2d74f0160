"""Which files of the external library can enforce a container's limits. The bytes of the library are those of real builds."""

import struct
from pathlib import Path

import pytest

from vgpu_state.container_abi import Library
from vgpu_state.errors import PreconditionFailed
from vgpu_state.files.library import validate_library
from vgpu_testkit.dra.tree import DraTree, elf
from vgpu_testkit.messages import Mentions
from vgpu_testkit.node import external_library

NEEDED = (
    "install the library of vgpu-manager, built after 2026-07-29: add components/library-set "
    "(Helm: librarySet.image=IMAGE), or see docs/operate/enforcement-library.md"
)
# mov w3, #0x4346; ldr; movk w3, #0x5647, lsl #16
ARM = struct.pack("<III", 0x528868C3, 0xB9400001, 0x72AAC8E3)
X86 = b"\x81\x38FCGV"  # cmpl $0x56474346, (%rax)


@pytest.fixture
def node(tmp_path: Path) -> DraTree:
    return DraTree(root=tmp_path, library=Library.EXTERNAL)


def rejected(node: DraTree) -> str:
    with pytest.raises(PreconditionFailed) as rejection:
        node.node.check_library_set(Library.EXTERNAL)
    return str(rejection.value)


def install(node: DraTree, content: bytes) -> None:
    """As an update does: the new file takes the place of the old one."""
    new = Path(f"{node.agent.library}.new")
    new.write_bytes(content)
    new.rename(node.agent.library)


@pytest.mark.parametrize(("machine", "code"), [("x86_64", X86), ("aarch64", ARM), ("riscv64", b"")])
def test_magic_number_of_the_limits_file_is_recognized(machine: str, code: bytes) -> None:
    assert validate_library(elf(code, machine="x86_64" if machine == "riscv64" else machine), machine=machine) is None


def test_library_with_our_magic_number_and_another_layout_is_rejected_until_it_is_replaced(node: DraTree) -> None:
    install(node, external_library.edited(*external_library.OTHER_LAYOUT))

    assert "header mismatch" in rejected(node)

    install(node, external_library.library())
    node.node.check_library_set(Library.EXTERNAL)


@pytest.mark.parametrize(
    ("content", "words"),
    [
        (b"", "is corrupt"),
        (elf(X86, machine="x86_64")[:-1], "is corrupt"),  # a copy that was broken off: its end is missing
        (b"#!/bin/sh\n" + bytes(100), "is corrupt"),
        (elf(ARM, machine="aarch64"), "is not built for this architecture (x86_64)"),
        (elf(b"last year's", machine="x86_64"), "is too old for this driver's limits file format, and would ignore the limits"),
    ],
)
def test_library_that_would_let_a_container_use_the_whole_gpu_is_rejected(
    node: DraTree, content: bytes, words: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    node.node.check_library_set(Library.EXTERNAL)
    monkeypatch.setattr("platform.machine", lambda: "x86_64")

    install(node, content)

    assert rejected(node) == f"{node.agent.library} {words}; {NEEDED}"


def test_old_library_for_arm_is_rejected(node: DraTree, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("platform.machine", lambda: "aarch64")
    install(node, elf(ARM[:8], machine="aarch64"))  # another number with the same lower half

    assert rejected(node) == Mentions("too old")


def test_preload_list_that_names_another_library_is_rejected(node: DraTree) -> None:
    Path(node.agent.preload_list).write_text("/usr/lib/libjemalloc.so\n")

    assert rejected(node) == (
        f"{node.agent.preload_list} does not list /etc/vgpu-manager/driver/libvgpu-control.so, so no program would load it; "
        f"{NEEDED}"
    )


@pytest.mark.parametrize("file", ["libvgpu-control.so", "ld.so.preload", "registry/device-client"])
@pytest.mark.parametrize("mode", [0o700, 0o705, 0o055])
def test_file_that_some_user_cannot_use_is_rejected(node: DraTree, file: str, mode: int) -> None:
    """That user's loader would continue without it. A container without runAsGroup has root's group."""
    path = Path(node.agent.root) / file
    path.chmod(mode)

    assert rejected(node) == f"{path} is not accessible to all users; run on this node: chmod 0755 {path}"
