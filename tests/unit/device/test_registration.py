"""Registration with a kubelet that is exiting."""

import asyncio
import select
import socket
from pathlib import Path

import pytest

from vgpu_device.kubelet.registration import register
from vgpu_state.errors import NotReady


async def test_kubelet_that_closes_the_connection_before_the_first_bytes_is_unavailable(short_dir: Path) -> None:
    loop, kubelet = asyncio.get_running_loop(), short_dir / "kubelet.sock"
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(kubelet))
        listener.listen(8)

        def drop_when_dialled() -> None:
            if select.select([listener], [], [], 0)[0]:
                listener.accept()[0].close()
            else:
                loop.call_soon(drop_when_dialled)

        loop.call_soon(drop_when_dialled)

        with pytest.raises(NotReady) as failure:
            await register("nvidia.com/gpu", socket=short_dir / "plugin.sock", kubelet=kubelet)

    assert str(failure.value) == f"kubelet is unavailable: closed during setup ({kubelet})"
