"""Random steps of kubelet and an administrator on GPUs with dynamic MIG, with crashes, reboots and GPU resets.

After each step the driver has exactly the instances of the prepared claims and the administrator's, and each claim reaches
only its own. The variables of test_state_machine.py apply.
"""

import os
import random
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import suppress
from pathlib import Path

import pytest

from vgpu_simulator import polling
from vgpu_simulator.kubelet.values import CallFailed
from vgpu_simulator.node.manifests import Manifest
from vgpu_testkit import gpu_setup
from vgpu_testkit.dra.bench import make_bench, make_kubelet
from vgpu_testkit.faults.crash_control import CrashControl
from vgpu_testkit.mig_bench import MigBench
from vgpu_testkit.node.mig_driver import Instance

STEPS = 4 * int(os.environ.get("VGPU_STATE_MACHINE_EXAMPLES", "20"))
SEED = int(os.environ.get("VGPU_STATE_MACHINE_SEED", "0"))
# Profile ID: size and starts on an H100. Source: NVIDIA's MIG user guide.
PROFILES = {19: (1, range(7)), 15: (2, (0, 2, 4, 6)), 14: (2, (0, 2, 4)), 9: (4, (0, 4)), 5: (4, (0,)), 0: (8, (0,))}
DEVICES = [f"gpu-{gpu}-mig-{id_}-{at}-{size}" for gpu in (0, 1) for id_, (size, starts) in PROFILES.items() for at in starts]


def slices(*devices: str) -> list[tuple[int, int]]:
    """The GPU and number of each memory slice of the devices."""
    parts = [[int(word) for word in device.split("-") if word.isdigit()] for device in devices]
    return [(gpu, number) for gpu, _, start, size in parts for number in range(start, start + size)]


