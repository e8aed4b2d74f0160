"""Which runtimes and SELinux settings leave a node without shares. Labels and mounts are those of the runtimes' sources."""

import contextlib
import errno
import os
import socket
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path, PurePosixPath

import pytest

from vgpu_daemon import run
from vgpu_daemon.kernel.selinux_context import parse_context
from vgpu_daemon.workers import Workers
from vgpu_dra.preconditions import label_watch, policy, selinux_child
from vgpu_dra.preconditions.checks import Preconditions
from vgpu_dra.preconditions.runtime import Runtime
from vgpu_simulator.polling import PATIENCE_S
from vgpu_state.container_abi import Library
from vgpu_state.errors import NotReady, PreconditionFailed
from vgpu_state.layout import Layout
from vgpu_state.mountinfo import parse_mountinfo
from vgpu_testkit.containerd.vgpu_node import until
from vgpu_testkit.dra.values import SETTINGS
from vgpu_testkit.host import runtimes
from vgpu_testkit.host.runtimes import SHARED, UNCONFINED, FileLabels

ETC = "system_u:object_r:etc_t:s0"
OWN = "system_u:system_r:container_t:s0"
PARTITION = "claims/c1/pod_main"
FILES = ("ld.so.preload", "libvgpu-control.so", "registry/device-client", "claims/.writer")


class Host:
    """A manager directory and a /proc."""

    def __init__(self, root: Path, monkeypatch: pytest.MonkeyPatch, library: Library = Library.EXTERNAL) -> None:
        self.proc, self.manager = root / "proc", root / "manager"
        self.now_s = 0.0
        self.labels = FileLabels(monkeypatch, ETC)
        for path in (*(self.manager / name for name in FILES), self.proc / "self/mountinfo", self.proc / "1/mountinfo"):
            path.parent.mkdir(parents=True, exist_ok=True)
            path.touch()
        agent, settings = Layout(PurePosixPath(self.manager)), replace(SETTINGS, library=library)
        self.preconditions = Preconditions(
            agent=agent, settings=settings, proc_root=self.proc, checks_starts=False, clock=lambda: self.now_s
        )

    def add(self, *names: str) -> list[Path]:
        paths = [self.manager / name for name in names]
        for path in paths:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.touch()
        return paths

    def unlabeled(self) -> list[str]:
        paths = (self.manager, *self.manager.rglob("*"))
        return sorted(str(path.relative_to(self.manager)) for path in paths if self.labels[path] != SHARED)


@pytest.fixture
def host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Host:
    """dra-plugin may not set labels."""
    host = Host(tmp_path, monkeypatch)
    host.labels.error = errno.EPERM
    return host


@pytest.fixture
def labeling(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Host]:
    """dra-plugin may set labels, SELinux is enforcing, and containerd confines pods."""
    host = Host(tmp_path, monkeypatch)
    runtimes.add_mounts(host.proc, "1", runtimes.LABELED_ROOTFS)
    with runtimes.enforcing_selinux(host.proc, UNCONFINED):
        yield host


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
    assert parse_context(text.encode()) is None


@pytest.mark.parametrize(
    ("own", "tenant"),
    [
        ("system_u:system_r:spc_t:s0-s0:c0.c1023\0", "system_u:system_r:container_t:s0"),
        ("unconfined_u:system_r:container_t:s0:c1,c2\0", "unconfined_u:system_r:container_t:s0"),
        ("system_u:system_r:spc_t\0", "system_u:system_r:container_t"),
    ],
)
def test_probe_keeps_user_and_role_and_has_no_categories(own: str, tenant: str) -> None:
    context = parse_context(own.encode())

    assert context is not None
    assert str(policy.tenant_context(context)) == tenant


@pytest.mark.parametrize("name", FILES)
@pytest.mark.parametrize("label", ["system_u:object_r:var_lib_t:s0", "system_u:object_r:container_file_t:s0:c1,c2"])
def test_each_file_needs_a_label_that_every_tenant_may_use(host: Host, name: str, label: str) -> None:
    host.labels.reset(SHARED)
    host.labels[host.manager / name] = label

    with runtimes.enforcing_selinux(host.proc, OWN), pytest.raises(PreconditionFailed) as raised:
        host.preconditions.check_library_loads()

    assert str(raised.value) == (
        f"SELinux is enforcing and containers cannot use /etc/vgpu-manager/{name} (label {label}), which shares need; "
        "dra-plugin cannot relabel it (Operation not permitted): run on this node: chcon -R -t container_file_t -l s0 "
        "/etc/vgpu-manager; see docs/operate/runtimes.md#selinux"
    )
    host.preconditions.check_runtime()  # a separate rule


