"""Compares the self-test's ctypes declarations and the mock libcuda with NVIDIA's cuda.h and libcuda."""

import ctypes
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from vgpu_selftest import abi, libcuda
from vgpu_testkit.library.container import build_library
from vgpu_testkit.nvidia import c_abi, parts

pytestmark = pytest.mark.nvidia

MOCK = Path(__file__).parents[2] / "simulator/src/vgpu_simulator/native/cuda"
# With this, the header declares each version of a function under the name of its symbol.
ALL_SYMBOLS = "-D__CUDA_API_VERSION_INTERNAL"
ENTRIES = re.findall(r"^ENTRY\((\w+), (\d+), (_v\d)?(_pt..)?\)", (MOCK / "entry_points.h").read_text(), re.M)
# Prints the symbols for which the self-test's lookup and dlsym return the same function. Neither needs a GPU.
RESOLVE = """
import ctypes as c, sys
cuda, version = c.CDLL(sys.argv[1]), int(sys.argv[2])
for symbol in sys.argv[3:]:
    found = c.c_void_p()
    cuda.cuGetProcAddress_v2(symbol.partition("_")[0].encode(), c.byref(found), version, c.c_uint64(0), None)
    if found.value == c.cast(cuda[symbol], c.c_void_p).value:
        print(symbol)
"""


def parameter(kind: Any) -> c_abi.Parameter:
    target = ctypes.c_char if kind is ctypes.c_char_p else kind._type_
    return c_abi.Parameter(
        size_bytes=ctypes.sizeof(kind),
        is_float=kind in (ctypes.c_float, ctypes.c_double),
        target_bytes=ctypes.sizeof(target) if isinstance(target, type) else None,
    )


def test_the_self_test_has_the_signatures_of_the_header() -> None:
    ours = {name: list(map(parameter, kinds)) for name, kinds in abi.SIGNATURES.items()}

    header = c_abi.signatures(parts.cuda_header(), ours, ALL_SYMBOLS)

    assert c_abi.mismatches(ours, header) == {}


def test_the_first_version_of_a_function_does_not_pass_for_the_second() -> None:
    ours = {"cuMemAlloc": list(map(parameter, abi.SIGNATURES["cuMemAlloc_v2"]))}

    header = c_abi.signatures(parts.cuda_header(), ours, ALL_SYMBOLS)

    assert list(c_abi.mismatches(ours, header)) == ["cuMemAlloc"]


def test_the_self_test_has_the_constants_and_struct_layouts_of_the_header() -> None:
    ours = {name: value for name, value in vars(abi).items() if name.startswith("CU") and isinstance(value, int)}
    for struct in (structure for structure in ctypes.Structure.__subclasses__() if structure.__module__ == abi.__name__):
        ours[f"sizeof({struct.__name__})"] = ctypes.sizeof(struct)
        for field in (name for name, _ in struct._fields_ if not name.startswith("_")):
            ours[f"__builtin_offsetof({struct.__name__}, {field})"] = getattr(struct, field).offset
            ours[f"sizeof((({struct.__name__} *)0)->{field})"] = getattr(struct, field).size

    header = c_abi.evaluate(parts.cuda_header(), ours)

    assert (header["CUDA_ERROR_OUT_OF_MEMORY"], header["__builtin_offsetof(CUlaunchConfig, hStream)"]) == (2, 32)
    assert ours == header


@pytest.mark.parametrize("branch", ["535", "550"])
def test_the_real_library_resolves_each_function_of_the_self_test_to_the_declared_symbol(branch: str) -> None:
    library = next(file for file in parts.driver_dir(branch).rglob(f"libcuda.so.{branch}.*") if not file.is_symlink())
    command = [sys.executable, "-c", RESOLVE, library, str(libcuda.PROC_ADDRESS_VERSION), *abi.SIGNATURES]

    assert subprocess.check_output(command, text=True).split() == list(abi.SIGNATURES)


def test_the_mock_has_the_constants_and_struct_layouts_of_the_header() -> None:
    text = (MOCK / "abi.h").read_text()
    expressions = re.findall(r"\b(CU\w+) = ", text) + [
        f"sizeof({name})" for name in re.findall(r"(\w+);$", text, re.M) if name[:2] == "CU"
    ]
    for body, struct in re.findall(r"typedef struct \{(.*?)\} (\w+);", text, re.S):
        for field in re.findall(r"(\w+)(?:\[\d+\])?[,;]", body):
            expressions += [f"__builtin_offsetof({struct}, {field})", f"sizeof((({struct} *)0)->{field})"]

    mock = c_abi.evaluate(MOCK / "abi.h", expressions)

    assert (mock["CUDA_ERROR_UNKNOWN"], mock["sizeof(CUdeviceptr)"], mock["__builtin_offsetof(CUlaunchConfig, hStream)"]) == (
        999,
        8,
        32,
    )
    assert mock == c_abi.evaluate(parts.cuda_header(), expressions)


def test_each_function_of_the_mock_has_the_signature_in_the_header(native: Path) -> None:
    exported = c_abi.exports(native / "libcuda.so.1") - {"vgpu_mock_own_percent"}  # for the mock NVML
    mock = {name: signature for source in MOCK.glob("*.c") for name, signature in c_abi.signatures(source, exported).items()}

    header = c_abi.signatures(parts.cuda_header(), exported, ALL_SYMBOLS)

    assert exported == {name + suffix + stream for name, _, suffix, stream in ENTRIES}
    assert {"cuMemAlloc_v2", "cuGraphInstantiate", "cuLaunchKernel_ptsz"} < mock.keys()  # those that it does not model are not
    assert c_abi.mismatches(mock, header) == {}


def test_the_mock_resolves_each_name_and_version_to_the_symbol_of_that_type() -> None:
    checks = [
        f"__builtin_types_compatible_p(PFN_{name}_v{version}{stream}, typeof(&{name}{suffix}{stream}))"
        for name, version, suffix, stream in ENTRIES
    ]

    headers = parts.cuda_header().parent
    agree = c_abi.evaluate(headers / "cudaTypedefs.h", checks, ALL_SYMBOLS, f"-I{headers}")

    assert ("cuCtxSynchronize", "13000", "_v2", "") in ENTRIES
    assert [check for check in checks if not agree[check]] == []


def test_the_mock_offers_every_version_of_its_functions_and_of_the_hooked_ones() -> None:
    """Otherwise no simulated node would notice a version that the library lacks."""
    hooked = {symbol.partition("_")[0] for symbol in c_abi.exports(build_library() / "libvgpu-control.so")}
    names = hooked | {name for name, *_ in ENTRIES}
    types = parts.cuda_header().with_name("cudaTypedefs.h").read_text()

    header = {entry for entry in re.findall(r"\*PFN_(cu\w+?)_v(\d+)(_pt..)?\)", types) if entry[0] in names}

    assert ("cuLaunchHostFunc", "13010", "_ptsz") in header
    assert header == {(name, version, stream) for name, version, _, stream in ENTRIES}
