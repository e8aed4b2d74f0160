"""The catalog of the driver's files: which capability each one provides, and under which names programs open it.

Source: nvidia-container-toolkit, pkg/nvcdi and internal/discover. tests/nvidia compares the result with nvidia-ctk's.
"""

import platform
import re
from enum import StrEnum

from vgpu_state.errors import MalformedInput
from vgpu_state.ids import shown


class DriverCapability(StrEnum):
    """A part of the driver, named as in NVIDIA_DRIVER_CAPABILITIES.

    NVIDIA counts OPENCL and DAEMONS as compute or utility. They are separate here because a share's limits do not cover them.
    """

    COMPUTE = "compute"
    UTILITY = "utility"
    VIDEO = "video"
    GRAPHICS = "graphics"
    OPENCL = "opencl"
    DISPLAY = "display"
    DAEMONS = "daemons"


Capabilities = frozenset[DriverCapability]
WHOLE_DRIVER: Capabilities = frozenset(DriverCapability)
# An MPS server would own its clients' GPU memory and run their kernels, outside the accounting of the enforcement library.
_FOR_SHARES = WHOLE_DRIVER - {DriverCapability.DAEMONS}
# The enforcement library opens libcuda and NVML.
CUDA_ONLY: Capabilities = frozenset({DriverCapability.COMPUTE, DriverCapability.UTILITY})

# By the file's name up to ".so". A library that is not listed counts as compute, because a newer libcuda may depend on it.
_LIBRARY_CAPABILITIES = {
    DriverCapability.UTILITY: re.compile(r"libnvidia-(ml|cfg|nscq)"),
    DriverCapability.VIDEO: re.compile(r"libnvcuvid|libvdpau_nvidia|libnvidia-(encode|opticalflow)"),
    DriverCapability.OPENCL: re.compile(r"libnvidia-opencl"),
    DriverCapability.GRAPHICS: re.compile(
        r"libE?GL\w*_nvidia|libnvoptix|libnvidia-(e?gl.*|fbc|gtk.|ngx|present|rtcore|tls|vksc.*|vulkan.*|wayland.*)"
    ),
}
# The names that are needed even if the host has no link of that name. "{}" is the file's own name.
_LIBRARY_NAMES = {
    "libcuda": ("{}", "libcuda.so.1", "libcuda.so"),
    "libcudadebugger": ("libcudadebugger.so.1",),
    "libGLX_nvidia": ("libGLX_nvidia.so.0", "libGLX_indirect.so.0"),
    "libnvidia-allocator": ("libnvidia-allocator.so.1", "gbm/nvidia-drm_gbm.so"),
    "libnvidia-cfg": ("libnvidia-cfg.so.1",),
    "libnvidia-ml": ("{}", "libnvidia-ml.so.1"),
    "libnvidia-nvvm": ("{}", "libnvidia-nvvm.so.4"),
    "libnvidia-opencl": ("libnvidia-opencl.so.1",),
    "libnvidia-opticalflow": ("libnvidia-opticalflow.so.1", "libnvidia-opticalflow.so"),
    "libnvidia-ptxjitcompiler": ("libnvidia-ptxjitcompiler.so.1",),
    "libnvidia-vulkan-producer": ("{}", "libnvidia-vulkan-producer.so"),
    "libvdpau_nvidia": ("libvdpau_nvidia.so.1", "vdpau/libvdpau_nvidia.so.1"),
}
_OWN_VERSION = r"libnvidia-nvvm70\.so\.\d+|libnvidia-egl-(gbm|wayland2?|xcb|xlib)\.so\.\d+\.[\d.]+"
_SONAME = re.compile(r"[^/]+\.so\.\d+")

PROGRAMS = {
    "nvidia-smi": DriverCapability.UTILITY,
    "nvidia-debugdump": DriverCapability.UTILITY,
    **dict.fromkeys(
        ("nvidia-cuda-mps-control", "nvidia-cuda-mps-server", "nvidia-persistenced", "nvidia-imex", "nvidia-imex-ctl"),
        DriverCapability.DAEMONS,
    ),
}
OPTIX_DATA = "nvidia/nvoptix.bin"
_EGL_PLATFORMS = ("09_nvidia_wayland2", "10_nvidia_wayland", "15_nvidia_gbm", "20_nvidia_xcb", "20_nvidia_xlib")
_VULKAN = ("icd.d/nvidia_icd", f"icd.d/nvidia_icd.{platform.machine()}", "icd.d/nvidia_layers", "implicit_layer.d/nvidia_layers")
# The directory in the container, the file's path below it, and its capability.
CONFIG_FILES = (
    ("/etc", "OpenCL/vendors/nvidia.icd", DriverCapability.OPENCL),
    *(("/etc", f"vulkan/{name}.json", DriverCapability.GRAPHICS) for name in _VULKAN),
    ("/usr/share", "glvnd/egl_vendor.d/10_nvidia.json", DriverCapability.GRAPHICS),
    *(("/usr/share", f"egl/egl_external_platform.d/{name}.json", DriverCapability.GRAPHICS) for name in _EGL_PLATFORMS),
    ("/usr/share", OPTIX_DATA, DriverCapability.GRAPHICS),
)
FIRMWARE = re.compile(r"(gsp|ucodes).*\.bin")


def parse_share_capabilities(text: str) -> Capabilities:
    """The capabilities in a comma-separated list, or `all` that a share can have. compute and utility are always included.

    Raises:
        MalformedInput: a name is not a capability for shares.
    """
    names = [name.strip() for name in text.split(",")]
    if unknown := [name for name in names if name != "all" and name not in _FOR_SHARES]:
        raise MalformedInput(
            f"--share-driver-capabilities contains {shown(unknown[0])}; expected all, or a comma-separated list of "
            f"{', '.join(sorted(_FOR_SHARES))}"
        )
    return _FOR_SHARES if "all" in names else CUDA_ONLY | {DriverCapability(name) for name in names}


def library_pattern(version: str) -> re.Pattern[str]:
    """Matches the file names of the libraries of this driver version."""
    return re.compile(rf"lib.+\.so\.{re.escape(version)}|{_OWN_VERSION}")


def stem_of(library: str) -> str:
    return library.partition(".so")[0]


def capability_of(library: str) -> DriverCapability:
    matching = (capability for capability, pattern in _LIBRARY_CAPABILITIES.items() if pattern.fullmatch(stem_of(library)))
    return next(matching, DriverCapability.COMPUTE)


def names_of(library: str, links: list[str]) -> tuple[str, ...]:
    """The names under which programs open a library file. `links` are the names of the host's links to it."""
    names = [*(name.format(library) for name in _LIBRARY_NAMES.get(stem_of(library), ())), *links]
    if not any(map(_SONAME.fullmatch, names)):
        names.append(library)
    return tuple(dict.fromkeys(names))
