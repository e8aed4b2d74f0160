"""Writes the shell script that gives a login the variables of its container's share. A part of `ClaimsTree`."""

from collections.abc import Iterable

from vgpu_gpus.edits import DRIVER_ENV
from vgpu_state import container_abi, durable
from vgpu_state.errors import StorageFailed
from vgpu_state.layout import Layout
from vgpu_state.reader import read_file

_HEADER = "# Settings of this container's GPU share. A login does not inherit the container's environment.\n"


def ensure_profile(agent: Layout) -> None:
    """Writes the script unless it is current. On a full disk it does nothing, because containers also run without the script.

    Raises:
        StorageFailed: the disk failed in another way.
    """
    content = _encode_profile()
    try:
        if read_file(agent.login_profile, limit=1 << 16) != content:
            durable.replace_file_unsynced(agent.login_profile, content, mode=0o644)
    except StorageFailed as exc:
        if not exc.is_full:
            raise


def _encode_profile() -> bytes:
    """Builds the script. Containers with either library read the same file, and only one with the external has device-client."""
    external = _exports((*container_abi.CONTROL_ENV, *container_abi.WORKAROUND_ENV), indent="  ")
    return f"{_HEADER}{_exports(DRIVER_ENV)}if [ -s {container_abi.DEVICE_CLIENT} ]; then\n{external}fi\n".encode()


def _exports(variables: Iterable[tuple[str, str]], *, indent: str = "") -> str:
    """A variable that is already set keeps its value. An empty value means the default, so it is omitted."""
    return "".join(f'{indent}export {name}="${{{name}-{value}}}"\n' for name, value in variables if value)
