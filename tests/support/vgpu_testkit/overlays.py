"""Builds a user's overlay with the real kustomize."""

import json
import subprocess
from pathlib import Path

_DEPLOY = Path(__file__).parents[3] / "deploy"


def build_overlay(
    folder: Path, *components: str, on: str = "overlays/production", **site: object
) -> subprocess.CompletedProcess[str]:
    """Writes an overlay with these components and site settings into `folder`, and renders it."""
    (folder / "vgpu").symlink_to(_DEPLOY / "kustomize")
    header = {"apiVersion": "manager.nvidia.com/v1", "kind": "SiteSettings", "metadata": {"name": "site"}}
    (folder / "site.yaml").write_text(json.dumps(header | site))
    resources = [f"vgpu/{on}", *(["site.yaml"] if site else [])]
    named = [f"vgpu/components/{name}" for name in (*components, *(["site"] if site else []))]
    (folder / "kustomization.yaml").write_text(json.dumps({"resources": resources, "components": named}))
    return subprocess.run([_DEPLOY / "render.sh", folder], capture_output=True, text=True, check=False)