@pytest.mark.parametrize("label", ["system_u:object_r:container_file_t:s0", "system_u:object_r:local_t:s0"])
def test_relabeling_takes_effect_at_once(host: Host, label: str) -> None:
    with runtimes.enforcing_selinux(host.proc, OWN):
        with pytest.raises(PreconditionFailed):
            host.preconditions.check_library_loads()

        host.labels.reset(label)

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
    runtimes.permissive_selinux(host.proc, OWN)
    host.preconditions.check_library_loads()

    with runtimes.enforcing_selinux(host.proc, OWN), pytest.raises(PreconditionFailed):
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
    runtimes.permissive_selinux(host.proc, OWN)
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


def test_whole_tree_of_500_claims_is_labeled_but_nothing_else_in_the_directory(labeling: Host) -> None:
    names = ("claim.json", "companion/active", "p/config/vgpu.config", "p/gates/nvidia0", "p/registry/device-client")
    labeling.add(*(f"claims/c{number}/{name}" for number in range(500) for name in names))
    labeling.add("skeleton/watcher/sm_util.config", "scratch/.vgpu_lock/lock", "health.json", "ssh/key")
    with socket.socket(socket.AF_UNIX) as listener, contextlib.chdir(labeling.manager / "claims/c7/p/registry"):
        listener.bind("socket.sock")

    first, second = labeling.preconditions.labels.restore(), labeling.preconditions.labels.restore()

    assert labeling.unlabeled() == ["health.json", "ssh", "ssh/key"]
    assert (first.changed, first.errors, second.changed) == (5514, {}, 0)


@pytest.mark.parametrize("link", ["skeleton", "claims/c1", "registry/socket.sock", "libvgpu-control.so", "claims"])
def test_no_symbolic_link_is_followed(labeling: Host, tmp_path: Path, link: str) -> None:
    outside = labeling.add("../outside/.writer", "../outside/pod_main/config/vgpu.config")
    if (path := labeling.manager / link).exists():
        path.rename(tmp_path / "replaced")
    path.symlink_to(tmp_path / "outside")

    labeling.preconditions.labels.restore()
    labeling.preconditions.labels.ensure_partition(labeling.manager / PARTITION)

    assert {labeling.labels[path] for path in (tmp_path / "outside", *outside, *(file.parent for file in outside))} == {ETC}


def test_check_of_the_library_labels_it_but_does_not_walk_the_claims(labeling: Host) -> None:
    labeling.add("claims/c1/claim.json", "skeleton/cuda/libcuda.so.615")

    labeling.preconditions.check_library_loads()

    assert labeling.unlabeled() == ["claims/c1", "claims/c1/claim.json"]


def test_start_labels_the_containers_own_partition(labeling: Host) -> None:
    labeling.add(f"{PARTITION}/config/vgpu.config", f"{PARTITION}/gates/nvidia0", "claims/c2/claim.json")

    labeling.preconditions.labels.ensure_partition(labeling.manager / PARTITION)

    assert labeling.unlabeled() == ["claims/c2", "claims/c2/claim.json"]


