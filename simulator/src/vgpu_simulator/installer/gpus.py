"""The simulated GPUs of one node: the settings of components/simulated-gpus as the state of the mock NVML. Writes nothing."""

from __future__ import annotations

import json
import uuid
from collections.abc import Mapping
from typing import Any

from vgpu_simulator.node import mig
from vgpu_simulator.node.folders import FIXTURES

State = dict[str, Any]

_FIXTURE_OF = {"a100": "a100x4", "h100": "h100x8", "t4": "t4x1"}
_MAX_GPUS = 16  # the slots of the enforcement library's limits file
# The profile ID and first memory slice of each device: a 1g and a 3g, or none.
_MIG_LAYOUTS = {"static": ((19, 0), (9, 4)), "empty": ()}


class InstallFailed(Exception):
    """Raised with a message for the user."""


def read_state(environment: Mapping[str, str]) -> State:
    """The GPUs that the variables describe. Their UUIDs differ between nodes and models, and are stable across restarts.

    Raises:
        InstallFailed: a variable is missing or invalid.
    """
    node, model = environment.get("NODE_NAME", ""), environment.get("GPU_MODEL", "")
    if not node:
        raise InstallFailed("NODE_NAME is empty; set it to the pod's spec.nodeName")
    fixture = _FIXTURE_OF.get(model.strip().lower())
    if fixture is None:
        raise InstallFailed(f"GPU_MODEL is {model!r}; set it to one of {', '.join(_FIXTURE_OF)}")
    state: State = json.loads((FIXTURES / f"{fixture}.json").read_text())
    count = _parse_count(environment, "GPU_COUNT", range(1, _MAX_GPUS + 1))
    mig_count = _parse_count(environment, "MIG_GPU_COUNT", range(count + 1))
    if mig_count and "mig_profiles" not in state:
        raise InstallFailed(f"MIG_GPU_COUNT is {mig_count}, but the model {model} does not support MIG; set it to 0")
    layout = _MIG_LAYOUTS.get(environment.get("MIG_LAYOUT", "static").strip().lower())
    if layout is None:
        raise InstallFailed(f"MIG_LAYOUT is {environment['MIG_LAYOUT']!r}; set it to one of {', '.join(_MIG_LAYOUTS)}")
    links = {} if fixture == _FIXTURE_OF["t4"] else {"nvlinks": ["switch"]}  # the other models are on an NVSwitch board
    gpus = [_gpu(state["gpus"][0] | links, node, index) for index in range(count)]
    for gpu in gpus[count - mig_count :]:
        devices = [mig.device(gpu["uuid"], profile_id=profile, start=start) for profile, start in layout]
        gpu.update(mig_mode=1, mig_devices=devices)
    return state | {"gpus": gpus}


def _parse_count(environment: Mapping[str, str], name: str, allowed: range) -> int:
    text = environment.get(name, "")
    if text.strip() not in map(str, allowed):
        raise InstallFailed(f"{name} is {text!r}; set it to an integer from {allowed[0]} to {allowed[-1]}")
    return int(text)


def _gpu(template: State, node: str, index: int) -> State:
    # In place of the brand, so that every tool that shows the model also shows this. The self-test looks for the word.
    name = f"Simulated {template['name'].partition(' ')[2]}"
    identity = uuid.uuid5(uuid.NAMESPACE_DNS, f"{index}.{name}.{node}")
    return template | {
        "uuid": f"GPU-{identity}",
        "name": name,
        "minor": index,
        "pci_bus_id": f"00000000:{0x1B + index:02X}:00.0",
        "serial": f"{identity.int % 10**13:013}",
    }
