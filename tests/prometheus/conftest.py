"""A real Prometheus that has scraped real processes of ours, on which containers use GPUs."""

import asyncio
import shutil
import socket
import subprocess
import tempfile
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from datetime import datetime
from pathlib import Path
from typing import Any

import pytest
import yaml

from vgpu_demo.report import Report
from vgpu_demo.runtimes import STAND_IN, open_stage
from vgpu_demo.scene import read_scene
from vgpu_demo.story import DRIVER, Story
from vgpu_demo.supervisor import Supervisor
from vgpu_simulator.kubelet.kubelet import Kubelet
from vgpu_simulator.node.daemons import StackPaths, make_monitor, make_stack
from vgpu_simulator.node.folders import build_node
from vgpu_testkit.device.bench import GPU, make_device_bench
from vgpu_testkit.dra import driver_limits
from vgpu_testkit.dra.bench import Container, half_a_gpu, make_bench, make_kubelet
from vgpu_testkit.kubelet.device_manager import DeviceManager
from vgpu_testkit.prometheus.scraping import POD_UID, scrape_config
from vgpu_testkit.prometheus.server import Prometheus, Scraped
from vgpu_testkit.webhook.served import scraped_webhook

ROOT = Path(__file__).parents[2]
KUSTOMIZE = ROOT / "deploy/kustomize"
CLAIMS = ROOT / "simulator/src/vgpu_demo/claims"
PORTS = ("http-dra", "http-nri", "http-registry", "http-monitor", "http-device", "http-webhook")
_INTERVAL_S = 2
_XID = 8
# A monitor can report a container before its next poll of NVML has found the container's memory.
_OF_CONTAINERS = ("min(vgpu_container_memory_used_bytes{node='node-a'}) > 0", "vgpu_container_driver_memory_limit_state")


@pytest.fixture(scope="session")
def plain_rules() -> dict[str, str]:
    """The rules of each component as Prometheus reads them, made as the manual tells people without the Prometheus Operator."""
    files = [path for path in KUSTOMIZE.glob("components/*/*.yaml") if "kind: PrometheusRule" in path.read_text()]
    return {path.parent.name: subprocess.check_output(["sed", "1,/^spec:/d", path], text=True) for path in files}


@pytest.fixture(scope="session")
def scraped(native: Path, plain_rules: dict[str, str]) -> Iterator[Scraped]:
    root = Path(tempfile.mkdtemp(prefix="vp"))
    own, node_d, *free = _free_ports(len(PORTS) + 2)
    ports = dict(zip(PORTS, free, strict=True))
    for name, rules in plain_rules.items():
        (root / f"{name}.yaml").write_text(rules)
    # The port `reviews` has no metrics.
    others = {"http-nri-spare": ports["http-nri"], "reviews": 0}
    config = _config([f"{root}/{name}.yaml" for name in plain_rules], ports | others, node_d=node_d)
    server = Prometheus(root, port=own, config=config)
    try:
        yield asyncio.run(_scrape(server, root, native, ports, node_d=node_d))
    finally:
        server.stop()
    shutil.rmtree(root)


def _free_ports(count: int) -> list[int]:
    sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    ports = [listener.getsockname()[1] for listener in sockets]
    for listener in sockets:
        listener.close()
    return ports


def _config(rules: list[str], ports: dict[str, int], *, node_d: int) -> dict[str, Any]:
    """The configuration that the Prometheus Operator would make of our components. Node a has claims, b has device-plugin.

    `node_d` is the port of the monitor on a node with memory limits in the kernel.
    """
    interval = f"{_INTERVAL_S}s"
    pods = {
        "base/daemonset.yaml": "node-a",
        "components/monitor/daemonset.yaml": "node-a",
        "device-plugin/daemonset.yaml": "node-b",
        "components/webhook/deployment.yaml": "node-c",
    }
    monitor = _document("components/prometheus/podmonitor.yaml")
    job = scrape_config(monitor, [(node, _document(at)) for at, node in pods.items()], ports)
    second = scrape_config(monitor, [("node-d", _document("components/monitor/daemonset.yaml"))], {"http-monitor": node_d})
    job["static_configs"] += second["static_configs"]
    return {
        "global": {"scrape_interval": interval, "scrape_timeout": interval, "evaluation_interval": interval},
        "rule_files": rules,
        "scrape_configs": [job],
    }


def _document(path: str) -> dict[str, Any]:
    document: dict[str, Any] = yaml.safe_load((KUSTOMIZE / path).read_text())
    return document


