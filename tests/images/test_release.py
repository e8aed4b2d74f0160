"""The output of `make release` or `make one-node` is enough to verify, load and install the release."""

import json
import os
import re
import subprocess
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from vgpu_dra.partitions import start_hook
from vgpu_simulator.polling import wait_until
from vgpu_state import __version__

ROOT = Path(__file__).parents[2]
SERVICES = ("device-plugin", "dra-plugin", "monitor", "nri-plugin", "registry", "webhook")
NAMES = sorted((*SERVICES, "kubectl", "simulator"))
# Docker's build cache is keyed by the name of the base image, so the address is fixed. The port is below the ephemeral range.
HOST = "127.0.58.1:5000"
IMAGE = {name: f"{HOST}/gpu/vgpu-{name}:{__version__}" for name in NAMES}
IMAGES = [IMAGE[service] for service in SERVICES]


def output(*command: str | Path) -> str:
    return subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True, check=True).stdout.strip()


@pytest.fixture(scope="module")
def cross() -> Path:
    return Path(output("bash", "tests/images/cross.sh"))


def fetch(host: str, path: str) -> bytes:
    kinds = (
        "docker.distribution.manifest.list.v2",
        "docker.distribution.manifest.v2",
        "oci.image.index.v1",
        "oci.image.manifest.v1",
    )
    request = urllib.request.Request(
        f"http://{host}/v2/{path}", None, {"Accept": ", ".join(f"application/vnd.{k}+json" for k in kinds)}
    )
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request) as got:
        return bytes(got.read())


@contextmanager
def serving(cross: Path, host: str, folder: Path) -> Iterator[None]:
    """An empty CNCF Distribution registry on loopback."""
    config = {"version": 0.1, "http": {"addr": host}, "storage": {"filesystem": {"rootdirectory": str(folder)}}}
    (folder / "config").write_text(json.dumps(config))
    command: list[str | Path] = [cross / "usr/bin/docker-registry", "serve", folder / "config"]
    with (folder / "log").open("w") as log, subprocess.Popen(command, stdout=log, stderr=log) as process:
        try:
            wait_until(lambda: "listening on" in (folder / "log").read_text(), "the registry listens")
            yield
        finally:
            process.kill()


