"""The manifests and the chart follow `vgpu_state.__version__`."""

import re
import shutil
import subprocess
from pathlib import Path

from vgpu_state import __version__

ROOT = Path(__file__).parents[2]
VERSIONS = re.compile(r'(?:image: "?vgpu-[a-z-]+:|^version: |^appVersion: "?)(\d[\w.-]*)', re.MULTILINE)


def versions(*paths):
    return {version for path in paths for version in VERSIONS.findall(path.read_text())}


def test_tree_has_one_version():
    assert versions(ROOT / "docker-compose.yml", *ROOT.glob("deploy/**/*.yaml")) == {__version__}, "run make version"


def test_new_version_reaches_every_manifest(tmp_path):
    shutil.copytree(ROOT / "deploy", tmp_path / "deploy", symlinks=True)

    subprocess.run([ROOT / "deploy/set_version.sh", "9.8.7-rc.1", tmp_path], check=True)

    assert versions(*tmp_path.rglob("*.yaml")) == {"9.8.7-rc.1"}
