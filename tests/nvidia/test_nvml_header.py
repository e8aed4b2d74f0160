"""Compares the table of NVML errors and the mock with NVIDIA's nvml.h, with real libraries, and with the calls in our source."""

import inspect
import re
import subprocess
from pathlib import Path

import pynvml
import pytest

from vgpu_simulator.node.folders import build_node
from vgpu_testkit.node.mig_driver import MigDriver
from vgpu_testkit.node.nvml_scenario import hear_once
from vgpu_testkit.nvidia import c_abi, nvml_errors, parts

pytestmark = pytest.mark.nvidia

CALLS = nvml_errors.CALLS | nvml_errors.SETUP_CALLS
ROOT = Path(__file__).parents[2]
# The header documents a deprecated function only at its successor.
DOCUMENTED_AT = {"nvmlDeviceGetTemperature": "nvmlDeviceGetTemperatureV"}
# The wrappers call these for version=2, and we pass version=1.
NOT_CALLED = {"nvmlDeviceGetGpuInstanceProfileInfoV", "nvmlGpuInstanceGetComputeInstanceProfileInfoV"}
# Makes each call about MIG instances fail in every way that it can. GPU 0 has a 3g device in use, and GPU 1 is not in MIG mode.
PROVOKE_ERRORS = """
import os
os.environ["VGPU_MOCK_PRIVILEGED"] = "1"
n.nvmlInit()
gpu, plain = map(n.nvmlDeviceGetHandleByIndex, (0, 1))
instance = n.nvmlDeviceGetGpuInstanceById(gpu, 1)
compute = n.nvmlGpuInstanceGetComputeInstanceById(instance, 0)
out, taken = ctypes.create_string_buffer(256), (ctypes.c_uint * 2)(0, 4)
calls = {
    "nvmlDeviceGetGpuInstancePossiblePlacements_v2": [(gpu, 9, out, out), (gpu, 99, out, out)],
    "nvmlDeviceCreateGpuInstanceWithPlacement": [(gpu, 9, taken, out), (plain, 9, taken, out)],
    "nvmlDeviceGetGpuInstances": [(gpu, 9, out, out), (plain, 9, out, out)],
    "nvmlDeviceGetGpuInstanceById": [(gpu, 2, out), (plain, 1, out)],
    "nvmlGpuInstanceGetInfo": [(instance, out)],
    "nvmlGpuInstanceDestroy": [(instance,)],
    "nvmlGpuInstanceGetComputeInstanceProfileInfo": [(instance, 4, 0, out)],
    "nvmlGpuInstanceCreateComputeInstance": [(instance, 0, out), (instance, 4, out)],
    "nvmlGpuInstanceGetComputeInstances": [(instance, 2, out, out), (instance, 4, out, out)],
    "nvmlGpuInstanceGetComputeInstanceById": [(instance, 1, out)],
    "nvmlComputeInstanceGetInfo_v2": [(compute, out)],
    "nvmlComputeInstanceDestroy": [(compute,)],
}
names = {code: name.removeprefix("NVML_ERROR_") for name, code in vars(n).items() if name.startswith("NVML_ERROR_")}
found = {function: set() for function in calls}
def call_all():
    for function, cases in calls.items():
        codes = {getattr(n.nvmlLib, function)(handle, *rest) for first, *rest in cases for handle in (first, None)}
        found[function] |= {names[code] for code in codes - {0}}
call_all()
os.environ["VGPU_MOCK_PRIVILEGED"] = "0"
call_all()
n.nvmlShutdown()
call_all()
tell(found)
"""


def documented_errors() -> dict[str, set[str]]:
    """By function, the errors in the comments between the previous declaration and its own."""
    pieces = re.split(r"nvmlReturn_t DECLDIR (\w+)\s*\(", parts.nvml_header().read_text())
    found: dict[str, set[str]] = {}
    for before, function in zip(pieces[::2], pieces[1::2], strict=False):
        found.setdefault(function, set(re.findall(r"NVML_ERROR_(\w+)", "".join(before.rpartition("@return")[1:]))))
    return found


def symbols_of(wrapper: str) -> set[str]:
    """The C functions that a name of nvidia-ml-py calls, also through other wrappers."""
    function = getattr(pynvml, wrapper, None)
    if not inspect.isfunction(function):
        return set()
    source = inspect.getsource(function)
    others = set(re.findall(r"\b(nvml[A-Z]\w+)\(", source)) - {wrapper}
    return set(re.findall(r'_nvmlGetFunctionPointer\("(\w+)"', source)).union(*map(symbols_of, others))


