"""The hardware check's loan finds each fault of the library or the driver that would break borrowing."""

import subprocess
import sys
import textwrap

import pytest

from vgpu_simulator.node.folders import build_node
from vgpu_testkit.node import external_library
from vgpu_testkit.node.faulty_library import with_faults

# Runs only the loan, with the external library in the first argument, or the built-in one if that file is empty.
# The second is Python code that changes what NVML reports.
LOAN_ALONE = """
    import pathlib, sys, pynvml
    from vgpu_hardware_check import container_root, limit_checks, machine
    from vgpu_hardware_check.loan import checks
    checks._POLL_S = 0.001
    opened = machine.open_machine()
    exec(sys.argv[2])
    external = container_root.LibraryFiles(kind=container_root.Library.EXTERNAL, content=pathlib.Path(sys.argv[1]).read_bytes())
    library = external if external.content else container_root.read_builtin()
    subject = limit_checks._Subject(machine=opened, library=library, plan=limit_checks._PLAN)
    for check in limit_checks._check_loan(subject, 2 << 30):
        print(check.result, check.name, check.message)
"""
LENT = "pass loan a process with a share of 1024 MiB held 1324 MiB; with its limit lowered again, it kept running and got no more"
REMAINING = "return used < total ? total - used : 0;"
DENIAL = "return bytes > remaining(&slot, slot.total_memory) ?"
USED_MEMORY_NEVER_FALLS = """
def read(gpu, version=None, original=pynvml.nvmlDeviceGetMemoryInfo, peak=[0]):
    memory = original(gpu, version)
    peak[0] = memory.used = max(peak[0], memory.used)
    return memory
pynvml.nvmlDeviceGetMemoryInfo = read
"""


@pytest.fixture
def try_loan(tmp_path, native):
    node = build_node(tmp_path, fixture="rtx2070x1", native=native)

    def run(library, nvml_change=""):
        (tmp_path / "library.so").write_bytes(library)
        command = [sys.executable, "-c", textwrap.dedent(LOAN_ALONE), tmp_path / "library.so", nvml_change]
        return subprocess.check_output(command, env={"LD_LIBRARY_PATH": str(node.nvml_library.parent)}, text=True).splitlines()

    return run


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        (REMAINING, "return total - used;", "above its lowered limit, the borrower's next allocation succeeded"),
        (
            REMAINING,
            "return used < total ? total - used : 1 << 20;",
            "above its lowered limit, the borrower still sees 1 MiB free",
        ),
        (
            DENIAL,
            f'if (!remaining(&slot, slot.total_memory)) control_fatal("usage", "above the limit"); {DENIAL}',
            "the probe stopped responding; last output: vgpu-control: usage: above the limit",
        ),
    ],
    ids=["underflow", "wrong free memory", "exit"],
)
def test_library_that_mishandles_usage_above_a_lowered_limit_fails_the_loan(try_loan, old, new, message):
    assert try_loan(external_library.edited(old, new)) == [f"fail loan {message}"]


def test_library_that_does_not_count_freed_memory_fails_the_return(try_loan):
    assert try_loan(with_faults("free-not-counted")) == [
        LENT,
        "fail loan-return back within its share, the borrower's next allocation failed: "
        "cuMemAlloc_v2 returned CUDA_ERROR_OUT_OF_MEMORY (2)",
    ]


def test_driver_that_hides_the_borrower_fails_the_loan(try_loan):
    lines = try_loan(b"", "pynvml.nvmlDeviceGetComputeRunningProcesses_v3 = lambda gpu: []")

    assert lines == ["fail loan NVML reports 0 MiB for a borrower that holds 1024 MiB"]


def test_driver_that_keeps_freed_memory_fails_the_return(try_loan):
    assert try_loan(b"", USED_MEMORY_NEVER_FALLS) == [
        LENT,
        "fail loan-return NVML still shows the memory as used 0.1 s after the borrower freed its memory",
    ]
