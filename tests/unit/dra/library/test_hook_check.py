"""dra-plugin validates the built-in library against the node's driver."""

import shutil
import subprocess
from pathlib import Path

import pytest

from vgpu_daemon import run
from vgpu_daemon.workers import Workers
from vgpu_dra.library.builtin_files import built_folder
from vgpu_dra.library.hook_check import Hooked, Inconclusive, NotHooked, validate_hooks
from vgpu_dra.library.hook_watch import DriverFile, HookWatch
from vgpu_dra.partitions.limits_watch import LimitsWatch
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
    path = folder / "libcuda.so.1"
    command = ["gcc", "-shared", "-fPIC", "-Wl,-Bsymbolic,-soname,libcuda.so.1", f"-DANSWER={answer}", "-xc", "-", "-o", path]
    subprocess.run(command, input=DRIVER, text=True, check=True)
    return path


def install(node, source):
    target = node.root / "driver/usr/lib64/libcuda.so.550.90.07"
    Path(shutil.copy(source, f"{target}.new")).rename(target)


def test_simulated_driver_is_hooked():
    assert validate_hooks(built_folder(), driver=SIMULATED) == Hooked()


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

    assert validate_hooks(built, driver=real) == NotHooked(
        functions=("cuGetProcAddress_v2", "cuInit", "cuMemAlloc", "cuMemAlloc_v2")
    )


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
