"""Explains a container that fails at its first CUDA call, because of its node's NVIDIA driver or of a signal.

Nothing checks an image's NVIDIA_REQUIRE_CUDA before it starts, so only the log shows that the driver is too old.
"""

import re
from collections.abc import Iterator
from contextlib import suppress

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kubectl.explain.scheduled.memory.out_of_memory import container_status, read_log
from vgpu_kubectl.installation import driver
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.messages.explanation import Explanation
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import ApiFailed

# Source: CUDA's errors 35, 222 and 804, by their texts and names; PyTorch c10/cuda/CUDAFunctions.cpp.
_TOO_OLD = re.compile(
    r"CUDA driver version is insufficient|cudaErrorInsufficientDriver|NVIDIA driver on your system is too old"
    r"|PTX was compiled with an unsupported toolchain|CUDA_ERROR_UNSUPPORTED_PTX_VERSION|cudaErrorUnsupportedPtxVersion"
    r"|forward compatibility was attempted on non supported HW|COMPAT_NOT_SUPPORTED_ON_DEVICE|cudaErrorCompatNotSupportedOnDevice"
)
# CUDA's error 803.
_OTHER_LIBCUDA = re.compile(r"unsupported display driver / cuda driver combination|SYSTEM_DRIVER_MISMATCH|SystemDriverMismatch")
# Source: vgpu-manager library/src/register.c, which treats any error of waitpid as fatal. Python's handlers lack SA_RESTART,
# so their signals interrupt it. Ray's workers ignore SIGCHLD with kill_child_processes_on_worker_exit_with_raylet_subreaper.
_WAIT_FAILED = re.compile(r"waitpid failed, error (No child process|Interrupted system call)")
_LINES = 100


def explain_old_driver(api: Api, pod: Document) -> Iterator[Explanation]:
    """Yields a message for each failed container with a claim whose image does not suit the driver."""
    for container in fields.containers(pod):
        name, node = container["name"], pod["spec"].get("nodeName", "")
        log = read_failed_log(api, pod, name) if fields.claim_references(pod, container) else ""
        if _TOO_OLD.search(log):
            yield (
                Explanation(
                    f"container {name} needs a newer NVIDIA driver than {node} has{_versions(api, node)}",
                    "use an image with an older CUDA, or ask an administrator to upgrade the driver",
                )
            )
        elif _OTHER_LIBCUDA.search(log):
            yield (
                Explanation(
                    f"container {name} loaded a libcuda that does not match the NVIDIA driver of {node}{_versions(api, node)}",
                    markup(
                        "remove the image's `compat` directory from LD_LIBRARY_PATH, and keep /usr/local/nvidia/lib64 in it: "
                        "docs/operate/driver.md#with-and-without-the-nvidia-container-toolkit"
                    ),
                )
            )


def explain_signals(api: Api, pod: Document) -> Iterator[Explanation]:
    """Yields a message for each failed container with a claim whose registration a signal has disturbed."""
    for container in fields.containers(pod):
        if fields.claim_references(pod, container) and _WAIT_FAILED.search(read_failed_log(api, pod, container["name"])):
            yield (
                Explanation(
                    f"container {container['name']} exited at its first CUDA call, because the external enforcement library does "
                    "not survive an ignored SIGCHLD or a signal handler there",
                    markup(
                        "restore the default for SIGCHLD, and make that call before you install handlers and timers: "
                        "docs/operate/enforcement-library.md#use-upstreams-library"
                    ),
                )
            )


def read_failed_log(api: Api, pod: Document, container: str) -> str:
    """Returns the end of the log of the container's last run if that failed and no other has begun, or else ""."""
    status = container_status(pod, container)
    is_waiting = "waiting" in fields.mapping(status, "state")
    if fields.mapping(status, "lastState" if is_waiting else "state", "terminated").get("exitCode"):
        query = {"container": container, "tailLines": _LINES, **({"previous": "true"} if is_waiting else {})}
        with suppress(ApiFailed):
            return read_log(api, pod, query)
    return ""


def _versions(api: Api, node: str) -> str:
    """Returns the node's versions in parentheses, or "" if the user cannot list ResourceSlices."""
    for resource_slice in driver.read_slices(api, node):
        for device in resource_slice["spec"].get("devices") or ():
            version, cuda = (
                fields.mapping(device, "attributes", name).get("version") for name in ("driverVersion", "cudaDriverVersion")
            )
            if version and cuda:
                return f" ({version}, which supports CUDA up to {cuda.removesuffix('.0')})"
    return ""
