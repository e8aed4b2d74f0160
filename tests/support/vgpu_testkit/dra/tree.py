"""dra-plugin's state on a real claims/ tree: driver files, device nodes, /proc and cgroups are folders, the clock is set by hand.

The manager directory's host view is another path than its agent view, as on a node.
"""

import os
import platform
import struct
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from pathlib import Path, PurePosixPath
from typing import NoReturn

from vgpu_daemon.kernel.procfs import Procfs
from vgpu_dra.claims.hardware.devices import DeviceSetup
from vgpu_dra.claims.prepared import PreparedClaims
from vgpu_dra.partitions.driver_limits.support import DriverSupport
from vgpu_dra.partitions.node import NodeFacts
from vgpu_dra.partitions.operations import Partitions
from vgpu_dra.partitions.registration import EagerBindings
from vgpu_dra.tree.files import ClaimsTree
from vgpu_dra.tree.ledger import Ledger
from vgpu_dra.wiring import startup
from vgpu_dra.wiring.node_state import NodeState
from vgpu_gpus.driver_files import NodePaths
from vgpu_gpus.inventory import Inventory
from vgpu_gpus.watch import GpusUnknown
from vgpu_kube.allocation import AllocatedResult, Allocation
from vgpu_state import container_abi
from vgpu_state.claims import Binding, PodRef, PreparedGpu, PreparedResult, PreparedVgpu
from vgpu_state.container_abi import Library, Mount
from vgpu_state.errors import NotReady
from vgpu_state.ids import RuntimeId
from vgpu_state.layout import Layout
from vgpu_state.reader import ClaimsReader
from vgpu_testkit.dra.values import BOOT_ID, CDI_MOUNTS, CLAIM, HOST, INVENTORY, MIG, MIG_INVENTORY, SERVER, SETTINGS, TRAINER
from vgpu_testkit.node import external_library

FileState = tuple[int, int, bytes]


def elf(code: bytes, *, machine: str = platform.machine()) -> bytes:
    """A shared library with this code, for a machine as `uname -m` says it."""
    number = {"x86_64": 62, "aarch64": 183}[machine]
    sections_at = 64 + len(code)
    head = struct.pack("<7s9xHHI3QI6H", b"\x7fELF\2\1\1", 3, number, 1, 0, 0, sections_at, 0, 64, 56, 0, 64, 1, 0)
    return head + code + bytes(64)


def allocated(result: PreparedResult) -> AllocatedResult:
    consumed = result.consumed if isinstance(result, PreparedVgpu) else None
    return AllocatedResult(
        request=result.request,
        pool=result.pool,
        device=result.device,
        share_id=result.share_id,
        cores_percent=consumed.cores_percent if consumed else None,
        memory_bytes=consumed.memory_bytes if consumed else None,
        has_admin_access=isinstance(result, PreparedGpu) and result.has_admin_access,
    )


ALLOCATION = Allocation(claim=CLAIM, results=(allocated(TRAINER), allocated(SERVER)))


def _without_nvml(uuid: str) -> NoReturn:
    raise NotReady(f"the processes on GPU {uuid} cannot be listed without NVML")


