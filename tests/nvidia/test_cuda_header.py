"""The C compiler compares the self-test's ctypes declarations and the mock libcuda with NVIDIA's cuda.h."""

import ctypes
import re
from pathlib import Path
from typing import Any

import pytest

from vgpu_dra.selftest import _abi
from vgpu_testkit.nvidia import c_abi, parts

pytestmark = pytest.mark.nvidia

MOCK = Path(__file__).parents[2] / "simulator/src/vgpu_simulator/native/cuda"
# With this, the header declares each version of a function under the name of its symbol.
ALL_SYMBOLS = "-D__CUDA_API_VERSION_INTERNAL"


def parameter(kind: Any) -> c_abi.Parameter:
    target = ctypes.c_char if kind is ctypes.c_char_p else kind._type_
    return c_abi.Parameter(
        size_bytes=ctypes.sizeof(kind),
        is_float=kind in (ctypes.c_float, ctypes.c_double),
        target_bytes=ctypes.sizeof(target) if isinstance(target, type) else None,
    )


def test_the_self_test_has_the_signatures_of_the_header() -> None:
    ours = {name: list(map(parameter, kinds)) for name, kinds in _abi.SIGNATURES.items()}

    header = c_abi.signatures(parts.cuda_header(), ours, ALL_SYMBOLS)

    assert c_abi.mismatches(ours, header) == {}


def test_the_first_version_of_a_function_does_not_pass_for_the_second() -> None:
    ours = {"cuMemAlloc": list(map(parameter, _abi.SIGNATURES["cuMemAlloc_v2"]))}

    header = c_abi.signatures(parts.cuda_header(), ours, ALL_SYMBOLS)

    assert list(c_abi.mismatches(ours, header)) == ["cuMemAlloc"]


def test_the_self_test_has_the_constants_and_struct_layouts_of_the_header() -> None:
    ours = {name: value for name, value in vars(_abi).items() if name.startswith("CU") and isinstance(value, int)}
    for struct in (one for one in ctypes.Structure.__subclasses__() if one.__module__ == _abi.__name__):
        ours[f"sizeof({struct.__name__})"] = ctypes.sizeof(struct)
        for field in (name for name, _ in struct._fields_ if not name.startswith("_")):
            ours[f"__builtin_offsetof({struct.__name__}, {field})"] = getattr(struct, field).offset
            ours[f"sizeof((({struct.__name__} *)0)->{field})"] = getattr(struct, field).size

    header = c_abi.evaluate(parts.cuda_header(), ours)

    assert (header["CUDA_ERROR_OUT_OF_MEMORY"], header["__builtin_offsetof(CUlaunchConfig, hStream)"]) == (2, 32)
    assert ours == header
