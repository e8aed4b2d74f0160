"""A private CRI-O for tests: finds the installed program, writes its configuration, and loads images into its store."""

import json
import tarfile
from collections.abc import Iterator
from pathlib import Path

from vgpu_simulator.containerd.configuration import Places
from vgpu_simulator.containerd.process import RuntimeFailed, RuntimeProcess, cache_folder
from vgpu_simulator.crio import configuration

_ACCEPT_ALL_IMAGES = '{"default": [{"type": "insecureAcceptAnything"}]}'


def find_crio() -> Path | None:
    """The program that `make crio` builds, if it exists."""
    program = cache_folder("vgpu-crio") / "usr/bin/crio"
    return program if program.exists() else None


class Crio(RuntimeProcess):
    """One CRI-O in a folder of its own. Files in its subfolder `crio.conf.d` override the configuration."""

    name = "cri-o"

    def import_image(self, archive: Path) -> None:
        """Makes the images in an archive available to CRI under their names."""
        for name, source in _sources_in(archive).items():
            self._copy(source, name)

    def tag_image(self, name: str, further: str) -> None:
        """Gives an image an additional name."""
        self._copy(self._stored(name), further)

    def configure(self) -> tuple[str | Path, ...]:
        places = Places(root=self.root, socket=self.socket, nri_socket=self.nri_socket, cdi_dir=self.cdi_dir)
        config, overrides = self.root / "crio.conf", self.root / "crio.conf.d"
        overrides.mkdir(exist_ok=True)
        (self.root / "policy.json").write_text(_ACCEPT_ALL_IMAGES)
        registries = self.root / "registries.conf"
        registries.write_text('unqualified-search-registries = ["docker.io"]\n')
        for path, text in configuration.oci_scripts(places).items():
            path.parent.mkdir(exist_ok=True)
            path.write_text(text)
            path.chmod(0o755)
        config.write_text(
            configuration.render(places, self.program.parent, nri=self.nri, request_timeout=self.request_timeout, cni=self.cni)
        )
        return "--config", config, "--config-dir", overrides, "--registries-conf", registries

    def answers(self) -> bool:
        try:
            self.run("crio", "status", "--socket", str(self.socket), "info")
        except RuntimeFailed:
            return False
        return True

    def has_image(self, name: str) -> bool:
        index = self.root / "root/overlay-images/images.json"
        return index.exists() and any(name in stored.get("names", ()) for stored in json.loads(index.read_text()))

    def bundles(self) -> Iterator[Path]:
        return (self.root / "state/overlay-containers").glob("*/userdata")

    def is_monitor(self, arguments: list[bytes]) -> bool:
        return arguments[0].endswith(b"/conmon") and str(self.root / "exits").encode() in arguments

    def _copy(self, source: str, name: str) -> None:
        """CRI-O can only pull from registries, so skopeo writes into its store."""
        self.run("skopeo", "--insecure-policy", "--tmpdir", str(self.root), "copy", "--quiet", source, self._stored(name))

    def _stored(self, name: str) -> str:
        return f"containers-storage:[overlay@{self.root}/root+{self.root}/state:{configuration.STORAGE_OPTION}]{name}"


def _sources_in(archive: Path) -> dict[str, str]:
    """skopeo's reference to each image of the archive, by the image's name."""
    with tarfile.open(archive) as tar:
        index = tar.extractfile("index.json")
        assert index is not None
        names = [one["annotations"]["io.containerd.image.name"] for one in json.load(index)["manifests"]]
        # In an OCI archive skopeo selects by tag alone, and the images of `docker save` have equal tags.
        is_dockers = "manifest.json" in tar.getnames()
    return {name: f"docker-archive:{archive}:{name}" if is_dockers else f"oci-archive:{archive}" for name in names}
