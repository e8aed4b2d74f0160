"""Two successive builds of `dist`, made by `make one-node` or assembled from the tests' images, and the library's image."""

from __future__ import annotations

import io
import json
import os
import subprocess
import sys
import tarfile
import urllib.request
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from vgpu_simulator.containerd import image
from vgpu_simulator.polling import wait_until
from vgpu_state import __version__
from vgpu_testkit.helm import CHART, find_helm, helm
from vgpu_testkit.manual import Step

TAGS = (__version__, "next")
"""The image tags of the two builds. Each is in a folder of that name."""

_ROOT = Path(__file__).parents[5]
_IMAGES = _ROOT / "build/images/images.tar"
_IMAGE_NAME = "io.containerd.image.name"
_SERVICES = ("dra-plugin", "kubectl", "monitor", "nri-plugin", "registry", "webhook")
# The stand-in for upstream's registry. The port is below the ephemeral range, and tests/images has the lower addresses.
_UPSTREAM = "127.0.58.3:5000"


def assemble(dist: Path, tag: str) -> Path:
    """Writes one build into a new folder, in seconds, and returns the folder. The archive is not compressed."""
    dist.mkdir()
    names = (f"docker.io/library/vgpu-{service}" for service in _SERVICES)
    copy_images(dist / "vgpu-images.tar.gz", {f"{name}:{__version__}": f"{name}:{tag}" for name in names})
    helm("package", CHART, "--app-version", tag, "--destination", dist, major=3)
    (dist / "kubectl-vgpu").symlink_to(Path(sys.executable).with_name("kubectl-vgpu"))
    return dist


def release(folder: Path, build: Step, native: Path) -> None:
    """Runs the page's build command for each tag, in a private Docker Engine. The library comes from `upstream_registry`."""
    (folder / "helm").symlink_to(find_helm(3))
    environment = os.environ | {
        "BUILD_OPTIONS": "--quiet --network host",
        "LIBRARY_IMAGE": f"{_UPSTREAM}/library:latest",
        "PATH": f"{folder}:{os.environ['PATH']}",
    }
    script = f"set -e\nexport DIST={folder / TAGS[0]}\n{build.script}"
    script += f"export DIST={folder / TAGS[1]} IMAGE_TAG={TAGS[1]}\n{build.script}"
    with upstream_registry(folder):
        write_library_image(folder / "library.tar", native)
        _push(folder / "library.tar", f"http://{_UPSTREAM}/v2/library")
        subprocess.run(["bash", "tests/images/engine.sh", "bash", "-c", script], cwd=_ROOT, env=environment, check=True)


@contextmanager
def upstream_registry(folder: Path, command_prefix: tuple[str, ...] = ()) -> Iterator[None]:
    """Runs a CNCF Distribution registry on loopback, on this host or in a node. It has only the library's image."""
    cache = subprocess.run(["bash", "tests/images/cross.sh"], cwd=_ROOT, stdout=subprocess.PIPE, text=True, check=True).stdout
    config, log = folder / "registry.json", folder / "registry.log"
    storage = {"filesystem": {"rootdirectory": str(folder / "registry")}}
    config.write_text(json.dumps({"version": 0.1, "http": {"addr": _UPSTREAM}, "storage": storage}))
    command = [*command_prefix, f"{cache.strip()}/usr/bin/docker-registry", "serve", str(config)]
    with log.open("w") as output, subprocess.Popen(command, stdout=output, stderr=output) as process:
        try:
            wait_until(lambda: "listening on" in log.read_text(), "the registry listens")
            yield
        finally:
            process.kill()


def write_library_image(archive: Path, native: Path) -> None:
    """Writes an image with the name and the layout of upstream's, and our stand-in for the library."""
    files = {
        "/installed/driver/libvgpu-control.so.v1.0.0": native / "libvgpu-control.so",
        "/installed/ld.so.preload": native / "ld.so.preload",
        "/installed/registry/device-client": native / "device-client",
    }
    image.write_image(archive, name="ghcr.io/coldzerofear/vgpu-manager-dra-driver:latest", files=files)


def copy_images(archive: Path, new_names: Mapping[str, str]) -> None:
    """Writes an OCI archive with only these images of `make image-archives`, under their new names."""
    with tarfile.open(_IMAGES) as source, tarfile.open(archive, "w") as target:
        index = json.loads(_read(source, "index.json"))
        by_name = {entry["annotations"][_IMAGE_NAME]: entry for entry in index["manifests"]}
        index["manifests"] = [by_name[old] | {"annotations": {_IMAGE_NAME: new}} for old, new in new_names.items()]
        blobs = {_blob_path(blob) for entry in index["manifests"] for blob in (entry, *_blobs_of(source, entry))}
        for path in ("oci-layout", *blobs):
            target.addfile(source.getmember(path), source.extractfile(path))
        member, content = tarfile.TarInfo("index.json"), json.dumps(index).encode()
        member.size = len(content)
        target.addfile(member, io.BytesIO(content))


def _push(archive: Path, repository: str) -> None:
    """Uploads the archive's one image as `latest`. Source: the OCI Distribution Specification, "Push"."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def send(method: str, url: str, content: bytes, media_type: str = "application/octet-stream") -> str:
        with opener.open(urllib.request.Request(url, content, {"Content-Type": media_type}, method=method)) as response:
            return str(response.headers["Location"])

    with tarfile.open(archive) as source:
        (entry,) = json.loads(_read(source, "index.json"))["manifests"]
        for blob in _blobs_of(source, entry):
            upload = send("POST", f"{repository}/blobs/uploads/", b"")
            send("PUT", f"{upload}&digest={blob['digest']}", _read(source, _blob_path(blob)))
        send("PUT", f"{repository}/manifests/latest", _read(source, _blob_path(entry)), entry["mediaType"])


def _blobs_of(archive: tarfile.TarFile, entry: Mapping[str, str]) -> list[dict[str, str]]:
    manifest = json.loads(_read(archive, _blob_path(entry)))
    return [manifest["config"], *manifest["layers"]]


def _blob_path(descriptor: Mapping[str, str]) -> str:
    return f"blobs/{descriptor['digest'].replace(':', '/')}"


def _read(archive: tarfile.TarFile, path: str) -> bytes:
    file = archive.extractfile(path)
    assert file is not None
    return file.read()
