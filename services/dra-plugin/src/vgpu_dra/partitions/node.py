"""What Prepare and EnsurePartition need to know of this node: its boot, GPUs, driver files and the enforcement library."""

import os
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from vgpu_dra.library import cuda_forwarder, mounted_front
from vgpu_dra.library.builtin_files import BuiltinFiles
from vgpu_dra.library.hook_check import validate_hooks
from vgpu_dra.library.hook_watch import DriverFile, HookWatch
from vgpu_dra.partitions import library_set
from vgpu_dra.partitions.driver_limits.support import DriverSupport
from vgpu_dra.partitions.policy import share_edits, start_check
from vgpu_dra.preconditions.checks import Preconditions
from vgpu_dra.settings import NodeSettings
from vgpu_dra.tree import cdi_file
from vgpu_dra.tree.shared_lock import SharedLock
from vgpu_dra.tree.spec_content import ClaimSpec
from vgpu_gpus.driver.root import DriverRoots
from vgpu_gpus.driver_files import NodePaths, find_node_files, why_cuda_fails
from vgpu_gpus.edits import NodeFiles
from vgpu_gpus.inventory import Gpu, Inventory, needing_gpus
from vgpu_gpus.use import ProcessUsage
from vgpu_state.claims import ClaimRecord, Enforcement, PreparedHotplug, PreparedMig, PreparedResult
from vgpu_state.container_abi import Library, Mount
from vgpu_state.errors import NotReady, PreconditionFailed
from vgpu_state.ids import PartitionName
from vgpu_state.layout import Layout
from vgpu_state.mountinfo import MountEntry

# The processes on the GPU with this UUID. It may block for seconds, and raises NotReady if they are unknown.
GpuProcesses = Callable[[str], Sequence[ProcessUsage]]


class CudaMissing(PreconditionFailed):
    """Raised while no CUDA program can start on this node. After a boot, the missing files may appear within seconds."""


