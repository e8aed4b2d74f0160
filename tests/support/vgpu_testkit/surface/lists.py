"""Compares the product with the lists in tests/compatibility/surface. As a program, adds new entries and removes none."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

from vgpu_testkit.surface import cluster, endpoints, inputs, manifests, outputs

FOLDER = Path(__file__).parents[3] / "compatibility/surface"
EXTRACTORS = {
    "alerts.txt": manifests.alerts,
    "commands.txt": inputs.commands,
    "components.txt": manifests.components,
    "devices.txt": cluster.devices,
    "events.txt": cluster.events,
    "feature-gates.txt": inputs.feature_gates,
    "flags.txt": inputs.flags,
    "json-keys.txt": outputs.json_keys,
    "labels.txt": cluster.labels,
    "metrics.txt": endpoints.metrics,
    "objects.txt": manifests.objects,
    "routes.txt": endpoints.routes,
    "rpcs.txt": endpoints.rpcs,
    "taints.txt": cluster.taints,
    "variables.txt": inputs.variables,
}


def differences(file: Path, entries: Iterable[str]) -> list[str]:
    """One message for each entry that only the list or only the product has."""
    listed, found = _read(file), set(entries)
    removed = [f"{file.name}: `{entry}` is gone from the product; keep it working" for entry in sorted(listed - found)]
    return removed + [f"{file.name}: `{entry}` is not listed; run `make surface`" for entry in sorted(found - listed)]


def extend(file: Path, entries: Iterable[str]) -> None:
    """Adds the entries to the list, and prints the new ones."""
    listed, found = _read(file), set(entries)
    file.write_text("".join(f"{entry}\n" for entry in sorted(listed | found)))
    for entry in sorted(found - listed):
        print(f"{file.name}: added {entry}")


def _read(file: Path) -> set[str]:
    return set(file.read_text().splitlines()) if file.exists() else set()


if __name__ == "__main__":
    for name, extract in EXTRACTORS.items():
        extend(FOLDER / name, extract())
