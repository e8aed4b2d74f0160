"""The tree of links that replaces the mounts of a container without namespaces."""

import asyncio
from pathlib import Path

from vgpu_simulator.pods import ContainerSpec, Mount
from vgpu_simulator.runtime.mount_tree import build_tree
from vgpu_simulator.runtime.runtime import StandInRuntime
from vgpu_testkit.node import external_library


def test_nested_mount_covers_its_place_and_leaves_the_outer_source_alone(tmp_path: Path) -> None:
    for name, text in {"outer/kept": "kept", "outer/sub/config/covered": "", "inner/limits": "limits"}.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    before = sorted((tmp_path / "outer").rglob("*"))
    sources = {"/etc/app/sub/config": f"{tmp_path}/inner", "/etc/app": f"{tmp_path}/outer", "/etc/app/new": f"{tmp_path}/inner"}

    build_tree(tmp_path / "tree", sources, devices=["/dev/nvidia5"])

    assert (tmp_path / "tree/etc/app/kept").read_text() == "kept"
    assert [path.name for path in (tmp_path / "tree/etc/app/sub/config").iterdir()] == ["limits"]
    assert [path.name for path in (tmp_path / "tree/dev").iterdir()] == ["nvidia5"]
    assert sorted((tmp_path / "outer").rglob("*")) == before


async def test_socket_with_a_long_source_path_is_reached_by_a_new_child(mapped: StandInRuntime, folder: Path) -> None:
    """The child must be in the fake /proc when it connects, as it would be in the kernel's."""
    shown: list[list[str]] = []

    def accept(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        shown.append([path.read_text().strip() for path in mapped.proc_root.glob("[0-9]*/comm")])
        writer.close()

    (folder / "short").mkdir()
    async with await asyncio.start_unix_server(accept, folder / "short/socket.sock"):
        source = (folder / "short").rename(folder / ("long" * 30))
        mapped.images.add("client", files={"/bin/device-client": external_library.folder() / "device-client"})
        spec = ContainerSpec(image="client", mounts=(Mount("/etc/app", source, readonly=True),))
        container = await mapped.run_container(await mapped.run_pod(), spec)

        await mapped.sh(container, "bin/device-client --address /etc/app/socket.sock --pod-uid u --container-name c; true")
        await mapped.remove(container)

    assert ["device-client" in names for names in shown] == [True]
    assert list((folder / "runtime/mounts").iterdir()) == []
