"""Which runtimes and SELinux settings leave a node without shares. Labels and mounts are those of the runtimes' sources."""

from __future__ import annotations

import errno
import os
import sys
from pathlib import Path, PurePosixPath

import pytest

from vgpu_dra._preconditions import policy
from vgpu_dra._preconditions.checks import Preconditions
from vgpu_dra._preconditions.runtime import Runtime
from vgpu_state.errors import NotReady, PreconditionFailed
from vgpu_state.layout import Layout
from vgpu_state.mountinfo import parse_mountinfo
from vgpu_testkit.host import runtimes
from vgpu_testkit.host.runtimes import CONFINED, UNCONFINED

FILES = ("ld.so.preload", "libvgpu-control.so", "registry/device-client", "claims/.writer")


class Host:
    """A manager directory and a /proc. Labels are faked at the system call, because only root could set them."""

    def __init__(self, root: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.proc, self.manager = root / "proc", root / "manager"
        self.now_s = 0.0
        self.labels = dict.fromkeys(FILES, "system_u:object_r:etc_t:s0")
        for path in (*(self.manager / name for name in FILES), self.proc / "self/mountinfo", self.proc / "1/mountinfo"):
            path.parent.mkdir(parents=True, exist_ok=True)
            path.touch()
        monkeypatch.setattr(os, "getxattr", self._getxattr)
        agent, host = Layout(PurePosixPath(self.manager)), Layout(PurePosixPath("/etc/vgpu-manager"))
        self.preconditions = Preconditions(
            agent=agent, host=host, proc_root=self.proc, checks_starts=False, clock=lambda: self.now_s
        )

    def _getxattr(self, path: PurePosixPath, name: str) -> bytes:
        assert name == "security.selinux"
        if (label := self.labels.get(str(path.relative_to(self.manager)))) is None:
            raise OSError(errno.ENODATA, os.strerror(errno.ENODATA))
        return f"{label}\0".encode()


@pytest.fixture
def host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Host:
    return Host(tmp_path, monkeypatch)


@pytest.mark.parametrize(
    ("mounts", "name"),
    [((runtimes.CONTAINERENV, runtimes.ETC_HOSTS), "cri-o"), ((runtimes.CONTAINERENV,), ""), ((runtimes.ETC_HOSTS,), "")],
    ids=["cri-o", "podman", "containerd"],
)
def test_cri_o_is_recognized_by_the_mounts_of_our_own_container(mounts: tuple[str, ...], name: str) -> None:
    assert policy.runtime_of(parse_mountinfo("".join(f"9 1 {mount}\n" for mount in mounts))) == name


@pytest.mark.parametrize(
    "text", ["", "kernel\0", "unconfined\n", "cri-containerd.apparmor.d (enforce)\n", ":lxd:a:b (enforce)\n"]
)
def test_other_text_is_not_an_selinux_label(text: str) -> None:
    assert policy.parse_context(text.encode()) is None


@pytest.mark.parametrize(
    ("own", "tenant"),
    [
        ("system_u:system_r:spc_t:s0-s0:c0.c1023\0", "system_u:system_r:container_t:s0"),
        ("unconfined_u:system_r:container_t:s0:c1,c2\0", "unconfined_u:system_r:container_t:s0"),
        ("system_u:system_r:spc_t\0", "system_u:system_r:container_t"),
    ],
)
def test_probe_keeps_user_and_role_and_has_no_categories(own: str, tenant: str) -> None:
    context = policy.parse_context(own.encode())

    assert context is not None
    assert str(policy.tenant_context(context)) == tenant


@pytest.mark.parametrize("name", FILES)
@pytest.mark.parametrize("label", ["system_u:object_r:var_lib_t:s0", "system_u:object_r:container_file_t:s0:c1,c2"])
def test_each_file_needs_a_label_that_every_tenant_may_use(host: Host, name: str, label: str) -> None:
    host.labels = {**dict.fromkeys(FILES, "system_u:object_r:container_file_t:s0"), name: label}

    with runtimes.enforcing_selinux(host.proc, CONFINED), pytest.raises(PreconditionFailed) as raised:
        host.preconditions.check_library_loads()

    assert str(raised.value) == (
        f"SELinux is enforcing and containers cannot use /etc/vgpu-manager/{name} (label {label}), so they would run without "
        "limits; run on this node: chcon -R -t container_file_t -l s0 /etc/vgpu-manager; see "
        "docs/operate/troubleshooting.md#a-node-cannot-enforce-limits"
    )
    host.preconditions.check_runtime()  # a separate rule


@pytest.mark.parametrize("label", ["system_u:object_r:container_file_t:s0", "system_u:object_r:local_t:s0"])
def test_relabeling_takes_effect_at_once(host: Host, label: str) -> None:
    with runtimes.enforcing_selinux(host.proc, CONFINED):
        with pytest.raises(PreconditionFailed):
            host.preconditions.check_library_loads()

        host.labels = dict.fromkeys(FILES, label)

        host.preconditions.check_library_loads()


def test_enforcing_selinux_is_harmless_until_containerd_confines_pods(host: Host) -> None:
    runtimes.add_mounts(host.proc, "1", runtimes.PLAIN_ROOTFS, runtimes.PODMAN_ROOTFS)
    with runtimes.enforcing_selinux(host.proc, UNCONFINED):
        host.preconditions.check_library_loads()

        runtimes.add_mounts(host.proc, "1", runtimes.LABELED_ROOTFS)

        with pytest.raises(PreconditionFailed, match="SELinux is enforcing"):
            host.preconditions.check_library_loads()


def test_cri_o_confines_tenants_although_dra_plugin_is_unconfined(host: Host) -> None:
    host.preconditions.note_runtime(Runtime(name="cri-o", version="1.36.3"))

    with runtimes.enforcing_selinux(host.proc, UNCONFINED), pytest.raises(PreconditionFailed, match="SELinux is enforcing"):
        host.preconditions.check_library_loads()


def test_switch_to_enforcing_is_seen_at_once_and_the_switch_back_after_30_s(host: Host) -> None:
    runtimes.permissive_selinux(host.proc, CONFINED)
    host.preconditions.check_library_loads()

    with runtimes.enforcing_selinux(host.proc, CONFINED), pytest.raises(PreconditionFailed):
        host.preconditions.check_library_loads()

    host.now_s = 29.9
    with pytest.raises(PreconditionFailed):
        host.preconditions.check_library_loads()
    host.now_s = 30.0
    host.preconditions.check_library_loads()


@pytest.mark.parametrize(
    ("program", "message"),
    [("exit 21", "cannot use /etc/vgpu-manager/libvgpu-control.so"), ("kill -9 $$", "cannot test .*: exit status -9")],
)
def test_probe_that_is_denied_a_file_or_dies_leaves_no_shares(
    host: Host, monkeypatch: pytest.MonkeyPatch, tmp_path: Path, program: str, message: str
) -> None:
    runtimes.permissive_selinux(host.proc, CONFINED)
    (tmp_path / "python").write_text(f"#!/bin/sh\n{program}\n")
    (tmp_path / "python").chmod(0o755)
    monkeypatch.setattr(sys, "executable", str(tmp_path / "python"))

    with pytest.raises(PreconditionFailed, match=message):
        host.preconditions.check_library_loads()


@pytest.mark.parametrize("name", ["self/mountinfo", "1/mountinfo", "self/attr/current"])
def test_failed_read_is_not_taken_for_a_passed_check(host: Host, name: str) -> None:
    runtimes.permissive_selinux(host.proc, UNCONFINED)
    file = host.proc / name
    file.unlink(missing_ok=True)
    file.symlink_to("/proc/self/mem")  # reading its first byte fails with EIO

    with pytest.raises(NotReady, match=f"{name}: Input/output error"):
        host.preconditions.check_library_loads()
    file.unlink()
    host.preconditions.check_library_loads()
