"""The manual's commands for krew and crane, with the real programs. They read only local files and servers on loopback."""

import io
import os
import re
import subprocess
import tarfile
from collections.abc import Iterator
from functools import partial
from http.server import HTTPServer, SimpleHTTPRequestHandler
from pathlib import Path
from threading import Thread

import pytest

from vgpu_simulator.polling import wait_until
from vgpu_state import __version__

ROOT = Path(__file__).parents[2]
UPSTREAM = "ghcr.io/coldzerofear/vgpu-manager-dra-driver"


def documented(page: str, start: str) -> str:
    (command,) = re.findall(rf"^ *({start} .*)$", (ROOT / page).read_text(), re.MULTILINE)
    return command


def shell(command: str, folder: Path, **variables: str) -> str:
    """Runs the command for a new user, whose home is `folder`. kubectl finds a plugin on PATH by its name, and so does this."""
    env = {"HOME": str(folder), "PATH": f"{folder}/bin:{folder}/.krew/bin:{os.environ['PATH']}", "KREW_NO_UPGRADE_CHECK": "1"}
    script = f'set -euo pipefail; kubectl() {{ "kubectl-$1" "${{@:2}}"; }}; {command}'
    return subprocess.run(
        ["bash", "-c", script],
        cwd=folder,
        env=env | variables,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        text=True,
        check=True,
    ).stdout


def install(client: str, name: str, folder: Path) -> None:
    built = subprocess.run(["bash", ROOT / "tests/images/client.sh", client], stdout=subprocess.PIPE, text=True, check=True)
    (folder / "bin").mkdir()
    (folder / "bin" / name).symlink_to(built.stdout.strip())


@pytest.fixture(scope="module")
def plugin() -> Path:
    subprocess.run(["make", "plugin"], cwd=ROOT, check=True)
    return ROOT / "build/kubectl-vgpu"


@pytest.fixture
def krew(tmp_path: Path) -> None:
    """krew has an empty local index. Without any, it would try to clone its default one."""
    install("krew", "kubectl-krew", tmp_path)
    shell("git init --quiet --initial-branch=main .krew/index/default", tmp_path)


def test_krew_installs_the_plugin_from_local_files(krew: None, plugin: Path, tmp_path: Path) -> None:
    shell(f"{ROOT}/deploy/krew.sh . {plugin} {__version__}", tmp_path)

    shell(documented("docs/use/kubectl-vgpu.md", "kubectl krew install"), tmp_path)

    assert __version__ in shell("kubectl vgpu --version", tmp_path).split()
    shell(documented(str(tmp_path / "vgpu.yaml"), "ln -s"), tmp_path)
    assert shell("kubectl_complete-vgpu doc", tmp_path).startswith("doctor")
    shell("kubectl krew uninstall vgpu", tmp_path)
    assert not os.path.lexists(tmp_path / ".krew/bin/kubectl-vgpu")


def test_krew_downloads_the_archive_from_the_release_url(krew: None, plugin: Path, tmp_path: Path) -> None:
    with HTTPServer(("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=str(tmp_path))) as server:
        url = f"http://127.0.0.1:{server.server_port}"
        shell(f"{ROOT}/deploy/krew.sh . {plugin} {__version__}", tmp_path, RELEASE_URL=url)
        Thread(target=server.serve_forever, daemon=True).start()

        shell("kubectl krew install --manifest=vgpu.yaml", tmp_path)
        server.shutdown()

    assert __version__ in shell("kubectl vgpu --version", tmp_path).split()


@pytest.fixture
def registry(tmp_path: Path) -> Iterator[str]:
    """The address of an empty registry."""
    install("crane", "crane", tmp_path)
    log = tmp_path / "registry.log"
    command = [tmp_path / "bin/crane", "registry", "serve", "--address", "127.0.0.1:0"]
    with log.open("w") as file, subprocess.Popen(command, env={}, stdout=file, stderr=file) as process:
        try:
            wait_until(lambda: re.search(r"serving on port \d+\n", log.read_text()), "the registry listens")
            yield "127.0.0.1:" + re.findall(r"serving on port (\d+)", log.read_text())[0]
        finally:
            process.kill()


def write_layer(path: Path, folder: str, library: bytes) -> None:
    """Source of the layout: vgpu-manager's Dockerfile.dra, at 3d7f66d and, with driver/ and the link, at 83f8f45."""
    with tarfile.open(path, "w") as layer:
        for name, content in {"installed/ld.so.preload": b"other", f"{folder}/libvgpu-control.so.v1.0.0": library}.items():
            member = tarfile.TarInfo(name)
            member.size = len(content)
            layer.addfile(member, io.BytesIO(content))
        link = tarfile.TarInfo(f"{folder}/libvgpu-control.so")
        link.type, link.linkname = tarfile.SYMTYPE, "libvgpu-control.so.v1.0.0"
        layer.addfile(link)


@pytest.mark.parametrize("folder", ["installed", "installed/driver"])
def test_crane_gets_the_library_from_its_image(registry: str, tmp_path: Path, folder: str) -> None:
    image = f"{registry}/library"
    for architecture in ("arm64", "amd64"):
        write_layer(tmp_path / "layer.tar", folder, f"\x7fELF for {architecture}".encode())
        shell(f"crane append --oci-empty-base --new_layer layer.tar --new_tag {image}:{architecture}", tmp_path)
        shell(f"crane mutate --set-platform linux/{architecture} {image}:{architecture}", tmp_path)
    shell(f"crane index append --manifest {image}:arm64 --manifest {image}:amd64 --tag {image}:latest", tmp_path)
    command = documented("docs/operate/hardware-check.md", "crane export").replace(UPSTREAM, image)
    assert command.startswith(f"crane export {image}:latest ")
    digest = shell(f"crane digest {image}:latest", tmp_path).strip()
    pinned_for_arm = command.replace(":latest", f"@{digest}").replace("crane", "crane --platform=linux/arm64", 1)

    found = [shell(f"{variant}; cat libvgpu-control.so", tmp_path) for variant in (command, pinned_for_arm)]

    assert found == ["\x7fELF for amd64", "\x7fELF for arm64"]
