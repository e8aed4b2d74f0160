"""What the CDI directory gives to the containers of each claim, whichever specs have its devices."""

import json
from contextlib import suppress
from pathlib import Path
from typing import Any

SHARES = "k8s.manager.nvidia.com-claim_shared.vgpu.json"
WHOLE = "k8s.manager.nvidia.com-claim_shared.gpu.json"
MEMORY_ONLY = "k8s.manager.nvidia.com-claim_shared.memory-only.json"

_UID_LENGTH = 36


def devices_by_claim(cdi_dir: Path) -> dict[str, list[dict[str, Any]]]:
    """The devices of each claim, with the spec-level edits merged into each. Fails on a device that is defined twice."""
    found: dict[str, list[dict[str, Any]]] = {}
    for file in sorted(cdi_dir.glob("k8s.manager.nvidia.com-claim_*.json"), reverse=True):
        with suppress(FileNotFoundError):
            spec = json.loads(file.read_bytes())
            for device in (device for device in spec["devices"] if len(device["name"]) > _UID_LENGTH):  # not a list of GPUs
                known = found.setdefault(device["name"][:_UID_LENGTH], [])
                assert device["name"] not in [device["name"] for device in known], f"{device['name']} is defined twice"
                known.append({**device, "containerEdits": _merged(spec.get("containerEdits", {}), device["containerEdits"])})
    return found


def devices(cdi_dir: Path, uid: str) -> list[dict[str, Any]]:
    """The same for one claim. Empty if it has none."""
    return devices_by_claim(cdi_dir).get(uid, [])


def _merged(common: dict[str, list[Any]], own: dict[str, list[Any]]) -> dict[str, list[Any]]:
    return {key: [*common.get(key, []), *own.get(key, [])] for key in common | own}
