"""The mounts for Nix and for logins: who gets them, and that they neither stop a container nor weaken the start check."""

import errno
import os
import subprocess
from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path

import pytest

from vgpu_dra.partitions.policy.create_check import ContainerFacts
from vgpu_state.container_abi import Mount
from vgpu_state.errors import PreconditionFailed
from vgpu_testkit.dra.assigned import EAGER, LAZY, assigned, consumer, shown
from vgpu_testkit.dra.tree import ALLOCATION, DraTree
from vgpu_testkit.dra.values import HOST, RUNTIME_ID, SESSION

NIX, PROFILE = "/etc/ld-nix.so.preload", "/etc/profile.d/vgpu-manager.sh"


def container(node: DraTree, way: str = LAZY, volumes: Iterable[str] = ()) -> ContainerFacts:
    node.synchronization.synchronize(SESSION, [])
    record = node.claims.prepare(ALLOCATION, requested_at_s=1000.0, assignment=assigned(way, consumer("train", "trainer")))
    facts = shown(record, name="train", runtime_id=RUNTIME_ID, requests=("trainer",))
    return replace(facts, mounts=(*facts.mounts, *(Mount(destination=path, source="/srv/volume") for path in volumes)))


def given(node: DraTree, facts: ContainerFacts) -> dict[str, Mount]:
    return {mount.destination: mount for mount in (*facts.mounts, *node.partitions.ensure(facts, session=SESSION).mounts)}


def optional(mounts: dict[str, Mount]) -> list[str]:
    return [path for path in (NIX, PROFILE) if path in mounts and mounts[path].source != "/srv/volume"]


def start(node: DraTree, facts: ContainerFacts, mounts: Iterable[Mount]) -> bool:
    node.run_container(facts.runtime_id, facts.pod, [41], mounts=mounts)
    return node.partitions.record_start(facts.runtime_id, 41).is_started


@pytest.mark.parametrize(
    ("way", "volumes", "expected"),
    [
        (LAZY, [], [NIX, PROFILE]),
        (LAZY, ["/etc/profile.d/own.sh", "/etc/profile"], [NIX, PROFILE]),
        (LAZY, ["/etc//profile.d/"], [NIX]),
        (LAZY, [PROFILE, NIX], []),
        (EAGER, [], []),
    ],
)
def test_container_gets_them_where_it_has_no_volume_and_starts(
    node: DraTree, way: str, volumes: list[str], expected: list[str]
) -> None:
    facts = container(node, way, volumes)

    mounts = given(node, facts)

    assert (optional(mounts), start(node, facts, mounts.values())) == (expected, True)


def test_container_that_an_earlier_release_created_without_them_starts(node: DraTree) -> None:
    facts = container(node)
    mounts = given(node, facts)
    del mounts[NIX], mounts[PROFILE]

    assert start(node, facts, mounts.values())


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"options": ("rw", "bind")}, "exposes the node's vGPU"),
        ({"destination": "/etc/vgpu-manager/config/vgpu.config"}, "unexpected mount"),
        ({"destination": "/etc/vgpu-manager/driver/libvgpu-control.so"}, "is not the expected vGPU mount"),
        ({"source": str(HOST.claims)}, "exposes the node's vGPU"),
    ],
)
@pytest.mark.parametrize("path", [NIX, PROFILE])
def test_they_may_not_be_writable_cover_our_files_or_show_others(node: DraTree, path: str, change: dict, message: str) -> None:
    facts = container(node)
    mounts = given(node, facts)
    changed = replace(mounts.pop(path), **change)

    with pytest.raises(PreconditionFailed, match=message):
        start(node, facts, (mounts | {changed.destination: changed}).values())


@pytest.mark.parametrize(
    ("device_client", "settings"),
    [(b"", []), (b"program", ["CUDA_SM_SHARED_BUCKET=TRUE"])],
    ids=["built-in library: an empty mount point", "external library"],
)
def test_profile_sets_what_a_login_has_dropped_and_keeps_the_rest(
    node: DraTree, device_client: bytes, settings: list[str]
) -> None:
    Path(node.agent.login_profile).write_text("exit 1  # of another release\n")
    node.tree.make_skeleton()
    Path(node.agent.device_client).write_bytes(device_client)
    profile = Path(node.agent.login_profile).read_text().replace("/etc/vgpu-manager", str(node.agent.root))

    script = f"set -eu; {profile} exec /usr/bin/env -u PWD"
    printed = subprocess.check_output(["/bin/sh", "-c", script], env={"OMP_TOOL": "enabled"}, text=True)

    assert sorted(printed.split()) == [*settings, "OMP_TOOL=enabled", "TRITON_LIBCUDA_PATH=/usr/lib64"]


def test_full_disk_leaves_containers_without_the_profile_until_the_next_start(
    node: DraTree, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(*_: object, **__: object) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    facts = container(node)
    Path(node.agent.login_profile).unlink()
    with monkeypatch.context() as full:
        full.setattr(os, "write", fail)
        node.tree.make_skeleton()
    while_full = optional(given(node, facts))

    node.tree.make_skeleton()

    assert (while_full, optional(given(node, facts))) == ([NIX], [NIX, PROFILE])
