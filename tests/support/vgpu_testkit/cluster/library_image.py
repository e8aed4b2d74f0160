"""An image with the name and the layout of upstream's, for tests of `librarySet.image` and of releases that default to it."""

from pathlib import Path

from vgpu_simulator.cluster.machine import Machine
from vgpu_simulator.containerd import image
from vgpu_testkit.node import external_library

NAME = "ghcr.io/coldzerofear/vgpu-manager-dra-driver:latest"

_PLACES = ("driver/libvgpu-control.so.v1.0.0", "ld.so.preload", "registry/device-client")


def import_library_image(machine: Machine) -> None:
    """Gives a node the image. Idempotent."""
    archive = machine.settings.root / "library-set.tar"
    write_library_image(archive)
    machine.containerd.import_image(archive)
    archive.unlink()


def write_library_image(archive: Path) -> None:
    files = {f"/installed/{place}": external_library.folder() / Path(place).name.removesuffix(".v1.0.0") for place in _PLACES}
    image.write_image(archive, name=NAME, files=files)
