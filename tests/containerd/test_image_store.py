"""Several containerds share the layers of one unpacked archive, and none can take them from the others."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from vgpu_simulator.containerd import image
from vgpu_simulator.containerd.cri import Cri
from vgpu_simulator.containerd.daemon import Containerd, find_containerds
from vgpu_simulator.containerd.image_store import ensure_store, link_store
from vgpu_simulator.pods import ContainerSpec

IMAGE = "localhost/vgpu/stored:1"


async def test_image_runs_after_another_containerd_has_deleted_it_and_a_new_archive_replaces_it(short_dir: Path) -> None:
    archive, program = short_dir / "images.tar", find_containerds()["2"]
    image.write_image(archive, name=IMAGE, files={"/note": b"old\n"})
    os.utime(archive, (1, 1))
    outdated = ensure_store(archive, containerd=program)
    image.write_image(archive, name=IMAGE, files={"/note": b"new\n"})
    store = ensure_store(archive, containerd=program)
    assert (outdated.exists(), ensure_store(archive, containerd=program)) == (False, store)

    with _running(program, store, short_dir / "first") as first:
        ctr = ("ctr", f"--address={first.socket}", "--namespace=k8s.io", "images")
        first.run(*ctr, "remove", "--sync", *first.run(*ctr, "list", "--quiet").split())
        assert list(first.root.glob("root/*overlayfs/snapshots/*")) == []

    with _running(program, store, short_dir / "second") as second:
        async with Cri(second.socket) as cri:
            container = await cri.run_container(await cri.run_pod(), ContainerSpec(image=IMAGE))
            assert await cri.sh(container, "cat /note") == "new\n"


@contextmanager
def _running(program: Path, store: Path, folder: Path) -> Iterator[Containerd]:
    link_store(store, folder)
    containerd = Containerd(program, folder)
    try:
        containerd.start()
        yield containerd
    finally:
        containerd.stop()
