"""dra-plugin validates the built-in library against the node's driver."""

import json
import shutil
import subprocess
from pathlib import Path
from types import SimpleNamespace

import pytest
from structlog.testing import capture_logs

from vgpu_daemon import run
from vgpu_daemon.workers import Workers
from vgpu_dra.library.builtin_files import built_folder
from vgpu_dra.library.hook_check import Hooked, Inconclusive, NotHooked, validate_hooks
from vgpu_dra.library.hook_watch import DriverFile, HookWatch
from vgpu_dra.partitions.limits_watch import LimitsWatch
from vgpu_hardware_check.gpu_checks import check_hooks
from vgpu_simulator.node.folders import FIXTURES
from vgpu_state.container_abi import Library
from vgpu_state.errors import PreconditionFailed
from vgpu_testkit.containerd.vgpu_node import until
from vgpu_testkit.dra.tree import ALLOCATION
from vgpu_testkit.messages import Mentions

SIMULATED = Path(__file__).parents[4] / "build/native/libcuda.so.1"
DRIVER = """
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
int cuInit(unsigned flags) { abort(); }
int cuMemAlloc_v2(void *pointer, size_t size) { abort(); }
int cuMemAlloc_v3(void *pointer, size_t size) { abort(); }
static int private_copy(void) { abort(); }
int cuDriverGetVersion(int *version) { *version = 13000; return 0; }
int cuGetProcAddress_v2(const char *name, void **function, int version, unsigned long flags, void *status) {
    *function = strcmp(name, "cuMemAlloc") ? NULL : (void *)(ANSWER);
    return 0;
}
"""


def driver(folder, answer):
    """Builds a driver whose cuGetProcAddress answers this C expression for cuMemAlloc. Any other use of it aborts."""
    return compile_driver(folder, DRIVER, f"-DANSWER={answer}")


def newer_driver(folder, *symbols):
    """Builds a driver of CUDA 14 that has these functions, and gives a runtime of that age a new version of each."""
    source = "#include <string.h>\nint cuDriverGetVersion(int *version) { *version = 14000; return 0; }\n"
    source += "".join(f"int {symbol}(void) {{ return 1; }} int {symbol}_v9(void) {{ return 2; }}\n" for symbol in symbols)
    source += "int cuGetProcAddress_v2(const char *name, void **function, int version, unsigned long flags, void *status) {\n"
    for symbol in symbols:
        source += f'if (!strcmp(name, "{symbol.partition("_")[0]}")) *function = version < 14000 ? {symbol} : {symbol}_v9;\n'
    return compile_driver(folder, source + "return 0; }")


def compile_driver(folder, source, *options):
    path = folder / "libcuda.so.1"
    command = ["gcc", "-shared", "-fPIC", "-Wl,-Bsymbolic,-soname,libcuda.so.1", *options, "-xc", "-", "-o", path]
    subprocess.run(command, input=source, text=True, check=True)
    return path


def write_state(folder, version, cuda_version):
    """Makes a simulated driver in this folder offer the functions of a version."""
    state = json.loads((FIXTURES / "h100x8.json").read_text()) | {"driver_version": version, "cuda_driver_version": cuda_version}
    (folder / "libnvidia-ml.mock.json").write_text(json.dumps(state))


def install(node, source):
    target = node.root / "driver/usr/lib64/libcuda.so.550.90.07"
    Path(shutil.copy(source, f"{target}.new")).rename(target)


@pytest.mark.parametrize(("version", "cuda_version"), [("470.256.02", 11040), ("580.178.04", 13000), ("615.71.09", 13050)])
def test_simulated_driver_is_hooked(tmp_path, version, cuda_version):
    write_state(tmp_path, version, cuda_version)

    assert validate_hooks(built_folder(), driver=Path(shutil.copy(SIMULATED, tmp_path))) == Hooked()


async def test_node_with_the_functions_of_driver_595_allocates_a_share(node):
    install(node, SIMULATED)
    write_state(node.root / "driver/usr/lib64", "595.45.04", 13020)

    with capture_logs() as lines:
        await node.node.hooks.poll()

    assert [line["event"] for line in lines] == ["enforcement library validated against the driver"]
    assert (node.node.hooks.fault, len(node.claims.prepare(ALLOCATION, requested_at_s=1000.0).vgpus)) == (None, 2)


def test_new_version_is_a_fault_only_if_a_limit_would_escape_through_it(tmp_path):
    needed = (
        "cuArray3DCreate_v2 cuArrayCreate_v2 cuCtxCreate_v2 cuCtxSetLimit cuDevicePrimaryCtxRetain cuGraphExecUpdate_v2 "
        "cuGraphInstantiateWithFlags cuGraphLaunch cuGraphUpload cuLaunchCooperativeKernel cuLaunchKernel cuLaunchKernelEx "
        "cuLibraryLoadData cuMemAlloc_v2 cuMemAllocAsync cuMemAllocFromPoolAsync cuMemAllocManaged cuMemAllocPitch_v2 "
        "cuMemCreate cuMemPoolCreate cuMipmappedArrayCreate cuModuleLoadData"
    )
    auxiliary = (
        "cuCtxDestroy_v2 cuCtxSynchronize cuDeviceTotalMem_v2 cuGreenCtxCreate cuInit cuLaunchHostFunc cuLibraryGetKernel "
        "cuMemFree_v2 cuMemGetInfo_v2 cuMemMap cuMemRelease cuMemcpyDtoH_v2 cuModuleUnload cuStreamWaitEvent"
    )

    verdicts = [
        validate_hooks(built_folder(), driver=newer_driver(tmp_path, *symbols.split()))
        for symbols in (f"{needed} {auxiliary}", auxiliary)
    ]

    assert verdicts == [
        NotHooked(functions=tuple(needed.replace("_v2", "").split())),
        Hooked(bypassed=tuple(auxiliary.replace("_v2", "").split())),
    ]


