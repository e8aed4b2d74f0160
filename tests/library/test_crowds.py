"""Seeded crowds: processes and threads that start, allocate, load and launch at once, in a share that has no byte to spare.

NVML is 30 times slower than on an H200. Each process also has a thread that keeps requesting the whole share.
"""

import random

import pytest

from vgpu_state.container_abi import CONFIG_DIR
from vgpu_testkit.library.container import CONTEXT_MIB, HOST_PIDS
from vgpu_testkit.library.limits_file import OWN_PIDS
from vgpu_testkit.library.memory import HELPERS

pytestmark = pytest.mark.privileged

PROCESSES, THREADS, STEPS = 3, 3, 12
ROUTES = ["plain", "pitch", "managed", "async", "pool", "vmm", "array-2d"]
STACKS_MIB = 500
FRAME_BYTES = 1024 + 50 * 256  # The GPU runs 40,960 threads.
CROWD = """
    import threading
    from concurrent.futures import ThreadPoolExecutor

    def run(steps, barrier):
        "Returns the steps that were denied. Each allocation replaces the thread's last one."
        barrier.wait()
        start()
        held, stream = [], new_stream()

        def replace(route, mib):
            free(held)
            held[:] = []
            held[:] = allocate(route, mib)

        actions = {
            "allocate": lambda route, mib: error(replace, route, mib),
            "module": lambda mib: error(function_of, ptx(data=mib)),
            "library": lambda mib: launch(kernel_of(ptx(data=mib)), stream),
            "kernel": lambda frame: launch(kernel_of(ptx(frame=frame)), stream),
        }
        return [step for step in steps if actions[step[0]](*step[1:])]

    def probe(barrier, is_over):
        barrier.wait()
        start()
        while not is_over.is_set():
            free_mib, total_mib = memory()
            assert free_mib == total_mib or error(allocate, "plain", total_mib) == 2

    def crowd(plans):
        barrier, is_over = threading.Barrier(len(plans) + 1), threading.Event()
        with ThreadPoolExecutor(len(plans) + 1) as threads:
            prober = threads.submit(probe, barrier, is_over)
            try:
                return sum(threads.map(run, plans, [barrier] * len(plans)), [])
            finally:
                is_over.set()
                prober.result()
"""


def draw_steps(numbers):
    """Returns the steps of a thread, and its usage after them. That is also its peak."""
    most_mib = numbers.choice([64, 128, 200])
    steps = [("kernel", FRAME_BYTES)] if numbers.random() < 0.7 else []
    loads = [(numbers.choice(["module", "library"]), numbers.choice([2, 16, 64])) for _ in range(2)]
    others = [("allocate", numbers.choice(ROUTES), numbers.randrange(2, most_mib + 1, 2)) for _ in range(STEPS)]
    middle = [*loads, *others, ("kernel", FRAME_BYTES)]
    numbers.shuffle(middle)
    return [*steps, *middle, ("allocate", numbers.choice(ROUTES), most_mib)], most_mib + sum(mib for _, mib in loads)


@pytest.mark.parametrize("seed", range(4))
def test_whatever_fits_is_granted(container, seed):
    numbers = random.Random(seed)
    plans = [[draw_steps(numbers) for _ in range(THREADS)] for _ in range(PROCESSES)]
    share_mib = sum(CONTEXT_MIB + STACKS_MIB + sum(mib for _, mib in plan) for plan in plans)
    container.set_limits({0: container.slot(share_mib)}, mode=HOST_PIDS if seed % 2 else OWN_PIDS)
    helpers = HELPERS.replace("    start()\n", "", 1) + CROWD
    programs = [container.start(helpers, VGPU_MOCK_NVML_SLOWDOWN="30") for _ in plans]
    # As registry does. A process whose threads all allocate may not find itself among the host's PIDs.
    container.write(f"{CONFIG_DIR}/pids.config", "".join(f"{program.pid}\n" for program in programs).encode())

    for program, plan in zip(programs, plans, strict=True):
        program.send(f"crowd({[steps for steps, _ in plan]})")

    assert [program.receive() for program in programs] == [[]] * PROCESSES
    assert programs[0]("start(); memory()[0], error(allocate, 'plain', 2)") == [0, 2]