def test_start_does_not_wait_for_the_probe_of_a_prepare_call(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    host.add(f"{PARTITION}/config/vgpu.config")
    runtimes.permissive_selinux(host.proc, OWN)
    labels, both_probing = host.preconditions.labels, threading.Barrier(2, timeout=PATIENCE_S)

    def probe(*_: object) -> int:
        both_probing.wait()
        return selinux_child.ALLOWED

    monkeypatch.setattr(labels, "_probe", probe)
    with ThreadPoolExecutor() as threads:
        prepare = threads.submit(labels.ensure_library)
        labels.ensure_limits(host.manager / PARTITION)

    assert (prepare.exception(), both_probing.broken) == (None, False)


def test_start_is_rejected_if_the_limits_file_cannot_be_labeled(labeling: Host) -> None:
    (limits,) = labeling.add(f"{PARTITION}/config/vgpu.config")
    labeling.labels.reset(SHARED)
    labeling.labels[limits], labeling.labels.error = ETC, errno.EROFS

    with pytest.raises(PreconditionFailed, match=f"cannot use /etc/vgpu-manager/{PARTITION}/config/vgpu.config .*Read-only"):
        labeling.preconditions.labels.ensure_limits(labeling.manager / PARTITION)


@pytest.mark.parametrize(
    ("error", "remedy"),
    [
        (errno.EACCES, "(Permission denied): set seLinuxOptions of the vgpu-manager pod to type spc_t and level s0;"),
        (errno.EOPNOTSUPP, "(Operation not supported): set managerDir to a directory on a file system with labels,"),
    ],
)
def test_remedy_depends_on_why_labeling_fails_and_it_is_not_retried_at_once(labeling: Host, error: int, remedy: str) -> None:
    labeling.labels.error = error

    with pytest.raises(PreconditionFailed) as raised:
        labeling.preconditions.check_library_loads()
    attempts = labeling.labels.attempts
    with pytest.raises(PreconditionFailed):
        labeling.preconditions.check_library_loads()

    assert remedy in str(raised.value)
    assert labeling.labels.attempts == attempts


def test_remedy_without_a_labeling_error_names_another_program() -> None:
    assert policy.remedy(None, is_linked=False, manager_dir=PurePosixPath("/etc/vgpu-manager")).startswith("another program")


def test_only_a_file_on_a_noexec_mount_is_rejected() -> None:
    mounts = parse_mountinfo("2 1 8:1 / / rw - ext4 /dev/sda1 rw\n3 2 8:2 / /var rw,noexec - ext4 /dev/sda2 rw\n")

    with pytest.raises(PreconditionFailed, match=r"^/var/library.so is on the noexec mount /var,"):
        policy.check_executable(mounts, [PurePosixPath("/etc/library.so"), PurePosixPath("/var/library.so")])


def test_builtin_library_on_a_noexec_mount_is_a_fault(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    host = Host(tmp_path, monkeypatch, Library.BUILTIN)
    (host.proc / "1/mountinfo").write_text("2 1 8:1 / / rw - ext4 /dev/sda1 rw\n3 2 8:2 / /etc rw,noexec - ext4 /dev/sda2 rw\n")

    with pytest.raises(
        PreconditionFailed, match=r"^/etc/vgpu-manager/skeleton/builtin/libvgpu-control.so is on the noexec mount"
    ):
        host.preconditions.check_library_loads()


def test_builtin_library_is_labeled_and_so_is_the_external_one_of_running_containers(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    host = Host(tmp_path, monkeypatch, Library.BUILTIN)
    host.add("skeleton/builtin/libvgpu-control.so", "skeleton/front/cuda.so", "scratch/builtin/.vgpu_lock/vgpu_0.lock")
    runtimes.add_mounts(host.proc, "1", runtimes.LABELED_ROOTFS)

    with runtimes.enforcing_selinux(host.proc, UNCONFINED):
        host.preconditions.check_library_loads()

    assert host.unlabeled() == []


def test_library_behind_a_link_is_reported(labeling: Host, tmp_path: Path) -> None:
    library = labeling.manager / "libvgpu-control.so"
    library.symlink_to(library.rename(tmp_path / "elsewhere.so"))

    with pytest.raises(PreconditionFailed, match=r"libvgpu-control.so .* replace the link with the file or directory"):
        labeling.preconditions.check_library_loads()


@pytest.mark.parametrize(
    ("own", "mount", "label"),
    [
        ("system_u:system_r:control_t:s0:c1,c2", runtimes.LABELED_ROOTFS, "system_u:object_r:local_t:s0"),
        ("system_u:system_r:pod_t:s0", runtimes.PLAIN_ROOTFS, ETC),
        ("cri-containerd.apparmor.d (enforce)", runtimes.PLAIN_ROOTFS, ETC),
    ],
    ids=["bottlerocket", "talos", "apparmor"],
)
def test_nothing_is_labeled_where_tenants_need_no_label(host: Host, own: str, mount: str, label: str) -> None:
    host.add(f"{PARTITION}/config/vgpu.config")
    host.labels.reset(label)
    runtimes.add_mounts(host.proc, "1", mount)

    with runtimes.enforcing_selinux(host.proc, own):
        host.preconditions.labels.restore()
        host.preconditions.labels.ensure_partition(host.manager / PARTITION)
        host.preconditions.labels.ensure_limits(host.manager / PARTITION)

    assert host.labels.attempts == 0


def test_categories_of_dra_plugin_leave_no_shares_only_if_its_new_files_get_them(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def check(name: str, new_files: str) -> None:
        host = Host(tmp_path / name, monkeypatch)
        host.labels.reset(new_files)
        runtimes.add_mounts(host.proc, "1", runtimes.LABELED_ROOTFS)
        with runtimes.enforcing_selinux(host.proc, "system_u:system_r:spc_t:s0:c1,c2"):
            host.preconditions.check_library_loads()

    check("red-hat", SHARED)
    with pytest.raises(PreconditionFailed, match="its label system_u:system_r:spc_t:s0:c1,c2 has categories; set seLinuxOptions"):
        check("debian", f"{SHARED}:c1,c2")


async def test_watch_restores_the_labels_without_waiting_for_its_poll(labeling: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    labeling.add(f"{PARTITION}/config/vgpu.config")
    monkeypatch.setattr(label_watch, "_POLL_S", None)
    monkeypatch.setattr(label_watch, "_REPEAT_S", None)

    async with run.background_tasks({"labels": label_watch.serve(labeling.preconditions.labels, Workers())}):
        await until(lambda: labeling.unlabeled() == [], "the tree is labeled at the start")
        labeling.labels.reset(ETC)
        os.utime(labeling.manager / "libvgpu-control.so")  # the kernel reports this as it reports a new label

        await until(lambda: labeling.unlabeled() == [], "the labels are back")


async def test_watch_ends_on_a_node_without_selinux(host: Host) -> None:
    await label_watch.serve(host.preconditions.labels, Workers())

    assert host.labels.attempts == 0