def test_the_table_has_a_row_for_each_call_in_our_source() -> None:
    files = [file for top in ("services", "shared", "tools") for file in (ROOT / top).glob("*/src/**/*.py")]
    # The hardware check's own calls only record a model, and accept any error.
    sources = [file.read_text() for file in files if "vgpu_hardware_check" not in file.parts]
    wrappers = {name for source in sources if "pynvml" in source for name in re.findall(r"\bnvml[A-Z]\w+", source)}

    assert {symbol for wrapper in wrappers for symbol in symbols_of(wrapper)} - NOT_CALLED == set(CALLS)


def test_the_table_has_an_outcome_for_each_documented_error() -> None:
    header = documented_errors()
    documented = {function: header[DOCUMENTED_AT.get(function, function)] for function in CALLS}

    assert documented["nvmlInitWithFlags"] == {"DRIVER_NOT_LOADED", "NO_PERMISSION", "UNKNOWN"}
    assert [function for function, errors in documented.items() if not errors] == []
    assert [(function, error) for function, row in CALLS.items() for error in documented[function] - set(row.outcomes)] == []


@pytest.mark.parametrize(
    ("branch", "newer"),
    [
        ("535", {"nvmlDeviceGetProcessesUtilizationInfo", "nvmlDeviceGetGpuFabricInfoV", "nvmlDeviceGetTemperatureV"}),
        ("550", {"nvmlDeviceGetTemperatureV"}),
    ],
)
def test_the_real_library_exports_each_call(branch: str, newer: set[str]) -> None:
    library = next(file for file in parts.driver_dir(branch).rglob(f"libnvidia-ml.so.{branch}.*") if not file.is_symlink())

    exported = subprocess.check_output(["nm", "--dynamic", "--defined-only", library], text=True).split()

    assert set(CALLS) - set(exported) == newer


def test_the_mock_has_the_struct_sizes_and_constants_of_the_header() -> None:
    mock = (ROOT / "simulator/src/vgpu_simulator/native/nvml/abi.h").read_text()
    sizes = re.findall(r"_Static_assert\((sizeof\(\w+\)) == (\d+)", mock)
    constants = re.findall(r"\b(NVML_\w+)(?: =)? (\d+)u?\b", mock)
    checks = "".join(f'_Static_assert({name} == {value}, "{name}");\n' for name, value in sizes + constants)

    command = ["gcc", "-fsyntax-only", "-include", str(parts.nvml_header()), "-x", "c", "-"]
    compiled = subprocess.run(command, input=checks, text=True, capture_output=True, check=False)

    assert ("sizeof(nvmlPciInfo_t)", "68") in sizes
    assert ("NVML_ERROR_UNKNOWN", "999") in constants
    assert (compiled.returncode, compiled.stderr) == (0, "")


def test_each_function_of_the_mock_has_the_signature_in_the_header(native: Path) -> None:
    exported = c_abi.exports(native / "libnvidia-ml.so.1")
    sources = (ROOT / "simulator/src/vgpu_simulator/native/nvml").glob("*.c")
    mock = {name: signature for source in sources for name, signature in c_abi.signatures(source, exported).items()}
    header = c_abi.signatures(parts.nvml_header(), exported, "-DNVML_NO_UNVERSIONED_FUNC_DEFS")

    assert set(mock) == exported
    assert [parameter.target_bytes for parameter in header["nvmlDeviceGetMemoryInfo_v2"]] == [None, 40]
    assert c_abi.mismatches(mock, header) == {}


def test_the_mock_fails_calls_about_instances_with_the_documented_errors(tmp_path: Path, native: Path) -> None:
    node = build_node(tmp_path / "node", native=native)
    driver = MigDriver(node)
    node.partition_gpu(driver.gpus[0], (9, 0))
    sources = (ROOT / "simulator/src/vgpu_simulator/native/nvml").glob("*_instances.c")
    header = documented_errors()

    with driver.in_use(driver.gpus[0], 0):
        provoked = hear_once(node, PROVOKE_ERRORS)

    assert set(provoked) == {name for file in sources for name in re.findall(r"EXPORT nvmlReturn_t (\w+)", file.read_text())}
    assert {function: errors for function, got in provoked.items() if (errors := header[function] ^ set(got))} == {
        # The header does not say that these require a privileged user.
        "nvmlGpuInstanceGetInfo": {"NO_PERMISSION"},
        "nvmlGpuInstanceGetComputeInstanceProfileInfo": {"NO_PERMISSION"},
        "nvmlComputeInstanceGetInfo_v2": {"NO_PERMISSION"},
        # Only a GPU in MIG mode has a GPU instance to pass.
        "nvmlGpuInstanceDestroy": {"NOT_SUPPORTED"},
        "nvmlGpuInstanceGetComputeInstanceById": {"NOT_SUPPORTED"},
    }