async def _scrape(server: Prometheus, root: Path, native: Path, ports: dict[str, int], *, node_d: int) -> Scraped:
    """Runs a pod of the demo on one node, and device-plugin on another, until Prometheus has seen all that happens there."""
    node = build_node(root / "a", fixture="h100x8", native=native)
    bench = make_device_bench(root / "b", native=native)
    async with open_stage(STAND_IN, root, node, native) as stage:
        paths = StackPaths(claims=CLAIMS, nri_socket=stage.nri_socket, proc_root=stage.proc_root, cgroup_root=stage.cgroup_root)
        stack = make_stack(node, paths)
        monitor = make_monitor(node, stack.dra, {"VGPU_NODE_NAME": "node-a"})
        addresses = [f"127.0.0.1:{port}" for port in ports.values()]
        for daemon, address in zip((*stack.daemons, monitor, bench.plugin), addresses[:-1], strict=True):
            daemon.environment.update(VGPU_HTTP_LISTEN=address, VGPU_POD_UID=POD_UID)
        async with (
            scraped_webhook(root, addresses[-1]),
            _node_with_kernel_limits(root / "d", native, port=node_d),
            Kubelet(node.kubelet_dir) as kubelet,
            Supervisor(stack) as supervisor,
            DeviceManager(bench.node.kubelet_dir).running() as devices,
        ):
            story = Story(report=Report(), stage=stage, stack=stack, supervisor=supervisor, kubelet=kubelet)
            try:
                for daemon in (monitor, bench.plugin):
                    daemon.start()
                await _use_gpus(story)
                await devices.has_healthy(GPU, 8)
                return await asyncio.to_thread(_look, server)
            finally:
                monitor.kill()
                bench.plugin.kill()


@asynccontextmanager
async def _node_with_kernel_limits(root: Path, native: Path, *, port: int) -> AsyncIterator[None]:
    """A container with a memory-only share runs there."""
    bench = make_bench(root, native=native, options={"VGPU_FEATURE_GATES": driver_limits.GATE})
    monitor = make_monitor(bench.node, bench.dra, {"VGPU_NODE_NAME": "node-d", "VGPU_HTTP_LISTEN": f"127.0.0.1:{port}"})
    kernel, _ = driver_limits.install_driver(bench, native)
    claim = driver_limits.memory_only(half_a_gpu())
    claim.write(bench.claims)
    bench.node.update_nvml(lambda state: state["gpus"][5].update(processes=[{"pid": Container().pid, "used_mib": 4096}]))
    async with make_kubelet(bench.node) as bench.kubelet:
        try:
            await bench.start()
            await bench.prepare(claim)
            await driver_limits.start(bench, kernel, claim, Container())
            monitor.start()
            yield
        finally:
            monitor.kill()
            bench.dra.kill()


async def _use_gpus(story: Story) -> None:
    """Runs a pod on GPU 0, has another one rejected, and makes GPU 2 report an application error."""
    for daemon in story.stack.daemons:
        await daemon.ready()
    await story.kubelet.registered(DRIVER)
    await story.connected()
    pods = read_scene(CLAIMS)[:1]
    await story.prepare(pods)
    await story.create(pods)
    await story.inspect()
    await story.refuse_fraud()
    await story.look()
    story.stack.node.update_nvml(lambda state: state["gpus"][0].update(temperature_c=60, power_mw=250_000))
    story.stack.node.inject_event(f"GPU-5e5a3bb1-7d0c-4d58-9c1a-{2:012}", _XID, 13)


def _look(server: Prometheus) -> Scraped:
    """Waits until the monitor has told of the containers, each process was scraped twice since, and then each rule evaluated.

    The rate of a counter needs two scrapes.
    """
    server.until(
        lambda: all(server.ask("query", query=query)["result"] for query in _OF_CONTAINERS), "the monitors report the containers"
    )
    since_s = time.time() + _INTERVAL_S

    def is_scraped() -> bool:
        return bool(server.ask("query", query=f"min(timestamp(up)) > {since_s} and min(up) == 1")["result"])

    server.until(is_scraped, "all processes are scraped")
    scraped_at_s = time.time()

    def is_evaluated() -> bool:
        return all(datetime.fromisoformat(rule["lastEvaluation"]).timestamp() > scraped_at_s for rule in server.rules())

    server.until(is_evaluated, "all rules are evaluated")
    return Scraped(server=server, at=str(time.time()), known=server.known(), rules=server.rules())