class Machine:
    """The state of a run: `claims` are the prepared claims with their devices, `foreign` the administrator's instances."""

    def __init__(self, mig: MigBench, root: Path, seed: int) -> None:
        self.mig = mig
        self.random = random.Random(seed)
        self.claims: dict[str, tuple[Manifest, list[str]]] = {}
        self.foreign: dict[str, Instance] = {}
        self.tally: Counter[str] = Counter()
        self.controls = CrashControl(root / "dra-control"), CrashControl(root / "setup-control")
        mig.bench.dra.environment |= self.controls[0].variables(mig.bench.roots)
        mig.setup.environment |= self.controls[1].variables([gpu_setup.directory(mig.bench.node)])

    async def step(self) -> None:
        weights = {self.prepare: 8, self.create_foreign: 1, self.reboot: 1, self.reset: 1, self.restart: 1}
        if self.claims:
            weights |= {self.unprepare: 4, self.unprepare_in_use: 1}
        (step,) = self.random.choices(list(weights), list(weights.values()))
        print(step.__name__, {name: devices for name, (_, devices) in self.claims.items()}, list(self.foreign))
        self.tally[step.__name__] += 1
        await step()
        await self.check()

    async def check(self) -> None:
        expected = sorted([*self.foreign, *(device for _, devices in self.claims.values() for device in devices)])

        async def is_settled() -> bool:
            with suppress(FileNotFoundError):  # an instance is being destroyed
                is_reached = all(sorted(self.mig.reachable(claim)) == sorted(own) for claim, own in self.claims.values())
                return is_reached and sorted(self.mig.devices()) == expected
            return False

        await polling.until(is_settled)
        assert len(set(slices(*expected))) == len(slices(*expected))
        assert set(self.foreign.values()) <= set(self.mig.driver.instances())

    async def prepare(self) -> None:
        """The scheduler may be wrong, so the devices may overlap others, or each other."""
        devices = self.random.sample([device for device in DEVICES if device not in self.foreign], self.random.choice((1, 1, 2)))
        claim = self.mig.claim(f"claim-{self.tally.total()}", *devices)
        wanted = slices(*devices, *self._taken())
        if await self._is_interrupted(self.mig.prepare, claim) and self.random.random() < 0.5:
            assert await self.mig.unprepare(claim) == ""
            return
        error = await self.mig.prepare(claim)
        assert (error == "") is (len(set(wanted)) == len(wanted)), (devices, error)
        self.tally["rejected" if error else "prepared"] += 1
        if not error:
            self.claims[claim.name] = claim, devices

    async def unprepare(self) -> None:
        claim, _ = self.claims.pop(self.random.choice(list(self.claims)))
        await self._is_interrupted(self.mig.unprepare, claim)
        assert await self.mig.unprepare(claim) == ""

    async def unprepare_in_use(self) -> None:
        """A process outlives its pod. Then the claim is either wanted again, or not."""
        claim, devices = self.claims[self.random.choice(list(self.claims))]
        gpu, start = slices(devices[0])[0]
        with self.mig.driver.in_use(self.mig.gpus[gpu], start):
            assert await self.mig.unprepare(claim) != ""
        if self.random.random() < 0.5:
            assert await self.mig.prepare(claim) == ""
        else:
            assert await self.mig.unprepare(self.claims.pop(claim.name)[0]) == ""

    async def create_foreign(self) -> None:
        free = [device for device in DEVICES if "-19-" in device and set(slices(device)).isdisjoint(slices(*self._taken()))]
        if free:
            device = self.random.choice(free)
            gpu, start = slices(device)[0]
            self.foreign[device] = self.mig.driver.create(self.mig.gpus[gpu], 19, start)

    async def reboot(self) -> None:
        self.mig.power_cycle()
        self.foreign.clear()
        await self.mig.start()
        for claim, _ in list(self.claims.values()):
            if self.random.random() < 0.7:
                assert await self.mig.prepare(claim) == ""
            else:
                assert await self.mig.unprepare(self.claims.pop(claim.name)[0]) == ""

    async def reset(self) -> None:
        gpu = self.random.choice(self.mig.gpus)
        self.mig.driver.reset(gpu, keeps_uuids=self.random.random() < 0.5)
        self.foreign = {name: instance for name, instance in self.foreign.items() if instance.gpu != gpu}

    async def restart(self) -> None:
        self.random.choice((self.mig.bench.dra, self.mig.setup)).kill()
        await self.mig.start()

    async def _is_interrupted(self, call, claim: Manifest) -> bool:
        """In a third of the cases, makes the call, during which a service is killed."""
        if self.random.random() < 2 / 3:
            return False
        daemon, control = self.random.choice(list(zip((self.mig.bench.dra, self.mig.setup), self.controls, strict=True)))
        control.kill_before(self.random.randint(1, 14))
        with suppress(CallFailed):
            await call(claim)
        control.disarm()
        daemon.kill()
        await self.mig.start()
        self.tally["crash"] += 1
        return True

    def _taken(self) -> list[str]:
        return [*self.foreign, *(device for _, devices in self.claims.values() for device in devices)]


@pytest.fixture
async def mig(short_dir: Path, native: Path) -> AsyncIterator[MigBench]:
    bench = make_bench(short_dir, native=native)
    node = MigBench(bench, native=native)
    async with make_kubelet(bench.node, release="1.35") as bench.kubelet:
        yield node
        node.kill()


@pytest.mark.timeout(1800)
@pytest.mark.parametrize("shard", range(2))
async def test_instances_are_those_of_the_claims_after_every_step(mig: MigBench, short_dir: Path, shard: int) -> None:
    machine = Machine(mig, short_dir, 2 * SEED + shard)
    await mig.start()

    for _ in range(STEPS):
        await machine.step()
    while machine.claims:
        await machine.unprepare()

    await machine.check()
    print(dict(machine.tally))
    assert machine.tally.keys() >= {"prepared", "rejected", "crash", "reboot", "reset", "create_foreign", "unprepare_in_use"}
