"""GPU models: one board with its driver, as a JSON file, and the state of the mock NVML for a node with such GPUs.

The files in `models` follow public recordings. A model is an object with these keys:

* `driver_version` ("580.105.08") and `cuda_driver_version` (13000).
* `gpu`: what all boards of the model have in common. `_GPU` lists the keys, and native/nvml/state.c their defaults. Null means
  that NVML answers NOT_SUPPORTED.
* `mig_profiles`, optional: the GPU instance profiles, with the keys in `_PROFILE`. native/nvml/state.h explains them.
* `unsupported`, optional: the C names of further NVML functions that answer NOT_SUPPORTED.
* `recorded` and `derived`, optional: for readers, the source of each fact.

A file holds a model, or a report that has one under the key `model`. The image vgpu-simulator has only the standard library.
"""

import json
import re
import uuid
from collections.abc import Callable, Collection, Mapping
from pathlib import Path
from typing import Any

Model = dict[str, Any]
State = dict[str, Any]

_FOLDER = Path(__file__).parent / "models"
NAMES = tuple(sorted(file.stem for file in _FOLDER.glob("*.json")))

_Rule = tuple[str, Callable[[Any], object]]  # what a value must be, and the test for it


class InvalidModel(Exception):
    """Raised with a message for the user."""


def read_model(choice: str) -> Model:
    """The model with this name, or the one in the file at this path. A path has a slash, or ends in .json.

    Raises:
        InvalidModel: there is no such model, or the file does not hold one.
    """
    if choice.lower() in NAMES:
        path = _FOLDER / f"{choice.lower()}.json"
    elif "/" in choice or choice.endswith(".json"):
        path = Path(choice)
    else:
        raise InvalidModel(f"unknown GPU model {choice!r}; use one of {', '.join(NAMES)}, or the path of a model file")
    try:
        document = json.loads(path.read_bytes())
        model: Model = document.get("model", document) if isinstance(document, dict) else document
        check_model(model)
    except OSError as exc:
        raise InvalidModel(f"cannot read the GPU model {choice!r}: {exc.strerror}") from exc
    except (ValueError, RecursionError) as exc:
        raise InvalidModel(f"the GPU model {choice!r} is invalid JSON: {exc}") from exc
    except InvalidModel as exc:
        raise InvalidModel(f"the GPU model {choice!r} is invalid: {exc}") from exc
    return model


def check_model(model: Any) -> None:
    """Raises InvalidModel for whatever the mock NVML would reject. The mock itself could only report a missing driver."""
    _check_object(model, "the model", _MODEL, optional=("mig_profiles", "unsupported", "recorded", "derived"))
    gpu = model["gpu"]
    _check_object(gpu, "gpu", _GPU, optional=_GPU.keys() - {"name", "memory_mib", "compute_capability", "architecture"})
    if gpu.get("reserved_mib", 0) > (gpu["memory_mib"] or 0):
        raise InvalidModel("reserved_mib of gpu must not exceed memory_mib")
    for index, profile in enumerate(model.get("mig_profiles", ())):
        _check_object(profile, f"mig_profiles[{index}]", _PROFILE, optional=("encoders",))
        if max(profile["starts"]) + profile["size"] > _MAX_MEMORY_SLICES:
            raise InvalidModel(f"the placements of mig_profiles[{index}] must end within {_MAX_MEMORY_SLICES} memory slices")


def make_state(model: Model, *, count: int, node: str = "") -> State:
    """The state of the mock NVML with `count` such GPUs. Their UUIDs follow from the GPU's name and `node`."""
    version, cuda_version = model["driver_version"], model["cuda_driver_version"]
    return {
        "driver_version": version,
        "nvml_version": f"{cuda_version // 1000}.{version}",
        "cuda_driver_version": cuda_version,
        "gpus": [_with_identity(model["gpu"], node, index) for index in range(count)],
        **{key: model[key] for key in ("mig_profiles", "unsupported") if model.get(key)},
        "faults": [],
        "events": [],
    }


