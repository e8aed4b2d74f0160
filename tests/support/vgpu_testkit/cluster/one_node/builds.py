"""Two successive builds of `dist`, made by `make one-node` or assembled from the tests' images."""

import io
import json
import os
import subprocess
import sys
import tarfile
from collections.abc import Mapping
from pathlib import Path

from vgpu_state import __version__
from vgpu_testkit.helm import CHART, find_helm, helm
from vgpu_testkit.manual import Step

TAGS = (__version__, "next")
"""The image tags of the two builds. Each is in a folder of that name."""

_ROOT = Path(__file__).parents[5]
_IMAGES = _ROOT / "build/images/images.tar"
_IMAGE_NAME = "io.containerd.image.name"
_SERVICES = ("dra-plugin", "kubectl", "monitor", "nri-plugin", "registry", "webhook")


def assemble(dist: Path, tag: str) -> Path:
    """Writes one build into a new folder, in seconds, and returns the folder. The archive is not compressed."""
    dist.mkdir()
    names = (f"docker.io/library/vgpu-{service}" for service in _SERVICES)
    copy_images(dist / "vgpu-images.tar.gz", {f"{name}:{__version__}": f"{name}:{tag}" for name in names})
    helm("package", CHART, "--app-version", tag, "--destination", dist, major=3)
    (dist / "kubectl-vgpu").symlink_to(Path(sys.executable).with_name("kubectl-vgpu"))
    return dist


def release(folder: Path, build: Step) -> None:
    """Runs the page's build command for each tag, in a private Docker Engine."""
    (folder / "helm").symlink_to(find_helm(3))
    environment = os.environ | {"BUILD_OPTIONS": "--quiet --network host", "PATH": f"{folder}:{os.environ['PATH']}"}
    script = f"set -e\nexport DIST={folder / TAGS[0]}\n{build.script}"
    script += f"export DIST={folder / TAGS[1]} IMAGE_TAG={TAGS[1]}\n{build.script}"
    subprocess.run(["bash", "tests/images/engine.sh", "bash", "-c", script], cwd=_ROOT, env=environment, check=True)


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


def _blobs_of(archive: tarfile.TarFile, entry: Mapping[str, str]) -> list[dict[str, str]]:
    manifest = json.loads(_read(archive, _blob_path(entry)))
    return [manifest["config"], *manifest["layers"]]


def _blob_path(descriptor: Mapping[str, str]) -> str:
    return f"blobs/{descriptor['digest'].replace(':', '/')}"


def _read(archive: tarfile.TarFile, path: str) -> bytes:
    file = archive.extractfile(path)
    assert file is not None
    return file.read()
