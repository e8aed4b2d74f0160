"""The output of `make release` or `make one-node` is enough to verify, load and install the release."""

from __future__ import annotations

import hashlib
import json
import os
import re
import shutil
import subprocess
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from vgpu_dra.partitions import start_hook
from vgpu_simulator.polling import wait_until
from vgpu_state import __version__
from vgpu_testkit.host.release_tree import copy_deploy
from vgpu_testkit.node.defects import write_library

ROOT = Path(__file__).parents[2]
SERVICES = ("device-plugin", "dra-plugin", "monitor", "nri-plugin", "registry", "webhook")
NAMES = sorted((*SERVICES, "kubectl", "simulator"))
# Docker's build cache is keyed by the name of the base image, so the address is fixed. The port is below the ephemeral range.
HOST = "127.0.58.1:5000"
UPSTREAM = "127.0.58.2:5000"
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


def digest_of(content: bytes) -> str:
    return f"sha256:{hashlib.sha256(content).hexdigest()}"


def copy_of(digest: str, registry: str = f"{HOST}/gpu") -> str:
    return f"{registry}/vgpu-library:{digest[7:19]}@{digest}"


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


def build_library(docker: Callable[..., str], native: Path, folder: Path, name: str, *defects: str) -> None:
    """Builds an image like upstream's, with the stand-in for the library."""
    files = folder / "context/installed"
    for directory in ("driver", "registry"):
        (files / directory).mkdir(parents=True, exist_ok=True)
    write_library(native, files / "driver/libvgpu-control.so.v1.0.0", *defects)
    shutil.copy(native / "ld.so.preload", files)
    shutil.copy(native / "device-client", files / "registry")
    (files.parent / "Dockerfile").write_text("FROM debian:12-slim\nCOPY installed /installed\n")
    docker("build", "--quiet", "--tag", f"{UPSTREAM}/{name}", str(files.parent))


def push_library(docker: Callable[..., str], native: Path, folder: Path, name: str, *defects: str) -> str:
    """Builds the library's image and pushes it to upstream's registry. Returns its digest."""
    build_library(docker, native, folder, name, *defects)
    docker("push", f"{UPSTREAM}/{name}")
    docker("rmi", f"{UPSTREAM}/{name}")  # so that a release must pull it
    return digest_of(fetch(UPSTREAM, name.replace(":", "/manifests/")))