def _with_identity(gpu: Mapping[str, Any], node: str, index: int) -> dict[str, Any]:
    identity = uuid.uuid5(uuid.NAMESPACE_DNS, f"{index}.{gpu['name']}.{node}")
    return {
        **gpu,
        "uuid": f"GPU-{identity}",
        "minor": index,
        "pci_bus_id": f"00000000:{0x1B + index:02X}:00.0",
        "serial": f"{identity.int % 10**13:013}",
    }


def _check_object(value: Any, where: str, rules: Mapping[str, _Rule], *, optional: Collection[str]) -> None:
    if not isinstance(value, dict):
        raise InvalidModel(f"{where} must be an object")
    if missing := [key for key in rules if key not in value and key not in optional]:
        raise InvalidModel(f"{where} lacks {', '.join(missing)}")
    for key, found in value.items():
        if key not in rules:
            raise InvalidModel(f"{where} has the unknown key {key!r}; the keys are {', '.join(rules)}")
        expected, is_valid = rules[key]
        if not is_valid(found):
            raise InvalidModel(f"{key} of {where} must be {expected}")


def _integer(lowest: int = 0, highest: int = 2**32 - 1) -> _Rule:
    return f"an integer from {lowest} to {highest}", lambda value: type(value) is int and lowest <= value <= highest


def _or_null(rule: _Rule) -> _Rule:
    return f"{rule[0]}, or null", lambda value: value is None or rule[1](value)


def _text(expected: str, form: str) -> _Rule:
    return expected, lambda value: isinstance(value, str) and re.fullmatch(form, value, re.ASCII)


def _list(rule: _Rule, *, fewest: int = 0, most: int) -> _Rule:
    return (
        f"a list of {most if fewest == most else f'{fewest} to {most}'} items, each {rule[0]}",
        lambda value: isinstance(value, list) and fewest <= len(value) <= most and all(map(rule[1], value)),
    )


# The limits are those of native/nvml/state.h and state_mig.h.
_MAX_MEMORY_SLICES = 48
_OBJECT: _Rule = "an object", lambda value: isinstance(value, dict)
_MODEL = {
    "driver_version": _text("a version such as 580.105.08", r"\d{1,4}(\.\d{1,4}){1,2}"),
    "cuda_driver_version": _integer(),
    "gpu": _OBJECT,
    "mig_profiles": _list(_OBJECT, most=32),
    "unsupported": _list(_text("the name of an NVML function", r"nvml\w{1,80}"), most=32),
    "recorded": _OBJECT,
    "derived": _OBJECT,
}
_GPU = {
    "name": _text("1 to 80 printable ASCII characters", r"[ -~]{1,80}"),
    "compute_capability": _list(_integer(), fewest=2, most=2),
    "mig_mode": _or_null(_integer(0, 1)),
    "pool_step_mib": _integer(1, 4096),
    "max_mig_devices": _integer(0, 16),
    "nvlinks": _list(_text('"switch"', "switch"), most=36),
    **dict.fromkeys(("architecture", "brand", "pci_device_id", "pci_subsystem_id", "reserved_mib"), _integer()),
    **dict.fromkeys(("temperature_c", "power_mw", "supported_events"), _integer()),
    **dict.fromkeys(("context_mib", "unlisted_init_mib", "unlisted_context_mib"), _integer(0, 4096)),
    **dict.fromkeys(("memory_mib", "numa_node", "fabric_clique", "ecc_corrected", "ecc_uncorrected"), _or_null(_integer())),
    **dict.fromkeys(("recovery_action", "remaps_pending", "retirements_pending"), _or_null(_integer())),
}
_PROFILE = {
    "profile": _integer(0, 17),
    "starts": _list(_integer(), fewest=1, most=_MAX_MEMORY_SLICES),
    **dict.fromkeys(("slices", "size", "instances", "memory_mib", "multiprocessors"), _integer(1)),
    **dict.fromkeys(("id", "copy_engines", "decoders", "encoders", "jpeg_engines", "ofa_engines"), _integer()),
}