@pytest.fixture(scope="module")
def registry(cross: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    with serving(cross, HOST, tmp_path_factory.mktemp("registry")):
        yield


@pytest.fixture(scope="module")
def base_image(docker: Callable[..., str], registry: None, cross: Path) -> str:
    """conda-forge's Python for both architectures, in place of Docker Hub's."""
    image = f"{HOST}/python"
    docker("tag", "python:3.14-slim", f"{image}:amd64")
    docker("import", "--platform", "linux/arm64", str(cross / "arm64.tar"), f"{image}:arm64")
    for architecture in ("amd64", "arm64"):
        docker("push", f"{image}:{architecture}")
    docker("buildx", "imagetools", "create", "--tag", f"{image}:3.14", f"{image}:amd64", f"{image}:arm64")
    return f"{image}:3.14"


@pytest.fixture(scope="module")
def release(base_image: str, tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("release") / "dist"
    settings = (f"BASE_IMAGE={base_image}", "OVERLAYS=production device-plugin-only")
    output("make", "release", f"REGISTRY={HOST}/gpu", f"DIST={folder}", "BUILD_OPTIONS=--network host", *settings)
    return folder


def test_registry_has_each_image_for_both_architectures(release: Path) -> None:
    found = {}
    for name in NAMES:
        index = json.loads(fetch(HOST, f"gpu/vgpu-{name}/manifests/{__version__}"))
        found[name] = [entry["platform"]["architecture"] for entry in index["manifests"]]

    assert found == {name: ["amd64", "arm64"] for name in NAMES}


def build_one_node(dist: Path) -> tuple[dict[str, set[str]], set[str]]:
    """Runs `make one-node` with Helm 3. Returns the images of each archive, and those that the chart uses."""
    if not (helm := dist.with_name("helm")).exists():
        helm.symlink_to(output("bash", "deploy/install_helm.sh", "3"))
    own = (f"DIST={dist}", f"PATH={dist.parent}:{os.environ['PATH']}")
    output("make", "one-node", "BUILD_OPTIONS=--quiet --network host", *own)
    archives = {
        path.name: {name for image in json.loads(output("tar", "-xOf", path, "manifest.json")) for name in image["RepoTags"]}
        for path in dist.glob("*.tar.gz")
    }
    values = ("--namespace=gpu", "--kube-version=1.37.0", "--set=platform=generic,sharesOnly=true")
    rendered = output(helm, "template", "vgpu", dist / f"vgpu-{__version__}.tgz", *values)
    return archives, set(re.findall(r" image: \"?([^\s\"]+)", rendered))


def test_one_node_gets_one_archive_with_exactly_our_images_of_the_chart(tmp_path: Path) -> None:
    archives, used = build_one_node(tmp_path / "dist")

    assert sorted(os.listdir(tmp_path / "dist")) == [
        "SHA256SUMS",
        "kubectl-vgpu",
        f"vgpu-{__version__}.tgz",
        "vgpu-images.tar.gz",
    ]
    assert used == archives["vgpu-images.tar.gz"]


# Prints the ELF machine numbers of Python and of our shared libraries, after importing a module.
MACHINES = """
import importlib, pathlib, sys
importlib.import_module(sys.argv[1])
files = [pathlib.Path("/usr/local/bin/python3"), *pathlib.Path("/opt").rglob("*.so*")]
print({path.read_bytes()[18] for path in files if path.is_file() and path.name != "ld.so.preload"})
"""


@pytest.mark.parametrize(
    ("name", "module"),
    [("dra-plugin", "vgpu_dra.app"), ("webhook", "vgpu_webhook.app"), ("kubectl", "vgpu_kubectl.app"), ("simulator", "json")],
)
def test_arm64_image_loads_its_program_under_emulation(
    release: Path, cross: Path, docker: Callable[..., str], name: str, module: str
) -> None:
    """One image for each set of dependencies. 183 is EM_AARCH64."""
    emulated = ("--volume", f"{cross}/usr/bin/qemu-aarch64-static:/qemu:ro", "--entrypoint", "/qemu", "--user", "0")
    pulled = ("--pull", "always", "--platform", "linux/arm64", IMAGE[name])
    command = ("/usr/local/bin/python3", "-c", MACHINES, module)

    assert docker("run", "--rm", "--network", "none", *emulated, *pulled, *command) == "{183}\n"


def test_published_chart_names_the_published_images(release: Path) -> None:
    helm = output("bash", "deploy/install_helm.sh")
    chart = (f"oci://{HOST}/gpu/vgpu", "--plain-http", "--version", __version__)

    rendered = output(helm, "template", "vgpu", *chart, "--namespace", "gpu", "--kube-version", "1.37.0")

    assert set(re.findall(r" image: \"?([^\s\"]+)", rendered)) == {*IMAGES[1:], IMAGE["kubectl"]}


def test_plugin_has_the_version_of_the_images(release: Path) -> None:
    assert __version__ in output(release / "kubectl-vgpu", "--version").split()


def test_every_file_has_a_checksum_that_holds(release: Path) -> None:
    checked = subprocess.run(["sha256sum", "--check", "SHA256SUMS"], cwd=release, capture_output=True, text=True, check=True)

    assert checked.stdout.splitlines() == [
        "install-device-plugin-only.yaml: OK",
        "install-production.yaml: OK",
        "kubectl-vgpu: OK",
        "kubectl-vgpu.tar.gz: OK",
        "manifests.tar.gz: OK",
        f"vgpu-{__version__}.tgz: OK",
        *(f"vgpu-{name}{kind}: OK" for name in NAMES for kind in (".cdx.json", ".tar.gz")),
        "vgpu.yaml: OK",
    ]


def test_the_archives_hold_the_images_that_the_manifests_name(release: Path, docker: Callable[..., str]) -> None:
    loaded = [docker("load", "--input", str(release / f"vgpu-{service}.tar.gz")).split()[-1] for service in SERVICES]
    alone, whole = (
        set(re.findall(r" image: (\S+)", (release / f"install-{overlay}.yaml").read_text()))
        for overlay in ("device-plugin-only", "production")
    )

    assert loaded == IMAGES
    assert alone == {IMAGES[0]}
    assert whole == set(IMAGES[1:])


def test_the_lists_of_packages_have_those_of_python_and_debian(release: Path) -> None:
    listed = {}
    for service in SERVICES:
        components = json.loads((release / f"vgpu-{service}.cdx.json").read_text())["components"]
        listed[service] = {component["purl"].partition("@")[0] for component in components if "purl" in component}

    assert [service for service in SERVICES if {"pkg:pypi/grpclib", "pkg:deb/debian/libc6"} <= listed[service]] == [*SERVICES]
    assert [service for service in SERVICES if "pkg:pypi/kubernetes-asyncio" in listed[service]] == [
        "device-plugin",
        "dra-plugin",
        "monitor",
        "webhook",
    ]


def test_the_overlay_of_the_release_works_wherever_it_is_unpacked(release: Path, tmp_path: Path) -> None:
    subprocess.run(["tar", "--extract", "--file", release / "manifests.tar.gz", "--directory", tmp_path], check=True)
    overlay = tmp_path / "kustomization.yaml"
    overlay.write_text(overlay.read_text().replace("#  -", "  -"))

    shown = subprocess.run([ROOT / "deploy/render.sh", tmp_path], capture_output=True, text=True, check=True).stdout

    assert set(re.findall(r" image: (\S+)", shown)) >= set(IMAGES)
    assert "kind: NetworkPolicy" in shown


def test_start_hook_runs_on_arm64(cross: Path, tmp_path: Path) -> None:
    (hook := tmp_path / "hook").write_bytes(start_hook.program("aarch64"))
    hook.chmod(0o555)

    ran = subprocess.run([cross / "usr/bin/qemu-aarch64-static", "-strace", hook], capture_output=True, text=True, check=True)

    assert ran.stderr.split()[1:] == ["exit_group(0)"]
