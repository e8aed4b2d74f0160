"""Draws the node as text: each GPU, and which containers have a share of it."""

from collections.abc import Sequence

from vgpu_demo.scene import GIB, DemoPod

_WIDTH = 40


def node_picture(pods: Sequence[DemoPod], *, gpus: int, memory_bytes: int, name: str) -> str:
    """One bar for the memory of each GPU. A letter is memory of one container, a dot is free memory."""
    owners: dict[int, list[tuple[str, str, int]]] = {i: [] for i in range(gpus)}
    letters = iter("ABCDEFGHIJKLMNOPQRSTUVWXYZ")
    for pod in pods:
        for container in pod.containers:
            letter = next(letters)
            for part in container.slices:
                owners[part.gpu].append((letter, f"{pod.name}/{container.name}", part.memory_bytes))
    rows = [f"  node-a: {gpus} × {name}, {memory_bytes / GIB:.1f} GiB each"]
    for gpu, parts in owners.items():
        bar = "".join(letter * max(1, round(memory / memory_bytes * _WIDTH)) for letter, _, memory in parts)
        legend = "   ".join(f"{letter} {who} {memory / GIB:g} GiB" for letter, who, memory in parts)
        rows.append(f"  GPU {gpu} │{bar[:_WIDTH]:·<{_WIDTH}}│ {legend}".rstrip())
    return "\n".join(rows)
