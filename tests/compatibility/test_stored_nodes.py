"""Today's dra-plugin process takes over the state that an earlier commit left on a node."""

from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest

from vgpu_state.files.vgpu_config import decode_limits
from vgpu_testkit.compatibility import scenarios, snapshots
from vgpu_testkit.compatibility.scenarios import (
    ATTACH,
    BORROWER,
    BOTH,
    CGROUP_MODE,
    EAGER,
    FURTHER,
    HOME,
    JOINED,
    LEAN,
    MIXED,
    NOTEBOOK,
    OPT_IN,
    RESIZE,
    SERVE,
    SET_UP,
    SHARE,
    SIDECAR,
    TRAIN,
    WARM,
)
from vgpu_testkit.dra import driver_limits
from vgpu_testkit.dra.bench import DraBench, make_bench, make_kubelet
from vgpu_testkit.node.mig_driver import MigDriver

# By commit: the claims, the running containers, and the numbers of the tainted GPUs. The first container uses the first claim.
NODES = {
    "b8e4f12": ([SHARE], [TRAIN], []),
    "fdcc91a": ([MIXED], [SERVE], ["2"]),
    "c4574b2": ([HOME, FURTHER, EAGER, CGROUP_MODE], [BOTH, WARM], []),
    "d070a8e": ([SHARE, MIXED, HOME, FURTHER, EAGER, CGROUP_MODE], [TRAIN, SERVE, BOTH, WARM], ["2"]),
    "22d84d3": ([SHARE, RESIZE, OPT_IN, ATTACH], [TRAIN, NOTEBOOK], []),
    "799abef": ([SHARE], [TRAIN], []),
    "100a7d2": ([SHARE], [TRAIN], []),
    "8c4f05f": ([LEAN, SHARE], [SERVE, TRAIN], []),
    "c30dc43": ([SHARE, MIXED], [TRAIN, SERVE], []),
    "9ef2653": ([SHARE, MIXED], [TRAIN, SERVE], []),
    "f46af77": ([SHARE, SET_UP], [TRAIN], []),
    "c7e05a3": ([MIXED], [SERVE], []),
    "ccac9aa0": ([BORROWER], [TRAIN], []),
    "f7a0d8df": ([BORROWER], [TRAIN], []),
    "e31d6bbf": ([SHARE, MIXED, HOME, FURTHER, EAGER, CGROUP_MODE], [TRAIN, SERVE, BOTH, WARM], ["2"]),
    "e31d6bbf-borrowing": ([BORROWER], [TRAIN], []),
    "e31d6bbf-device-setup": ([SHARE, SET_UP], [TRAIN], []),
    "e31d6bbf-driver-limits": ([LEAN, SHARE], [SERVE, TRAIN], []),
    "e31d6bbf-extensions": ([SHARE, RESIZE, OPT_IN, ATTACH], [TRAIN, NOTEBOOK], []),
    "529c84cc": ([SHARE, MIXED, HOME, FURTHER, EAGER, CGROUP_MODE], [TRAIN, SERVE, BOTH, WARM], ["2"]),
    "529c84cc-borrowing": ([BORROWER], [TRAIN], []),
    "529c84cc-device-setup": ([SHARE, SET_UP], [TRAIN], []),
    "529c84cc-driver-limits": ([LEAN, SHARE], [SERVE, TRAIN], []),
    "529c84cc-extensions": ([SHARE, RESIZE, OPT_IN, ATTACH], [TRAIN, NOTEBOOK], []),
    "7a0d29b15": ([JOINED], [TRAIN, SIDECAR], []),
    "8a044630d": ([SHARE, MIXED, HOME, FURTHER, EAGER, CGROUP_MODE], [TRAIN, SERVE, BOTH, WARM], ["2"]),
    "8a044630d-borrowing": ([BORROWER], [TRAIN], []),
    "8a044630d-device-setup": ([SHARE, SET_UP], [TRAIN], []),
    "8a044630d-driver-limits": ([LEAN, SHARE], [SERVE, TRAIN], []),
    "8a044630d-extensions": ([SHARE, RESIZE, OPT_IN, ATTACH], [TRAIN, NOTEBOOK], []),
    "8a044630d-joined": ([JOINED], [TRAIN, SIDECAR], []),
    "020a5f741": ([SHARE], [TRAIN], []),
}


@pytest.fixture
async def bench(short_dir: Path, native: Path) -> AsyncIterator[DraBench]:
    bench = make_bench(short_dir, native=native)
    scenarios.furnish(bench)
    async with make_kubelet(bench.node) as bench.kubelet:
        yield bench
        bench.dra.kill()


@pytest.mark.parametrize("commit", sorted(file.stem for file in snapshots.STORED.glob("*.yaml")))
async def test_dra_plugin_keeps_serves_and_unprepares_the_claims_of(
    commit: str, bench: DraBench, native: Path, request: pytest.FixtureRequest
) -> None:
    claims, containers, tainted = NODES[commit]
    snapshots.restore(commit, bench.node.root)
    for container in containers:
        bench.host.populate(container.cgroup, [container.pid])
    if LEAN in claims:
        kernel, _ = driver_limits.install_driver(bench, native)
        for container in (*containers, containers[0].again()):
            kernel.make(container.cgroup)
        bench.dra.environment["VGPU_FEATURE_GATES"] = driver_limits.GATE
    if BORROWER in claims:
        bench.dra.environment["VGPU_BORROWING"] = "true"
        (bench.host.cgroup_root / TRAIN.cgroup[1:] / "cgroup.kill").touch()
    driver = MigDriver(bench.node)
    static = driver.placements()
    if SET_UP in claims:
        setup = scenarios.use_device_setup(bench)
        request.addfinalizer(setup.kill)
        setup.start()
        await setup.ready()
        assert driver.time_slice(driver.gpus[4]) == "Long"  # from the journal
    tree = bench.node.manager_dir / "claims"
    before = {file: file.read_bytes() for file in tree.glob("[!.]*/**/*") if file.suffix in (".json", ".config")}

    await bench.start()

    states = {uid: claim["state"] for uid, claim in (await bench.dra.debug("claims")).items()}
    assert states == {claim.uid: "prepared" for claim in claims}
    holders = {partition["container_id"] for partition in await bench.dra.debug("partitions") if partition["started"]}
    assert holders == {container.runtime_id for container in containers}
    assert [uuid[-1] for uuid, gpu in (await bench.dra.debug("health"))["gpus"].items() if gpu["taints"]] == tainted
    assert {file: file.read_bytes() for file in before} == before

    claim, container = claims[0], containers[0]
    await bench.record_pids(claim, container, 77, container.pid)
    assert (bench.claim_dir(claim) / container.partition / "config/pids.config").read_text() == f"77\n{container.pid}\n"

    limits = bench.claim_dir(claim) / container.partition / "config/vgpu.config"
    bench.end(container)
    restarted = container.again()
    await bench.ensure(claim, restarted, *([FURTHER] if container is BOTH else []))
    bench.run(restarted)
    await bench.record_start(restarted)
    expected = decode_limits(before[limits]).slots
    if claim is BORROWER:  # a loan ends with its container
        expected = {0: replace(expected[0], memory_bytes=8 << 30, real_memory_bytes=8 << 30)}
    assert decode_limits(limits.read_bytes()).slots == expected

    for container in (*containers, restarted):
        bench.end(container)
    await bench.unprepare(*claims)
    assert [*tree.glob("[!.]*"), *bench.node.cdi_dir.iterdir()] == []
    assert (driver.placements(), driver.time_slice(driver.gpus[4])) == (static, "Default")
