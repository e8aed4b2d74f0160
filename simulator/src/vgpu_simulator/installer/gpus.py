"""The simulated GPUs of one node: the settings of components/simulated-gpus as the state of the mock NVML. Writes nothing."""

import re
from collections.abc import Mapping, Sequence
from typing import Any

from vgpu_simulator.node import gpu_models, mig
from vgpu_simulator.node.gpu_models import Model

State = dict[str, Any]

_MAX_GPUS = 16  # the slots of the enforcement library's limits file
_MIG_LAYOUTS = ("static", "empty")


class InstallFailed(Exception):
    """Raised with a message for the user."""


def read_state(environment: Mapping[str, str]) -> State:
    """The GPUs that the variables describe. Their UUIDs differ between nodes and models, and are stable across restarts.

    Raises:
        InstallFailed: a variable is missing or invalid.
    """
    node, choice = environment.get("NODE_NAME", ""), environment.get("GPU_MODEL", "").strip()
    if not node:
        raise InstallFailed("NODE_NAME is empty; set it to the pod's spec.nodeName")
    model = _as_simulated(_read_model(choice))
    profiles = model.get("mig_profiles", ())
    count = _parse_count(environment, "GPU_COUNT", range(1, _MAX_GPUS + 1))
    mig_count = _parse_count(environment, "MIG_GPU_COUNT", range(count + 1))
    if mig_count and not profiles:
        raise InstallFailed(f"MIG_GPU_COUNT is {mig_count}, but the model {choice} does not support MIG; set it to 0")
    layout = environment.get("MIG_LAYOUT", "static").strip().lower()
    if layout not in _MIG_LAYOUTS:
        raise InstallFailed(f"MIG_LAYOUT is {environment['MIG_LAYOUT']!r}; set it to one of {', '.join(_MIG_LAYOUTS)}")
    state = gpu_models.make_state(model, count=count, node=node)
    for gpu in state["gpus"][count - mig_count :]:
        places = _static_layout(profiles) if layout == "static" else []
        devices = [mig.device(gpu["uuid"], profile_id=profile, start=start, profiles=profiles) for profile, start in places]
        gpu.update(mig_mode=1, mig_devices=devices)
    return state


def _read_model(choice: str) -> Model:
    try:
        return gpu_models.read_model(choice)
    except gpu_models.InvalidModel as exc:
        raise InstallFailed(f"GPU_MODEL: {exc}") from exc


def _as_simulated(model: Model) -> Model:
    """The model with MIG mode off, and "Simulated" for its brand, so that every tool shows it. The self-test looks for it."""
    gpu = model["gpu"]
    name = re.sub(r"\A((NVIDIA|Tesla|Simulated) )?", "Simulated ", gpu["name"], count=1)
    return model | {"gpu": gpu | {"name": name, "mig_mode": gpu.get("mig_mode") and 0}}


def _parse_count(environment: Mapping[str, str], name: str, allowed: range) -> int:
    text = environment.get(name, "")
    if text.strip() not in map(str, allowed):
        raise InstallFailed(f"{name} is {text!r}; set it to an integer from {allowed[0]} to {allowed[-1]}")
    return int(text)


def _static_layout(profiles: Sequence[Mapping[str, Any]]) -> list[tuple[int, int]]:
    """The profile ID and first memory slice of the smallest device, and of the largest that fits after it."""
    ranked = sorted(profiles, key=lambda one: one["profile"])  # NVML numbers the profiles without a suffix first
    small = min(ranked, key=lambda one: one["size"])
    start = min(small["starts"])
    after = [one for one in ranked if max(one["starts"]) >= start + small["size"]]
    large = max(after, key=lambda one: one["size"], default=None)
    return [(small["id"], start), *([(large["id"], max(large["starts"]))] if large else [])]