@dataclass(kw_only=True)
class DraTree:
    """One node below `root`. `now_s` is the boot time that the state sees."""

    root: Path
    now_s: float = 1000.0
    inventory: Inventory | None = INVENTORY  # None until NVML has responded
    has_driver_limits: bool = False
    library: Library = Library.BUILTIN  # of the next dra-plugin that starts

    def __post_init__(self) -> None:
        self.agent = Layout(PurePosixPath(self.root / "manager"))
        self.cdi_dir = self.root / "cdi"
        self.dev_root = self.root / "dev"
        self.proc = self.root / "proc"
        self.cgroups = self.root / "cgroup"
        for directory in (self.dev_root, self.proc / "self", self.cgroups):
            directory.mkdir(parents=True)
        for name in (*(f"nvidia{i}" for i in range(8)), "nvidiactl", "nvidia-uvm", "nvidia-uvm-tools"):
            (self.dev_root / name).touch()
        libraries = self.root / "driver/usr/lib64"
        libraries.mkdir(parents=True)
        for name in ("libcuda.so", "libnvidia-ml.so"):
            (libraries / f"{name}.{INVENTORY.driver_version}").touch()
        (self.cgroups / "cgroup.procs").touch()
        (self.proc / "self" / "mountinfo").write_text("1 0 8:1 / / rw - ext4 /dev/sda1 rw\n")
        self.tree = ClaimsTree(self.agent, self.cdi_dir)
        self.tree.make_skeleton()
        self.tree.note_boot(BOOT_ID)
        self.reader = ClaimsReader(self.agent)
        self._begin(BOOT_ID)
        if self.library is Library.EXTERNAL:
            self.install_external_library()
        else:
            self.node.builtin.ensure_installed()

    def switch_to(self, library: Library) -> None:
        """dra-plugin restarts with this --library, and the installer of the external one has run."""
        if library is Library.EXTERNAL and not Path(self.agent.library).exists():
            self.install_external_library()
        self.library = library
        self.restart()

    def install_external_library(self) -> None:
        Path(self.agent.library).write_bytes(external_library.library())
        Path(self.agent.preload_list).write_text(f"{container_abi.LIBRARY}\n")
        Path(self.agent.device_client).touch(mode=0o755)

    def _begin(self, boot_id: str) -> None:
        """A process starts, which knows nothing yet."""
        paths = NodePaths(
            driver_root=self.root / "driver", host_driver_root=Path("/driver"), dev_root=self.dev_root, proc_root=self.proc
        )
        self.procfs = Procfs(proc_root=self.proc, cgroup_root=self.cgroups)
        support = DriverSupport(self.cgroups, is_enabled=self.has_driver_limits)
        self.node = NodeFacts(
            agent=self.agent,
            settings=replace(SETTINGS, library=self.library),
            paths=paths,
            boot_id=boot_id,
            inventory=self._known_gpus,
            driver_support=support,
            gpu_processes=_without_nvml,
            requires_nri=True,
        )
        self.ledger = Ledger()
        state = self._state(self.tree)
        self.holders = state.holders
        self.partitions = state.partitions
        self.synchronization = state.synchronization
        self.eager_bindings = state.eager_bindings
        self.claims = state.claims

    def _known_gpus(self) -> Inventory:
        if self.inventory is None:
            raise GpusUnknown("the GPUs of this node are not known")
        return self.inventory

    def _state(self, tree: ClaimsTree, *, procfs: Procfs | None = None, ledger: Ledger | None = None) -> NodeState:
        ledger = self.ledger if ledger is None else ledger
        return NodeState(
            self.node, tree, procfs or self.procfs, ledger, clock=lambda: self.now_s, hardware=DeviceSetup(ledger, None, None)
        )

    def restart(self, *, boot_id: str = BOOT_ID) -> None:
        """The process is another, which knows what it finds on disk. Raises what `startup.recover` does."""
        self._begin(boot_id)
        startup.recover(self.tree, self.reader, self.ledger, boot_id=boot_id, clock=lambda: self.now_s)

    def enter_mig_mode(self) -> None:
        """GPU 3 has one MIG device, with the kernel driver's files and nodes."""
        self.inventory = MIG_INVENTORY
        capabilities = self.proc / f"driver/nvidia/capabilities/gpu3/mig/gi{MIG.gpu_instance}"
        for path, minor in ((capabilities, 417), (capabilities / f"ci{MIG.compute_instance}", 418)):
            path.mkdir(parents=True)
            (path / "access").write_text(f"DeviceFileMinor: {minor}\nDeviceFileMode: 292\nDeviceFileModify: 1\n")
            node = self.dev_root / f"nvidia-caps/nvidia-cap{minor}"
            node.parent.mkdir(exist_ok=True)
            node.touch()

    def partitions_on(self, tree: ClaimsTree, procfs: Procfs | None = None) -> Partitions:
        """EnsurePartition and the others over another tree than the node's own, or another view of processes."""
        return self._state(tree, procfs=procfs).partitions

    def bindings_on(self, tree: ClaimsTree) -> EagerBindings:
        """BindPartition over another tree than the node's own."""
        return self._state(tree).eager_bindings

    def claims_on(self, files: ClaimsTree) -> PreparedClaims:
        """Prepare and Unprepare over files that fail."""
        return PreparedClaims(
            ledger=self.ledger,
            files=files,
            node=self.node,
            holders=self.holders,
            clock=lambda: self.now_s,
            hardware=DeviceSetup(self.ledger, None, None),
        )

    def claims_of(self, ledger: Ledger) -> PreparedClaims:
        """Prepare and Unprepare by what a successor of the process knows."""
        return self._state(self.tree, ledger=ledger).claims

    def run_container(self, runtime_id: RuntimeId, pod: PodRef, pids: Iterable[int], *, mounts: Iterable[Mount] = ()) -> None:
        """A cgroup of a container with these processes, whose mount table shows `mounts` (host view)."""
        path = f"/kubepods/burstable/pod{pod.uid}/{runtime_id}"
        directory = self.cgroups / path.lstrip("/")
        directory.mkdir(parents=True, exist_ok=True)
        (directory / "cgroup.procs").write_text("".join(f"{pid}\n" for pid in pids))
        for pid in pids:
            process = self.proc / str(pid)
            process.mkdir(exist_ok=True)
            (process / "cgroup").write_text(f"0::{path}\n")
            (process / "stat").write_text(f"{pid} (main) S {'0 ' * 18}1000 0\n")
            (process / "mountinfo").write_text(self.mount_table(mounts))

    def end_container(self, runtime_id: RuntimeId, pod: PodRef) -> None:
        """Its cgroup is gone."""
        directory = self.cgroups / "kubepods/burstable" / f"pod{pod.uid}" / runtime_id
        (directory / "cgroup.procs").unlink()
        directory.rmdir()

    def mount_table(self, mounts: Iterable[Mount]) -> str:
        """/proc/<pid>/mountinfo of a container with the driver and these mounts, later ones on top."""
        lines = ["10 1 0:9 / / rw - overlay overlay rw", "9 10 8:1 /driver/libcuda.so /usr/lib64/libcuda.so.1 ro - ext4 sda1 rw"]
        number_at = {"/": 10}
        for number, mount in enumerate(mounts, start=11):
            parent = number_at[max((place for place in number_at if mount.destination.startswith(place)), key=len)]
            number_at[mount.destination] = number
            if mount.type == "tmpfs":
                lines.append(f"{number} {parent} 0:{number} / {mount.destination.rstrip('/')} rw - tmpfs tmpfs rw")
            else:
                source = mount.source.replace(str(HOST.root), str(self.agent.root), 1)
                access = "rw" if "rw" in mount.options else "ro"
                lines.append(f"{number} {parent} 8:1 {source} {mount.destination} {access} - ext4 /dev/sda1 rw")
        return "\n".join(lines) + "\n"

    def container_mounts(self, adjustment: Iterable[Mount]) -> list[Mount]:
        """What the runtime mounts: the CDI edits, each replaced by the adjustment's mount at the same destination."""
        by_destination = {m.destination: m for m in CDI_MOUNTS}
        return list((by_destination | {m.destination: m for m in adjustment}).values())

    def binding(self) -> Binding:
        """The only binding on disk."""
        ((uid, name),) = [(uid, name) for uid in self.reader.claim_uids() for name in self.reader.partitions(uid)]
        found = self.reader.binding(uid, name)
        assert found is not None
        return found

    def snapshot(self) -> dict[str, FileState]:
        """Inode, mtime and content of everything under the manager and the CDI directory, by path.

        Without the registration sockets, which each dra-plugin recreates, and the states that were reported in Events.
        """
        return {
            entry.path.removeprefix(f"{self.root}/"): _file_state(entry)
            for top in (self.agent.root, self.cdi_dir)
            for entry in _entries_below(str(top), without=("registry", "reported"))
        }

    def files(self) -> list[str]:
        """Paths below claims/ and in the CDI directory, without the trash's content and the empty trash itself."""
        claims = str(self.agent.claims)
        below = [entry.path.removeprefix(f"{claims}/") for entry in _entries_below(claims)]
        kept = [p for p in below if p != ".trash" and not p.startswith(".trash/")]
        return sorted(kept + [f"cdi/{p.name}" for p in self.cdi_dir.iterdir()])


def _entries_below(directory: str, *, without: tuple[str, ...] = ()) -> Iterator[os.DirEntry[str]]:
    """Yields what `Path.rglob("*")` does, several times faster. Property tests walk the tree after each step."""
    try:
        entries = [entry for entry in os.scandir(directory) if entry.name not in without]
    except FileNotFoundError, NotADirectoryError, PermissionError:
        return
    for entry in entries:
        yield entry
        if entry.is_dir(follow_symlinks=False):
            yield from _entries_below(entry.path, without=without)


def _file_state(entry: os.DirEntry[str]) -> FileState:
    status = entry.stat(follow_symlinks=False)
    has_content = entry.is_file() and entry.stat().st_size  # only root can open a closed gate
    return status.st_ino, status.st_mtime_ns, Path(entry).read_bytes() if has_content else b""