class NodeFacts:
    """This node's GPUs, driver files and enforcement library. Each call reads the disk; the GPU list comes from `inventory`."""

    def __init__(  # noqa: PLR0913 - all are keyword-only
        self,
        *,
        agent: Layout,
        settings: NodeSettings,
        paths: NodePaths,
        boot_id: str,
        inventory: Callable[[], Inventory],
        gpu_processes: GpuProcesses,
        driver_support: DriverSupport,
        requires_nri: bool,
    ) -> None:
        self._agent = agent
        self.settings = settings
        self.settings_lock = SharedLock()  # the ratios must not change between planning a claim and recording it
        self._paths = paths
        self._roots = DriverRoots()
        self.boot_id = boot_id
        self._inventory = inventory
        self.gpu_processes = gpu_processes
        self.driver_support = driver_support
        self._preconditions = Preconditions(
            agent=agent, settings=settings, proc_root=paths.proc_root, checks_starts=requires_nri, clock=time.monotonic
        )
        self.builtin = BuiltinFiles(agent)
        self.hooks = HookWatch(self._driver_to_validate, lambda driver: validate_hooks(self.builtin.built, driver=driver))
        self.note_runtime = self._preconditions.note_runtime
        self.labels = self._preconditions.labels

    def inventory(self) -> Inventory:
        """The GPUs of this node.

        Raises:
            NotReady: the GPUs have not been read yet.
        """
        return self._inventory()

    def claim_spec(self, record: ClaimRecord, inventory: Inventory) -> ClaimSpec | bytes:
        """The claim's CDI devices, for the driver files that the node has now. An extension has no driver, and its own spec.

        Raises:
            CudaMissing: a device node or a library that every program for CUDA needs is missing.
            PreconditionFailed: a GPU or MIG device of the claim is gone or has no device node.
            StorageFailed: the libcuda forwarder or front for shares cannot be written.
        """
        if record.extension is not None:
            return cdi_file.encode_companion_spec(record, host=self.settings.host)
        self._roots.drop_outdated()
        root_at = self._roots.at
        share_files = self._share_files(record, inventory) if record.vgpus else None
        has_only_shares = len(record.vgpus) == len(record.results)
        files = share_files if share_files and has_only_shares else find_node_files(inventory, self._paths, root_at=root_at)
        files = self._checked_files(record, files, inventory)
        if why := why_cuda_fails(inventory.driver_version, self._paths, root_at=root_at):
            raise CudaMissing(f"claim {record.claim}: {why}")
        edits = {result.grant.key: share_edits.device_edits(record, result, settings=self.settings) for result in record.vgpus}
        common = share_edits.common_edits(record, self.settings)
        mps = {} if self.settings.host_mps_root is None else cdi_file.mps_edits(record, self.settings.host_mps_root)
        repeated = share_edits.repeated_mounts(record, self.settings)
        return ClaimSpec(
            record=record, files=files, share_files=share_files or files, edits=edits, common=common, repeated=repeated, mps=mps
        )

    def settings_for(self, mounts: Iterable[Mount]) -> NodeSettings:
        """Returns the settings for a container whose specification has these mounts: with the library that it has."""
        return self._settings_with(share_edits.library_of(mounts, settings=self.settings))

    def settings_for_table(self, entries: Sequence[MountEntry], *, own_mounts: Sequence[MountEntry]) -> NodeSettings:
        """Returns the same for a container with this mount table. `own_mounts` is the table of this process."""
        paths = dict(zip(_without_links(str(self._agent.library_of(library)) for library in Library), Library, strict=True))
        files = {content: paths[path] for path, content in start_check.contents_of(own_mounts, paths).items()}
        return self._settings_with(start_check.library_in(entries, files) or self.settings.library)

    def device_path(self, gpu: Gpu) -> Path:
        """The GPU's device node, as this process sees it."""
        return (self._paths.dev_root / f"nvidia{gpu.minor}").resolve()

    def why_cuda_fails(self) -> str | None:
        """Why no program for CUDA can start on this node, and what to do. None if it can.

        Raises:
            NotReady: the GPUs have not been read yet.
        """
        return why_cuda_fails(self._inventory().driver_version, self._paths)

    @property
    def has_own_pids(self) -> bool:
        """As in `Inventory`. True while the GPUs are unknown, because an extra PID does less harm than a missing one."""
        try:
            return self._inventory().has_own_pids
        except NotReady:
            return True

    def check_limits(self) -> None:
        """Checks that this node can enforce the limits of a new share, or publishes no shares.

        Raises:
            PreconditionFailed, StorageFailed: as `check_library_set`, or the driver lacks something that the limits need.
            NotReady: the GPUs have not been read yet.
        """
        if not self.settings.has_shares:
            return
        if self.settings.is_memory_only:
            self._preconditions.check_runtime()
            self.driver_support.check_memory_only(self._inventory())
        else:
            self.check_library_set(self.settings.library)
            self._inventory().check_reports_memory()
        self.driver_support.check_regions(self._inventory())

    def check_enforceable(self, record: ClaimRecord, library: Library | None = None) -> None:
        """Checks that this node can still enforce the limits of the claim's shares, by default with the node's library.

        Raises:
            PreconditionFailed, StorageFailed: as `check_library_set`, or a memory-only claim lacks its feature gate.
        """
        if record.enforcement is not Enforcement.DRIVER:
            if record.vgpus:
                self.check_library_set(library or self.settings.library)
            return
        self._preconditions.check_runtime()
        if not self.driver_support.is_enabled:
            raise PreconditionFailed(
                f"claim {record.claim} has memory-only shares, but the feature gate DriverMemoryLimits is now disabled; add "
                "components/driver-memory-limits (Helm: components.driver-memory-limits=true), or delete the claim's pods"
            )

    def missing_for_driver_limits(self) -> Mapping[str, bool]:
        """For each requirement of memory limits in the kernel, whether this node lacks it. Empty while the GPUs are unknown."""
        try:
            return self.driver_support.missing(self._inventory())
        except NotReady:
            return {}

    def check_library_set(self, library: Library) -> None:
        """Checks that the enforcement library on this node reads our limits, and no container can start without it.

        Raises:
            PreconditionFailed, StorageFailed: as `BuiltinFiles`, `library_set.check` and `Preconditions`.
        """
        self._preconditions.check_runtime()
        if library is Library.BUILTIN:
            self.builtin.ensure_installed()
            if fault := self.hooks.fault:
                raise PreconditionFailed(fault)
        else:
            library_set.check(self._agent)
        self._preconditions.check_library_loads()

    def library_info(self, *, is_usable: bool) -> tuple[Library, str] | None:
        """Returns the node's library, and its SHA-256 if it `is_usable`. None if no new share needs one. Does no I/O."""
        settings = self.settings
        if not settings.has_shares or settings.is_memory_only:
            return None
        digest = self.builtin.digest if settings.library is Library.BUILTIN else library_set.accepted_digest()
        return settings.library, digest if is_usable else ""

    def ensure_labels(self, record: ClaimRecord, name: PartitionName) -> None:
        """Ensures that SELinux lets the partition's container use its files. Raises PreconditionFailed otherwise."""
        partition = self._agent.partition(record.claim.uid, name)
        if record.enforcement is Enforcement.DRIVER:
            self.labels.ensure_partition(partition)
        else:
            self.labels.ensure_limits(partition)

    def _driver_to_validate(self) -> DriverFile | None:
        if self.settings.library is not Library.BUILTIN or not self.settings.has_shares:
            return None
        version = self._inventory().driver_version
        self._roots.drop_outdated()
        path = self._find_driver(version)
        return None if path is None else DriverFile.at(path, version)

    def _find_driver(self, version: str) -> Path | None:
        relative = self._roots.at(self._paths.driver_root).find_library(f"libcuda.so.{version}")
        return None if relative is None else self._paths.driver_root / relative

    def _settings_with(self, library: Library) -> NodeSettings:
        settings = self.settings
        return settings if settings.library is library else replace(settings, library=library)

    def _share_files(self, record: ClaimRecord, inventory: Inventory) -> NodeFiles:
        library = None if record.enforcement is Enforcement.DRIVER else self.settings.library
        has_forwarder = library is Library.EXTERNAL
        capabilities, cached_dirs = self.settings.share_capabilities, [cuda_forwarder.CONTAINER_DIR] if has_forwarder else []
        files = find_node_files(inventory, self._paths, capabilities, cached_dirs=cached_dirs, root_at=self._roots.at)
        if files.hooks and has_forwarder:
            cuda_forwarder.ensure_forwarder(self._agent, inventory.driver_version)
        return self._with_front(files, inventory) if library is Library.BUILTIN else files

    def _with_front(self, files: NodeFiles, inventory: Inventory) -> NodeFiles:
        """The runtime may be able to mount a libcuda that this process cannot read. The preloaded library still limits it."""
        driver = self._find_driver(inventory.driver_version)
        if driver is None or not self.builtin.install_mounted_front(driver):
            return files
        return replace(files, libraries=mounted_front.plan_mounts(files.libraries, front=str(self.settings.host.mounted_front)))

    def _checked_files(self, record: ClaimRecord, files: NodeFiles, inventory: Inventory) -> NodeFiles:
        """Checks that `files` has the claim's device nodes, and returns it with a placeholder for each skipped GPU."""
        missing = {result.gpu_uuid for result in record.results} - files.node_by_gpu.keys()
        for result in needing_gpus(record.results, unavailable=missing):
            self._check_nodes(result, files, inventory, who=f"claim {record.claim}")
        # kubelet keeps the CDI ID of a skipped GPU, and CDI rejects a device without edits. All containers get this node.
        skipped = {result.gpu_uuid for result in record.results if not isinstance(result, PreparedHotplug)} & missing
        return replace(files, node_by_gpu=files.node_by_gpu | dict.fromkeys(skipped, self._paths.device_node("nvidiactl")))

    def _check_nodes(self, result: PreparedResult, files: NodeFiles, inventory: Inventory, *, who: str) -> None:
        gpu = inventory.gpu_of(result, who=who)
        where = f"{who} request {result.request}"
        if gpu.uuid not in files.node_by_gpu:
            raise PreconditionFailed(
                f"{where}: GPU {gpu.uuid} has no device node under {self._paths.dev_root}; run "
                f"`nvidia-modprobe -c={gpu.minor}` on the node as root"
            )
        if not isinstance(result, PreparedMig):
            return
        if not any(mig.uuid == result.mig_uuid for mig in gpu.mig_devices):
            raise PreconditionFailed(f"{where}: MIG device {result.mig_uuid} is no longer on GPU {gpu.uuid}")
        if result.mig_uuid not in files.caps_by_mig:
            raise PreconditionFailed(
                f"{where}: MIG device {result.mig_uuid} has no nvidia-cap nodes under {self._paths.dev_root}/nvidia-caps, or "
                f"{self._paths.proc_root} does not list them"
            )

    def private_paths(self) -> tuple[str, ...]:
        """The directories that no vGPU container may see, as this process sees them, without links."""
        host = str(self.settings.host.root)
        return _without_links(str(self._agent.root) if path == host else path for path in self.settings.private_paths)

    def agent_paths(self, host_paths: Iterable[str]) -> tuple[str, ...]:
        """Translates paths below the manager directory from the runtime's view to that of this process. Resolves links."""
        agent, host = str(self._agent.root), str(self.settings.host.root)
        return _without_links(agent + path.removeprefix(host) for path in host_paths)


def _without_links(paths: Iterable[str]) -> tuple[str, ...]:
    """Resolves the symlinks in each path. A directory that several paths share is resolved only once."""
    known: dict[str, str] = {}
    return tuple(_real_path(path, known) for path in paths)


def _real_path(path: str, known: dict[str, str]) -> str:
    if path not in known:
        parent, _, name = path.rpartition("/")
        if not parent or name in ("", ".", ".."):
            known[path] = os.path.realpath(path)
        else:
            resolved = f"{_real_path(parent, known).rstrip('/')}/{name}"
            known[path] = os.path.realpath(resolved) if os.path.islink(resolved) else resolved
    return known[path]
