"""What `make release` leaves: somebody who has nothing else can check it, load it and install it."""

from __future__ import annotations

import json
import re
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
SERVICES = ("device-plugin", "dra-plugin", "monitor", "nri-plugin", "registry", "webhook")
DIGEST = "sha256:" + "ab" * 32
LIBRARY = f"ghcr.io/coldzerofear/vgpu-manager-dra-driver:latest@{DIGEST}"
IMAGES = [f"registry.example.com/gpu/vgpu-{service}:1.2.3" for service in SERVICES]


@pytest.fixture(scope="module")
def release(docker: Callable[..., str], tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("release") / "dist"
    names = ("IMAGE_PREFIX=registry.example.com/gpu/", "IMAGE_TAG=1.2.3", f"LIBRARY_DIGEST={DIGEST}")
    subprocess.run(["make", "release", f"DIST={folder}", "BUILD_OPTIONS=--network host", *names], cwd=ROOT, check=True)
    return folder


def test_every_file_has_a_checksum_that_holds(release: Path) -> None:
    checked = subprocess.run(["sha256sum", "--check", "SHA256SUMS"], cwd=release, capture_output=True, text=True, check=True)

    assert checked.stdout.splitlines() == [
        "install-device-plugin-only.yaml: OK",
        "install-production.yaml: OK",
        "kubectl-vgpu: OK",
        "manifests.tar.gz: OK",
        *(f"vgpu-{service}{kind}: OK" for service in SERVICES for kind in (".cdx.json", ".tar.gz")),
    ]


def test_the_archives_hold_the_images_that_the_manifests_name(release: Path, docker: Callable[..., str]) -> None:
    loaded = [docker("load", "--input", str(release / f"vgpu-{service}.tar.gz")).split()[-1] for service in SERVICES]
    alone, whole = (
        set(re.findall(r" image: (\S+)", (release / f"install-{overlay}.yaml").read_text()))
        for overlay in ("device-plugin-only", "production")
    )

    assert loaded == IMAGES
    assert alone == {IMAGES[0]}
    assert whole == {*IMAGES[1:], LIBRARY}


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

    assert set(re.findall(r" image: (\S+)", shown)) >= {*IMAGES, LIBRARY}
    assert "kind: NetworkPolicy" in shown