@pytest.fixture(scope="module")
def digest(docker: Callable[..., str], cross: Path, native: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """The digest of a library's image for both architectures, in a second registry that stands for upstream's."""
    folder, image = tmp_path_factory.mktemp("upstream"), f"{UPSTREAM}/library"
    with serving(cross, UPSTREAM, folder):
        push_library(docker, native, folder, "library:amd64")
        (folder / "arm64").write_text("arm64")
        output("tar", "--create", "--file", folder / "layer.tar", "--directory", folder, "arm64")
        docker("import", "--platform", "linux/arm64", str(folder / "layer.tar"), f"{image}:arm64")
        docker("push", f"{image}:arm64")
        docker("buildx", "imagetools", "create", "--tag", f"{image}:latest", f"{image}:amd64", f"{image}:arm64")
        yield digest_of(fetch(UPSTREAM, "library/manifests/latest"))


@pytest.fixture(scope="module")
def base_image(docker: Callable[..., str], registry: None, cross: Path) -> str:
    """Debian's Python for both architectures, in place of Docker Hub's."""
    image = f"{HOST}/python"
    docker("tag", "python:3.11-slim", f"{image}:amd64")
    if not docker("images", "--quiet", f"{image}:arm64"):
        docker("import", "--platform", "linux/arm64", str(cross / "arm64.tar"), f"{image}:arm64")
    for architecture in ("amd64", "arm64"):
        docker("push", f"{image}:{architecture}")
    docker("buildx", "imagetools", "create", "--tag", f"{image}:3.11", f"{image}:amd64", f"{image}:arm64")
    return f"{image}:3.11"


@pytest.fixture(scope="module")
def release(base_image: str, digest: str, tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("release") / "dist"
    settings = (f"BASE_IMAGE={base_image}", f"LIBRARY_IMAGE={UPSTREAM}/library:latest", "OVERLAYS=production device-plugin-only")
    output("make", "release", f"REGISTRY={HOST}/gpu", f"DIST={folder}", "BUILD_OPTIONS=--network host", *settings)
    return folder


def test_registry_has_each_image_for_both_architectures(release: Path) -> None:
    found = {}
    for name in NAMES:
        index = json.loads(fetch(HOST, f"gpu/vgpu-{name}/manifests/{__version__}"))
        found[name] = [entry["platform"]["architecture"] for entry in index["manifests"]]

    assert found == {name: ["amd64", "arm64"] for name in NAMES}


def test_registry_has_the_library_with_its_digest_and_every_layer(release: Path, digest: str) -> None:
    index = fetch(HOST, f"gpu/vgpu-library/manifests/{digest[7:19]}")

    assert digest_of(index) == digest
    assert [entry["platform"]["architecture"] for entry in json.loads(index)["manifests"]] == ["amd64", "arm64"]
    for entry in json.loads(index)["manifests"]:
        manifest = json.loads(fetch(HOST, f"gpu/vgpu-library/manifests/{entry['digest']}"))
        for blob in (manifest["config"], *manifest["layers"]):
            assert digest_of(fetch(HOST, f"gpu/vgpu-library/blobs/{blob['digest']}")) == blob["digest"]


def copy_library(folder: Path, registry: str, **variables: str) -> subprocess.CompletedProcess[str]:
    """Runs release.sh until it needs one of our images, which do not exist under this tag."""
    command = ["bash", "deploy/release.sh", str(folder), f"{registry}/", "absent", "Makefile", __version__, registry]
    return subprocess.run(command, cwd=ROOT, env={**os.environ, **variables}, capture_output=True, text=True, check=False)


def test_given_digest_is_copied_wherever_the_tag_has_moved(registry: None, digest: str, tmp_path: Path) -> None:
    """This digest is of a single image, as in a mirror that was filled by `docker push`."""
    single = digest_of(fetch(UPSTREAM, "library/manifests/arm64"))

    done = copy_library(tmp_path, f"{HOST}/single", LIBRARY_IMAGE=f"{UPSTREAM}/library:latest", LIBRARY_DIGEST=single)

    assert done.stdout == f"enforcement library: {copy_of(single, f'{HOST}/single')}\n", done.stderr
    assert digest_of(fetch(HOST, f"single/vgpu-library/manifests/{single}")) == single


def test_next_release_needs_no_source_for_an_image_that_was_copied(release: Path, digest: str, tmp_path: Path) -> None:
    done = copy_library(tmp_path, f"{HOST}/gpu", LIBRARY_IMAGE=f"{UPSTREAM}/deleted", LIBRARY_DIGEST=digest)

    assert done.stdout == f"enforcement library: {copy_of(digest)}\n", done.stderr


def test_failed_copy_fails_the_release_and_keeps_the_previous_one(registry: None, digest: str, tmp_path: Path) -> None:
    (tmp_path / "SHA256SUMS").write_text("previous")

    done = copy_library(tmp_path, f"{HOST}/failed", LIBRARY_IMAGE=f"{UPSTREAM}/deleted@{digest}")

    assert (done.returncode, done.stdout, (tmp_path / "SHA256SUMS").read_text()) == (1, "", "previous")
    assert done.stderr.splitlines()[-1] == (
        f"release.sh: cannot copy {UPSTREAM}/deleted@{digest} to {HOST}/failed/vgpu-library:{digest[7:19]}: check that the "
        f"source is reachable (or set LIBRARY_IMAGE to a mirror), that the repository {HOST}/failed/vgpu-library exists and "
        "that you are logged in (docker login), then retry"
    )


def test_offline_release_with_a_given_digest_names_the_original(registry: None, digest: str, tmp_path: Path) -> None:
    done = copy_library(tmp_path, f"{HOST}/offline", LIBRARY_IMAGE=f"{UPSTREAM}/deleted", LIBRARY_DIGEST=digest)

    assert done.stdout == f"enforcement library: {UPSTREAM}/deleted@{digest}\n"
    assert "continuing without the copy, because LIBRARY_DIGEST is set" in done.stderr


MOVING = f"{UPSTREAM}/moving:latest"


def run_script(deploy: Path, script: str, *arguments: str | Path, **variables: str) -> subprocess.CompletedProcess[str]:
    env = {**os.environ, "LIBRARY_RECORD": "", **variables}  # each copy of deploy/ has a record of its own
    return subprocess.run(["bash", deploy / script, *arguments], env=env, capture_output=True, text=True, check=False)


def pin(deploy: Path, *options: str) -> subprocess.CompletedProcess[str]:
    return run_script(deploy, "pin_library.sh", f"vgpu-dra-plugin:{__version__}", *options, LIBRARY_IMAGE=MOVING)


def release_manifest(deploy: Path, dist: Path, **variables: str) -> subprocess.CompletedProcess[str]:
    """Runs release.sh with empty image archives and lists of packages, because packing them takes minutes."""
    tools = deploy.with_name("tools")
    tools.mkdir(exist_ok=True)
    save = f'[ "$1" = save ] || exec {shutil.which("docker")} "$@"; cd {tools}; touch oci-layout; tar -cf "$3" oci-layout'
    for name, script in {"docker": save, "syft": "true"}.items():
        (tools / name).write_text(f"#!/bin/bash\n{script}\n")
        (tools / name).chmod(0o755)
    variables |= {"PATH": f"{tools}:{os.environ['PATH']}", "OVERLAYS": "production"}
    return run_script(deploy, "release.sh", dist, "", __version__, ROOT / "Makefile", **variables)


def test_moving_the_tag_between_two_releases_changes_neither(digest: str, docker, native: Path, tmp_path: Path) -> None:
    deploy, pinned = copy_deploy(tmp_path), push_library(docker, native, tmp_path, "moving:latest")
    assert pin(deploy).returncode == 0

    first = release_manifest(deploy, tmp_path / "first")
    moved = push_library(docker, native, tmp_path, "moving:latest", "heap-unlimited")
    second = release_manifest(deploy, tmp_path / "second")

    assert (first.returncode, second.returncode, moved != pinned) == (0, 0, True), first.stderr + second.stderr
    for name, done in (("first", first), ("second", second)):
        assert f" image: {MOVING}@{pinned}\n" in (tmp_path / name / "install-production.yaml").read_text()
        assert ": no known defects\n" in done.stderr


def test_pinning_prints_the_defects_that_came_and_went(digest: str, docker, native: Path, tmp_path: Path) -> None:
    deploy = copy_deploy(tmp_path, digest=digest, defects="fatal-sighup graph-unlimited")
    before = (deploy / "library.lock").read_text()
    moved = push_library(docker, native, tmp_path, "moving:latest", "graph-unlimited", "heap-unlimited")

    checked = pin(deploy, "--check")
    assert (checked.returncode, (deploy / "library.lock").read_text()) == (1, before)
    assert checked.stdout.splitlines() == [
        f"recorded build: {digest}",
        f"this build:     {moved}, which passes the validation",
        "new defects: heap-unlimited",
        "  heap-unlimited: the device heap is not limited (affects programs that raise cudaLimitMallocHeapSize)",
        "fixed defects: fatal-sighup",
    ]

    assert pin(deploy).stdout.startswith(checked.stdout)
    recorded = f"# A comment.\nimage={MOVING}\ndigest={moved}\ndefects=graph-unlimited heap-unlimited\n"
    assert ((deploy / "library.lock").read_text(), pin(deploy, "--check").returncode) == (recorded, 0)


@pytest.mark.parametrize("source", ["tag", "record", "variable"])
def test_library_that_a_node_would_reject_gives_no_release_files(digest: str, docker, native: Path, tmp_path: Path, source: str):
    broken = push_library(docker, native, tmp_path, "moving:latest", "counts-nothing")
    deploy = copy_deploy(tmp_path, image=MOVING, digest=broken if source == "record" else "")

    done = release_manifest(deploy, tmp_path / "dist", LIBRARY_DIGEST=broken if source == "variable" else "")

    reason, failure = done.stderr.splitlines()[-2:]
    assert (done.returncode, (tmp_path / "dist").exists(), docker("volume", "ls", "--quiet")) == (1, False, "")
    assert reason.startswith("library rejected: /staged/driver/libvgpu-control.so.v1.0.0 has the defect counts-nothing")
    assert failure.startswith(f"release.sh: {MOVING}@{broken} did not pass the validation of a node")


def build_one_node(dist: Path, *variables: str) -> tuple[dict[str, set[str]], set[str]]:
    """Runs `make one-node` with Helm 3. Returns the images of each archive, and those that the chart uses."""
    if not (helm := dist.with_name("helm")).exists():
        helm.symlink_to(output("bash", "deploy/install_helm.sh", "3"))
    own = (f"DIST={dist}", f"LIBRARY_RECORD={dist.parent}/record", f"PATH={dist.parent}:{os.environ['PATH']}")
    output("make", "one-node", "BUILD_OPTIONS=--quiet --network host", *own, *variables)
    archives = {
        path.name: {name for image in json.loads(output("tar", "-xOf", path, "manifest.json")) for name in image["RepoTags"]}
        for path in dist.glob("*.tar.gz")
    }
    values = ("--namespace=gpu", "--kube-version=1.37.0", "--set=platform=generic,sharesOnly=true")
    rendered = output(helm, "template", "vgpu", dist / f"vgpu-{__version__}.tgz", *values)
    return archives, set(re.findall(r" image: \"?([^\s\"]+)", rendered))


def test_one_node_gets_one_archive_with_exactly_our_images_of_the_chart(digest: str, tmp_path: Path) -> None:
    archives, used = build_one_node(tmp_path / "dist", f"LIBRARY_IMAGE={UPSTREAM}/library:latest")

    assert sorted(os.listdir(tmp_path / "dist")) == [
        "SHA256SUMS",
        "kubectl-vgpu",
        f"vgpu-{__version__}.tgz",
        "vgpu-images.tar.gz",
    ]
    assert used == {*archives["vgpu-images.tar.gz"], f"{UPSTREAM}/library:latest@{digest}"}


def test_one_node_gets_a_local_library_and_keeps_it_when_the_next_limits_nothing(docker, native, tmp_path: Path, capfd) -> None:
    dist, local = tmp_path / "dist", f"LIBRARY_IMAGE={UPSTREAM}/never-pushed:1"
    build_library(docker, native, tmp_path, "never-pushed:1")
    archives, used = build_one_node(dist, local)
    assert used == archives["vgpu-images.tar.gz"] | archives["vgpu-library.tar.gz"]
    checksums = (dist / "SHA256SUMS").read_text()

    build_library(docker, native, tmp_path, "never-pushed:1", "proc-address-unhooked")
    with pytest.raises(subprocess.CalledProcessError):
        build_one_node(dist, local)

    assert "has the defect proc-address-unhooked" in capfd.readouterr().err
    assert (dist / "SHA256SUMS").read_text() == checksums
    assert build_one_node(dist) == (archives, used)


# Prints the ELF machine numbers of Python and of our shared libraries, after importing a module.
MACHINES = """
import importlib, pathlib, sys
importlib.import_module(sys.argv[1])
files = [pathlib.Path("/usr/bin/python3"), *pathlib.Path("/opt").rglob("*.so*")]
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

    assert docker("run", "--rm", "--network", "none", *emulated, *pulled, "/usr/bin/python3", "-c", MACHINES, module) == "{183}\n"


def test_published_chart_names_the_published_images(release: Path, digest: str) -> None:
    helm = output("bash", "deploy/install_helm.sh")
    chart = (f"oci://{HOST}/gpu/vgpu", "--plain-http", "--version", __version__)

    rendered = output(helm, "template", "vgpu", *chart, "--namespace", "gpu", "--kube-version", "1.37.0")

    assert set(re.findall(r" image: \"?([^\s\"]+)", rendered)) == {*IMAGES[1:], IMAGE["kubectl"], copy_of(digest)}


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


def test_the_archives_hold_the_images_that_the_manifests_name(release: Path, digest: str, docker: Callable[..., str]) -> None:
    loaded = [docker("load", "--input", str(release / f"vgpu-{service}.tar.gz")).split()[-1] for service in SERVICES]
    alone, whole = (
        set(re.findall(r" image: (\S+)", (release / f"install-{overlay}.yaml").read_text()))
        for overlay in ("device-plugin-only", "production")
    )

    assert loaded == IMAGES
    assert alone == {IMAGES[0]}
    assert whole == {*IMAGES[1:], copy_of(digest)}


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


def test_the_overlay_of_the_release_works_wherever_it_is_unpacked(release: Path, digest: str, tmp_path: Path) -> None:
    subprocess.run(["tar", "--extract", "--file", release / "manifests.tar.gz", "--directory", tmp_path], check=True)
    overlay = tmp_path / "kustomization.yaml"
    overlay.write_text(overlay.read_text().replace("#  -", "  -"))

    shown = subprocess.run([ROOT / "deploy/render.sh", tmp_path], capture_output=True, text=True, check=True).stdout

    assert set(re.findall(r" image: (\S+)", shown)) >= {*IMAGES, copy_of(digest)}
    assert "kind: NetworkPolicy" in shown


def test_start_hook_runs_on_arm64(cross: Path, tmp_path: Path) -> None:
    (hook := tmp_path / "hook").write_bytes(start_hook.program("aarch64"))
    hook.chmod(0o555)

    ran = subprocess.run([cross / "usr/bin/qemu-aarch64-static", "-strace", hook], capture_output=True, text=True, check=True)

    assert ran.stderr.split()[1:] == ["exit_group(0)"]
