"""Finds the NVIDIA Container Toolkit's nvidia-cdi-hook, and builds the CDI hooks that call it.

Source: nvidia-container-toolkit, internal/discover/hooks.go.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import lru_cache
from pathlib import Path

import structlog

from vgpu_gpus.driver.root import PROGRAM_SEARCH, DriverRoot
from vgpu_gpus.edits import CdiHook
from vgpu_gpus.inventory import Inventory
from vgpu_state.errors import MalformedInput
from vgpu_state.ids import shown

_log = structlog.get_logger()

ALL_HOOKS = "all"
_PROGRAM = "nvidia-cdi-hook"
_SEARCH = ("usr/local/nvidia/toolkit", *PROGRAM_SEARCH)
_CUDA_COMPAT = "enable-cuda-compat"
_LDCACHE = "update-ldcache"
_DEVICE_NODES = "disable-device-node-modification"
_PROFILE = "update-application-profile"
_DEBUG_VARIABLE = "NVIDIA_CTK_DEBUG"  # added in 1.17.8
# On these brands a forward-compatibility libcuda fails with CUDA_ERROR_COMPAT_NOT_SUPPORTED_ON_DEVICE, where the host's may work.
# NVIDIA's hook compares only versions.
_CONSUMER_BRANDS = ("GeForce", "Titan")


@dataclass(frozen=True, slots=True, kw_only=True)
class ToolkitSettings:
    """Where to find the toolkit, and which of its hooks are disabled.

    `directory` has the same path here and on the host. Without it, the toolkit is searched below the driver root.
    """

    directory: Path | None = None
    disabled_hooks: frozenset[str] = frozenset()


DEFAULT_TOOLKIT = ToolkitSettings()


@dataclass(frozen=True, slots=True, kw_only=True)
class Toolkit:
    """The path of nvidia-cdi-hook on the host, and the hooks that it supports and that are enabled."""

    program: Path
    hook_names: frozenset[str]

    @property
    def updates_loader_cache(self) -> bool:
        """Whether a hook adds the driver to the container's ld.so.cache."""
        return _LDCACHE in self.hook_names

    def hooks(self, inventory: Inventory, library_dirs: Sequence[str]) -> tuple[CdiHook, ...]:
        """The hooks of one container, in the order in which they must run."""
        arguments = {
            _CUDA_COMPAT: [f"--host-driver-version={inventory.driver_version}"],
            _LDCACHE: [word for directory in library_dirs for word in ("--folder", directory)],
            _DEVICE_NODES: [],
            _PROFILE: [],
        }
        if any((gpu.traits.brand or "").startswith(_CONSUMER_BRANDS) for gpu in inventory.gpus):
            del arguments[_CUDA_COMPAT]
        return tuple(
            # A hook without an environment of its own inherits the container's, LD_PRELOAD included (CVE-2025-23266).
            CdiHook(path=str(self.program), args=(_PROGRAM, name, *args), env=(f"{_DEBUG_VARIABLE}=false",))
            for name, args in arguments.items()
            if name in self.hook_names
        )


def parse_toolkit_dir(text: str, *, disabled_hooks: str = "") -> ToolkitSettings:
    """The settings for a value of --toolkit-dir. `disabled_hooks` is a comma-separated list.

    Raises:
        MalformedInput: it is not empty, `none` or an absolute path.
    """
    if text == "none":
        return ToolkitSettings(disabled_hooks=frozenset({ALL_HOOKS}))
    if text and not text.startswith("/"):
        raise MalformedInput(f"--toolkit-dir is {shown(text)}; expected an absolute path, none, or an empty value")
    return ToolkitSettings(
        directory=Path(text) if text else None, disabled_hooks=frozenset(disabled_hooks.replace(",", " ").split())
    )


def find_toolkit(settings: ToolkitSettings, root: DriverRoot, *, driver_root: Path, host_driver_root: Path) -> Toolkit | None:
    """The installed toolkit. None if it is missing, disabled, or older than 1.17.8. `root` searches `driver_root`.

    Hooks run as root on the files of a tenant's image, and older ones can be made to write to the host (CVE-2025-23267).
    """
    if ALL_HOOKS in settings.disabled_hooks:
        return None
    installed = (path for directory in _SEARCH if (path := root.resolve(f"{directory}/{_PROGRAM}")))
    candidates = [(driver_root / path, host_driver_root / path) for path in installed]
    if settings.directory is not None:
        candidates = [(settings.directory / _PROGRAM, settings.directory / _PROGRAM)]
    for program, host_program in candidates:
        if supported := _supported_hooks(program):
            return Toolkit(program=host_program, hook_names=supported - settings.disabled_hooks)
    return None


def _supported_hooks(program: Path) -> frozenset[str]:
    # Some versions of the GPU Operator install a shell script that runs <name>.real.
    wrapped = program.with_suffix(".real")
    try:
        binary = wrapped if wrapped.exists() and program.exists() else program
        status = binary.stat()
        return _hook_names_in(binary, (status.st_ino, status.st_size, status.st_mtime_ns))
    except OSError:
        return frozenset()


@lru_cache(maxsize=4)
def _hook_names_in(binary: Path, _identity: tuple[int, int, int]) -> frozenset[str]:
    """Returns the hooks that the program supports.

    Reads the program instead of running it: it is linked against the host's libc, which our image may not match.
    """
    content = binary.read_bytes()
    if _DEBUG_VARIABLE.encode() not in content:
        _log.warning("toolkit hooks not used", reason=f"{binary} is older than 1.17.8; upgrade the NVIDIA Container Toolkit")
        return frozenset()
    return frozenset(name for name in (_CUDA_COMPAT, _LDCACHE, _DEVICE_NODES, _PROFILE) if name.encode() in content)
