"""The two init containers of the DaemonSet vgpu-library, run as processes with the commands of the manifest."""

import hashlib
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from vgpu_testkit.dra.tree import elf
from vgpu_testkit.node import external_library

MANIFEST = Path(__file__).parents[4] / "deploy/kustomize/components/library-set/installer.yaml"
LIBRARY = "driver/libvgpu-control.so.v1.0.0"
PRELOAD = b"/etc/vgpu-manager/driver/libvgpu-control.so\n"


def write_image(folder: Path, *, library: str = LIBRARY, build: bytes = b"") -> Path:
    files = {
        library: external_library.library(),
        "ld.so.preload": PRELOAD,
        "registry/device-client": elf(b""),
        "tools/viewer": b"",
    }
    for name, content in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(content + build)
    return folder


def run_pod(root: Path, **env: str) -> tuple[int, str]:
    """The exit status and the output of the last container that ran. `root` stands for the containers' root."""
    shutil.rmtree(root / "staged", ignore_errors=True)
    for volume in ("staged", "etc/vgpu-manager"):
        (root / volume).mkdir(parents=True, exist_ok=True)
    env = {**os.environ, "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}", **env}
    for container in yaml.safe_load(MANIFEST.read_text())["spec"]["template"]["spec"]["initContainers"]:
        command = [re.sub(r"(?<!\S)/", f"{root}/", word) for word in container["command"]]
        done = subprocess.run(command, env=env, capture_output=True, text=True, check=False)
        if done.returncode != 0:
            break
    return done.returncode, (done.stdout + done.stderr).replace(str(root), "")


def installed(root: Path) -> dict[str, tuple[int, bytes]]:
    folder = root / "etc/vgpu-manager"
    return {str(p.relative_to(folder)): (p.stat().st_mode & 0o777, p.read_bytes()) for p in folder.rglob("*") if p.is_file()}


@pytest.mark.parametrize(
    ("folder", "library"),
    [("installed", LIBRARY), ("installed", "libvgpu-control.so.v1.0.0"), ("library-set", "libvgpu-control.so.v1.0.0")],
)
def test_each_layout_of_the_image_is_installed(tmp_path: Path, folder: str, library: str) -> None:
    image = write_image(tmp_path / folder, library=library)
    if library == LIBRARY:
        (image / "driver/libvgpu-control.so").symlink_to("libvgpu-control.so.v1.0.0")

    assert run_pod(tmp_path)[0] == 0

    assert installed(tmp_path) == {
        "libvgpu-control.so": (0o755, external_library.library()),
        "ld.so.preload": (0o755, PRELOAD),
        "registry/device-client": (0o755, elf(b"")),
    }
    assert (tmp_path / "etc/vgpu-manager/registry").stat().st_mode & 0o777 == 0o711


def test_update_replaces_only_changed_files_and_does_not_write_to_one_in_use(tmp_path: Path) -> None:
    image, node = write_image(tmp_path / "installed"), tmp_path / "etc/vgpu-manager"
    run_pod(tmp_path)
    inode = (node / "ld.so.preload").stat().st_ino
    (image / LIBRARY).write_bytes(external_library.library() + b"\n")

    with (node / "libvgpu-control.so").open("rb") as in_use:
        assert run_pod(tmp_path)[1].splitlines() == [
            "unchanged /etc/vgpu-manager/registry/device-client",
            "unchanged /etc/vgpu-manager/ld.so.preload",
            "installed /etc/vgpu-manager/libvgpu-control.so",
            f"library sha256:{hashlib.sha256((image / LIBRARY).read_bytes()).hexdigest()}",
        ]
        assert in_use.read() == external_library.library()
    assert (node / "ld.so.preload").stat().st_ino == inode


@pytest.mark.parametrize(
    ("file", "content", "message"),
    [
        (LIBRARY, None, "libvgpu-control.so is in neither /staged/driver nor /staged"),
        (LIBRARY, b"", "/staged/driver/libvgpu-control.so.v1.0.0 is corrupt"),
        (LIBRARY, external_library.OTHER_LAYOUT, "header mismatch"),
        ("driver/libvgpu-control.so.v2", b"", "/staged/driver has several libraries"),
        ("ld.so.preload", None, "/staged/ld.so.preload is missing"),
        ("ld.so.preload", b"# " + PRELOAD, "/staged/ld.so.preload does not list"),
        ("registry/device-client", None, "/staged/registry/device-client is missing"),
        ("registry/device-client", b"", "/staged/registry/device-client is corrupt"),
    ],
)
def test_rejected_set_replaces_no_file(tmp_path: Path, file: str, content: bytes | tuple[str, str] | None, message: str) -> None:
    write_image(tmp_path / "etc/vgpu-manager", library="libvgpu-control.so")
    before = installed(tmp_path)
    path = write_image(tmp_path / "installed", build=b"\n") / file
    if content is None:
        path.unlink()
    else:
        path.write_bytes(content if isinstance(content, bytes) else external_library.edited(*content))

    status, output = run_pod(tmp_path)

    assert (status, installed(tmp_path)) == (1, before)
    assert message in output


def test_failure_to_write_the_last_file_replaces_none(tmp_path: Path) -> None:
    node = write_image(tmp_path / "etc/vgpu-manager", library="libvgpu-control.so")
    before = installed(tmp_path)
    write_image(tmp_path / "installed", build=b"\n")
    (node / "libvgpu-control.so.partial").mkdir()

    status, output = run_pod(tmp_path)

    assert (status, installed(tmp_path)) == (1, before)
    assert output.startswith("library not installed: ")


def test_version_selects_one_of_several_libraries(tmp_path: Path) -> None:
    image = write_image(tmp_path / "library-set", library="libvgpu-control.so.v2")
    for other in ("v1", "v3"):
        (image / f"libvgpu-control.so.{other}").touch()

    assert run_pod(tmp_path, VGPU_LIBRARY_VERSION="v2")[0] == 0


def test_image_without_the_files_is_reported(tmp_path: Path) -> None:
    assert run_pod(tmp_path) == (
        1,
        "this image has neither /installed nor /library-set; see docs/operate/enforcement-library.md\n",
    )
