"""The krew manifest of a release describes its archive. tests/images/test_clients.py installs both with krew."""

import hashlib
import os
import subprocess
import tarfile
from pathlib import Path

import pytest
import yaml

ROOT = Path(__file__).parents[2]


def package(folder: Path, url: str) -> subprocess.CompletedProcess[str]:
    (folder / "plugin").write_text("the plugin")
    command = [ROOT / "deploy/krew.sh", folder, folder / "plugin", "1.2.3"]
    return subprocess.run(command, env={**os.environ, "RELEASE_URL": url}, capture_output=True, text=True, check=False)


@pytest.mark.parametrize(
    ("url", "uri"),
    [
        ("", "kubectl-vgpu.tar.gz"),
        ("https://example.com/v1.2.3", "https://example.com/v1.2.3/kubectl-vgpu.tar.gz"),
        ("http://[::1]:8000/", "http://[::1]:8000/kubectl-vgpu.tar.gz"),
    ],
)
def test_manifest_names_the_archive_with_its_checksum_and_program(tmp_path: Path, url: str, uri: str) -> None:
    assert package(tmp_path, url).stderr == ""

    manifest, archive = yaml.safe_load((tmp_path / "vgpu.yaml").read_text()), tmp_path / "kubectl-vgpu.tar.gz"
    (platform,) = manifest["spec"]["platforms"]
    assert (manifest["metadata"]["name"], manifest["spec"]["version"]) == ("vgpu", "v1.2.3")
    assert (platform["uri"], platform["sha256"]) == (uri, hashlib.sha256(archive.read_bytes()).hexdigest())
    with tarfile.open(archive) as files:
        assert {file.name: file.mode for file in files} == {platform["bin"]: 0o755, "LICENSE": 0o644}


@pytest.mark.parametrize("url", ["example.com/v1", 'https://example.com/"', "https://example.com/v1?token=1"])
def test_invalid_release_url_is_rejected(tmp_path: Path, url: str) -> None:
    done = package(tmp_path, url)

    assert (done.returncode, os.listdir(tmp_path)) == (1, ["plugin"])
    assert done.stderr.endswith(" is invalid: use the folder's address, such as https://example.com/v1.2.3\n")
