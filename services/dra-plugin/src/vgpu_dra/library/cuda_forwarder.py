"""Makes the external library and the program use the same libcuda, so that CUDA forward compatibility works with a share.

That library opens libcuda.so.<version of the host's driver>. A program opens libcuda.so.1, which may be the newer one
in the image's cuda/compat. Its calls would be split between two drivers. So the loader's cache resolves the versioned name to an
empty library that depends on libcuda.so.1: dlsym() searches the dependencies of a handle.
"""

from pathlib import Path

from vgpu_dra.library import elf, node_file
from vgpu_dra.library.node_file import NodeFile
from vgpu_state import container_abi, durable
from vgpu_state.layout import Layout

_DIRECTORY = "cuda"
CONTAINER_DIR = f"{container_abi.MANAGER_DIR}/{_DIRECTORY}"


def ensure_forwarder(agent: Layout, driver_version: str) -> None:
    """Writes the library into the skeleton, which every container with a share mounts, unless it is there.

    Raises:
        StorageFailed: it cannot be read or written.
    """
    path = agent.skeleton / _DIRECTORY / f"libcuda.so.{driver_version}"
    with durable.storage("read", Path(agent.library)), open(agent.library, "rb") as library:
        content = elf.encode_library(library.read(64), needed=["libcuda.so.1"], tags={}, exported={}, listed=())
    file = NodeFile(path=path, content=content, mode=0o644)
    if not node_file.is_intact(file, node_file.read_status(file)):
        node_file.write(file, agent)
