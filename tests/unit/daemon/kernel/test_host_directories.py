"""Which change of the host's directories a process in a container notices."""

from collections.abc import Sequence
from pathlib import Path
from unittest.mock import Mock

import pytest

from vgpu_daemon.kernel.host_directories import HostDirectories
from vgpu_state.mountinfo import MountEntry, parse_mountinfo

# As in the container of dra-plugin: /run/cdi is on the host's /run, the manager directory on its root.
AT_START = """\
100 90 0:50 / / rw - overlay overlay rw
101 100 0:25 /cdi /run/cdi rw - tmpfs tmpfs rw
102 100 8:1 /etc/vgpu-manager /etc/vgpu-manager rw - ext4 /dev/sda1 rw
"""
CDI, MANAGER = Path("/run/cdi"), Path("/etc/vgpu-manager")


class Mounts:
    def __init__(self, text: str) -> None:
        self.text = text

    def __call__(self) -> Sequence[MountEntry]:
        return parse_mountinfo(self.text)


def test_directories_that_stay_are_no_fault() -> None:
    assert HostDirectories(lambda: (CDI, MANAGER / "claims"), mounts=Mounts(AT_START)).fault() is None


@pytest.mark.parametrize("now", ["/cdi//deleted", "/cdi.old"])
def test_a_directory_that_was_removed_or_renamed_on_the_host_is_named(now: str) -> None:
    mounts = Mounts(AT_START)
    directories = HostDirectories(lambda: (CDI, MANAGER), mounts=mounts)

    mounts.text = AT_START.replace("/cdi /run/cdi", f"{now} /run/cdi")

    assert directories.fault() == (
        "/run/cdi: the host's directory was removed or renamed, and this container still has the old one; restart the container "
        "(kubelet does so by itself)"
    )


def test_a_path_below_a_directory_that_is_gone_is_gone_too() -> None:
    mounts = Mounts(AT_START)
    directories = HostDirectories(lambda: (MANAGER / "claims",), mounts=mounts)

    mounts.text = AT_START.replace("/etc/vgpu-manager /etc", "/etc/vgpu-manager//deleted /etc")

    assert (directories.fault() or "").startswith("/etc/vgpu-manager/claims: the host's directory was removed")


def test_a_directory_that_is_not_needed_now_may_go() -> None:
    mounts, needed = Mounts(AT_START), [MANAGER]
    directories = HostDirectories(lambda: needed, mounts=mounts)
    mounts.text = AT_START.replace("/cdi /run/cdi", "/cdi//deleted /run/cdi")
    assert directories.fault() is None

    needed.append(CDI)

    assert directories.fault() is not None


def test_a_new_mount_at_the_same_place_is_no_fault() -> None:
    """As when this process runs on the host itself, and another process mounts something there."""
    mounts = Mounts(AT_START)
    directories = HostDirectories(lambda: (CDI,), mounts=mounts)

    mounts.text = f"{AT_START}103 101 0:60 / /run/cdi rw - tmpfs tmpfs rw\n"

    assert directories.fault() is None


def test_mount_table_is_parsed_again_only_after_a_change(monkeypatch: pytest.MonkeyPatch) -> None:
    table = AT_START
    monkeypatch.setattr(Path, "read_text", lambda *_, **__: table)
    directories = HostDirectories(lambda: (CDI,))
    monkeypatch.setattr("vgpu_state.mountinfo.parse_mountinfo", parse := Mock(wraps=parse_mountinfo))
    assert (directories.fault(), parse.call_count) == (None, 0)

    table = AT_START.replace("/cdi /run/cdi", "/cdi//deleted /run/cdi")

    assert (directories.fault() or "").startswith("/run/cdi: the host's directory was removed")
