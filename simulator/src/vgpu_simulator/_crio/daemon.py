"""A private CRI-O for tests: finds the installed program, writes its configuration, and loads images into its store."""

from __future__ import annotations

import json
import tarfile
from collections.abc import Iterator
from pathlib import Path

from vgpu_simulator._crio import configuration
from vgpu_simulator.containerd._process import RuntimeFailed, RuntimeProcess, cache_folder
from vgpu_simulator.containerd.configuration import Places

_ACCEPT_ALL_IMAGES = '{"default": [{"type": "insecureAcceptAnything"}]}'


def find_crio() -> Path | None:
    """The program that `make crio` builds, if it exists."""
    program = cache_folder("vgpu-crio") / "usr/bin/crio"
    return program if program.exists() else None


class Crio(RuntimeProcess):
    """One CRI-O in a folder of its own. Files in its subfolder `crio.conf.d` override the configuration."""

    name = "cri-o"

    def import_image(self, archive: Path) -> None:
        """Makes the image in an OCI archive available to CRI under its name."""
        self._copy(f"oci-archive:{archive}", _name_in(archive))

    def tag_image(self, name: str, further: str) -> None:
        """Gives an image an additional name."""
        self._copy(self._stored(name), further)

    def _configure(self) -> tuple[str | Path, ...]:
        places = Places(root=self.root, socket=self.socket, nri_socket=self.nri_socket, cdi_dir=self.cdi_dir)
        config, overrides = self.root / "crio.conf", self.root / "crio.conf.d"
        overrides.mkdir(exist_ok=True)
        (self.root / "policy.json").write_text(_ACCEPT_ALL_IMAGES)
        config.write_text(
            configuration.render(places, self._program.parent, nri=self.nri, request_timeout=self._request_timeout, cni=self._cni)
        )
        return "--config", config, "--config-dir", overrides

    def _answers(self) -> bool:
        try:
            self._run("crio", "status", "--socket", str(self.socket), "info")
        except RuntimeFailed:
            return False
        return True

    def _has_image(self, name: str) -> bool:
        index = self.root / "root/overlay-images/images.json"
        return index.exists() and any(name in stored.get("names", ()) for stored in json.loads(index.read_text()))

    def _bundles(self) -> Iterator[Path]:
        return (self.root / "state/overlay-containers").glob("*/userdata")

    def _is_monitor(self, arguments: list[bytes]) -> bool:
        return arguments[0].endswith(b"/conmon") and str(self.root / "exits").encode() in arguments

    def _copy(self, source: str, name: str) -> None:
        """CRI-O can only pull from registries, so skopeo writes into its store."""
        self._run("skopeo", "--insecure-policy", "--tmpdir", str(self.root), "copy", "--quiet", source, self._stored(name))

    def _stored(self, name: str) -> str:
        return f"containers-storage:[overlay@{self.root}/root+{self.root}/state]{name}"


def _name_in(archive: Path) -> str:
    with tarfile.open(archive) as tar:
        index = tar.extractfile("index.json")
        assert index is not None
        (manifest,) = json.load(index)["manifests"]
    return str(manifest["annotations"]["io.containerd.image.name"])
