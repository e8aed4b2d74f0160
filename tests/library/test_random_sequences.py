"""Seeded sequences of allocations, frees, forks, kills and resizes in several processes, against a model of the share."""

import random
from dataclasses import dataclass, field

import pytest

from vgpu_testkit.library.container import CONTEXT_MIB, HOST_PIDS, Program
from vgpu_testkit.library.limits_file import OWN_PIDS

pytestmark = pytest.mark.privileged

STEPS = 250
ROUTES = ["plain", "pitch", "managed", "host-managed", "async", "pool", "vmm", "array"]
TOLERATED_MIB = 1024
# The child tries to free its parent's memory. It then closes the driver's descriptors, as a daemon does, and outlives its parent.
FORK = """
    import os, signal
    done, child_is_done = os.pipe()
    if os.fork() == 0:
        [error(free, calls) for calls in held.values()]
        os.closerange(child_is_done + 1, 1024)
        os.closerange(0, child_is_done + 1)
        signal.pause()
    os.close(child_is_done)
    os.read(done, 1)
    os.close(done)
"""


@dataclass
class Worker:
    program: Program
    held: dict[int, tuple[str, int]] = field(default_factory=dict)


class Share:
    """Applies each step to the container and to the model, and compares them."""

    def __init__(self, container, observer, seed):
        self.container, self.observer, self.random = container, observer, random.Random(seed)
        self.env = {"VGPU_MOCK_PID_OFFSET": str(seed % 2 * 5_000_000)}
        self.limit_mib, self.workers, self.verdicts = 3072, [], set()
        self.empty_gpu_mib = observer("memory()[0]")
        container.set_limits({0: container.slot(self.limit_mib)}, mode=HOST_PIDS if seed % 2 else OWN_PIDS)

    def used_mib(self, *, with_managed=True):
        blocks = [block for worker in self.workers for block in worker.held.values()]
        return len(self.workers) * CONTEXT_MIB + sum(mib for route, mib in blocks if with_managed or "managed" not in route)

    def step(self, number):
        actions = {self.allocate: 50, self.free: 30, self.resize: 6, self.fork: 3, self.kill: 3, self.start: 5}
        (action,) = self.random.choices(list(actions), list(actions.values())) if self.workers else [self.start]
        action(number, self.random.choice(self.workers or [None]))
        assert self.empty_gpu_mib - self.observer("memory()[0]") == self.used_mib(with_managed=False)

    def start(self, *_):
        program = self.container.start("held = {}", **self.env)
        fits = self.used_mib() + CONTEXT_MIB <= self.limit_mib + TOLERATED_MIB
        assert program("error(start)") == (0 if fits else 2)
        if fits:
            self.workers.append(Worker(program))

    def allocate(self, number, worker):
        free_mib = self.limit_mib - self.used_mib()
        mib = max(2, self.random.choice([2, 2, 16, 64, 200, 512, free_mib, free_mib + 2]))
        route = self.random.choice(ROUTES)
        result = worker.program(f"error(lambda: held.update({{{number}: allocate({route!r}, {mib})}}))")
        assert result == (0 if mib <= free_mib else 2), (number, route, mib, free_mib)
        self.verdicts.add(result)
        if result == 0:
            worker.held[number] = route, mib

    def free(self, _, worker):
        if worker.held:
            number = self.random.choice(list(worker.held))
            worker.program(f"free(held.pop({number}))")
            del worker.held[number]

    def resize(self, *_):
        self.limit_mib = self.random.choice([1024, 2048, 3072, 5120])
        self.container.resize(self.container.slot(self.limit_mib))

    def fork(self, _, worker):
        worker.program(FORK)

    def kill(self, _, worker):
        worker.program.kill()
        self.workers.remove(worker)


@pytest.mark.parametrize("seed", range(4))
def test_cap_holds_and_what_fits_is_granted(new_container, seed):
    share = Share(new_container(), new_container(library=None).start(), seed)

    for number in range(STEPS):
        share.step(number)

    assert share.verdicts == {0, 2}