def test_hardware_check_passes_and_names_a_new_version_that_no_limit_needs(tmp_path):
    check = check_hooks(SimpleNamespace(library_dir=newer_driver(tmp_path, "cuLaunchHostFunc").parent))

    assert (check.result, check.message) == ("pass", "the library cannot intercept cuLaunchHostFunc, which no limit needs")


async def test_new_version_that_no_limit_needs_is_logged_and_withholds_nothing(node, tmp_path):
    install(node, newer_driver(tmp_path, "cuLaunchHostFunc"))

    with capture_logs() as lines:
        await node.node.hooks.poll()

    assert [(line["log_level"], line["reason"]) for line in lines] == [("warning", Mentions("cuLaunchHostFunc", "limits hold"))]
    assert (node.node.hooks.fault, len(node.claims.prepare(ALLOCATION, requested_at_s=1000.0).vgpus)) == (None, 2)


@pytest.mark.parametrize(
    ("answer", "verdict"),
    [
        ("cuMemAlloc_v2", Hooked()),
        ("private_copy", NotHooked(functions=("cuMemAlloc",))),
        ("flags == 2 ? (void *)private_copy : cuMemAlloc_v2", NotHooked(functions=("cuMemAlloc",))),
        ("version < 13000 ? cuMemAlloc_v2 : cuMemAlloc_v3", NotHooked(functions=("cuMemAlloc",))),
        ("NULL", Inconclusive(reason="the driver's cuGetProcAddress returned no function")),
        ("(abort(), NULL)", Inconclusive(reason="exit status -6")),
    ],
    ids=["exported", "foreign pointer", "only with per-thread streams", "new version", "no answer", "crash"],
)
def test_verdict_depends_on_what_the_driver_answers(tmp_path, answer, verdict):
    assert validate_hooks(built_folder(), driver=driver(tmp_path, answer)) == verdict


def test_front_that_leads_past_the_library_is_not_hooked(tmp_path):
    built = shutil.copytree(built_folder(), tmp_path / "built")
    real = driver(tmp_path, "cuMemAlloc_v2")
    (built / "front/cuda.so").unlink()
    (built / "front/cuda.so").symlink_to(real)

    assert validate_hooks(built, driver=real) == NotHooked(functions=("cuGetProcAddress_v2", "cuMemAlloc", "cuMemAlloc_v2"))


def test_driver_that_hangs_is_inconclusive_at_the_deadline(tmp_path):
    verdict = validate_hooks(built_folder(), driver=driver(tmp_path, "(pause(), NULL)"), timeout_s=0.2)

    assert verdict == Inconclusive(reason="it did not finish within 0.2s")


async def test_shares_are_withheld_while_the_node_has_a_driver_that_is_not_hooked(node, tmp_path):
    install(node, driver(tmp_path, "private_copy"))
    limits = LimitsWatch(node.node.check_limits, Workers(), on_change=lambda: None)

    async with run.background_tasks({"hooks": node.node.hooks.serve(every_s=0.01, on_change=limits.poll)}):
        await until(lambda: limits.fault, "the fault")
        assert limits.fault == (
            "GPU shares are unavailable: the built-in enforcement library cannot intercept cuMemAlloc in GPU driver 550.90.07, "
            "so limits would not apply; install another driver version, or use the external library: add "
            "components/library-set (Helm: librarySet.image=IMAGE). See docs/operate/enforcement-library.md"
        )
        with pytest.raises(PreconditionFailed, match="cannot intercept"):
            node.claims.prepare(ALLOCATION, requested_at_s=1000.0)

        install(node, driver(tmp_path, "cuMemAlloc_v2"))
        await until(lambda: limits.fault is None, "the recovery")


async def test_external_library_is_the_way_back(node, tmp_path):
    install(node, driver(tmp_path, "private_copy"))
    node.switch_to(Library.EXTERNAL)

    await node.node.hooks.poll()

    assert (node.node.hooks.fault, len(node.claims.prepare(ALLOCATION, requested_at_s=1000.0).vgpus)) == (None, 2)


async def test_inconclusive_check_withholds_nothing_and_is_repeated_with_backoff_until_it_has_a_verdict(node):
    verdicts = [Inconclusive(reason="busy"), Inconclusive(reason="busy"), NotHooked(functions=tuple("abcde"))]
    watch = HookWatch(lambda: DriverFile.at(SIMULATED, "580"), lambda _: verdicts.pop(0), clock=lambda: node.now_s)
    seen = []

    for passed_s in (0, 0.5, 0.5, 1, 1, 1000):
        node.now_s += passed_s
        await watch.poll()
        seen.append((len(verdicts), watch.fault))

    fault = Mentions("a, b, c and 2 more in GPU driver 580")
    assert seen == [(2, None), (2, None), (1, None), (1, None), (0, fault), (0, fault)]
