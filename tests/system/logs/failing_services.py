"""Tests whose services have a bug. `test_tracebacks.py` runs them in a pytest process of their own, and checks which fail."""

from collections.abc import Iterator
from dataclasses import fields
from pathlib import Path

import pytest

from vgpu_simulator.kubelet.values import KubeletRefusal
from vgpu_simulator.node.daemons import Daemon
from vgpu_testkit.dra.bench import DraBench, half_a_gpu
from vgpu_testkit.webhook.served import served

_BUG = "from vgpu_dra import app, kubelet; kubelet.dra_service.ClaimRef = lambda **_: 1 / 0; app.main()"


async def _prepare_with_a_bug(bench: DraBench) -> None:
    bench.dra.program = _BUG
    await bench.start()
    with pytest.raises(KubeletRefusal, match="internal error"):
        await bench.prepare(half_a_gpu())


def _crash(bench: DraBench) -> None:
    daemon = Daemon(**{field.name: getattr(bench.dra, field.name) for field in fields(Daemon)})
    daemon.name, daemon.program = "monitor", "raise KeyError('at the start')"
    daemon.start()
    daemon.process.wait()


@pytest.fixture
def crash_in_setup(idle_bench: DraBench) -> None:
    _crash(idle_bench)


@pytest.fixture
def crash_in_teardown(idle_bench: DraBench) -> Iterator[None]:
    """The log is removed before the teardown ends."""
    yield
    _crash(idle_bench)


async def test_unmarked(bench: DraBench) -> None:
    await _prepare_with_a_bug(bench)


@pytest.mark.expects_traceback("ZeroDivisionError")
async def test_marked(bench: DraBench) -> None:
    await _prepare_with_a_bug(bench)


@pytest.mark.expects_traceback("KeyError")
async def test_marked_for_another(bench: DraBench) -> None:
    await _prepare_with_a_bug(bench)


def test_setup(crash_in_setup: None) -> None:
    """Only its fixture matters."""


def test_teardown(crash_in_teardown: None) -> None:
    """Only its fixture matters."""


async def test_review(tmp_path: Path) -> None:
    async def validator(_: object) -> None:
        raise ValueError("a bug")

    async with served(tmp_path, {"pods": validator}) as webhook:
        await webhook.ask("/pods")


async def test_without_a_bug(bench: DraBench) -> None:
    await bench.start()
    half_a_gpu().write(bench.claims)
    assert await bench.prepare(half_a_gpu())
