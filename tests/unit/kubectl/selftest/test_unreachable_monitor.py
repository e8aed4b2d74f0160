"""The checks that need the monitor, in a cluster whose firewall keeps the API server from its port."""

import json
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import replace
from functools import partial
from pathlib import Path
from socketserver import ThreadingUnixStreamServer

import pytest

from vgpu_kubectl.commands.selftest import monitor
from vgpu_kubectl.commands.selftest.policy import kinds
from vgpu_kubectl.commands.selftest.policy.check import Check
from vgpu_kubectl.commands.selftest.policy.kinds import Scope
from vgpu_kubectl.commands.selftest.run import Run
from vgpu_kubectl.transport.api import Api
from vgpu_state.files.selftest_log import ProbeStep, StepResult, encode_result
from vgpu_state.objects.claim_usage import ClaimReading, encode_data
from vgpu_state.usage import DeviceUsage
from vgpu_testkit.kubectl.api_server import ApiHandler, ApiServer
from vgpu_testkit.kubectl.documents import claim, our_pod
from vgpu_testkit.kubectl.program import proxied
from vgpu_testkit.kubectl.terminal import Terminal
from vgpu_testkit.messages import Mentions

LIMIT = 2 << 30
POD = {"metadata": {"name": "probe", "uid": "probe"}}
LOG = "".join(encode_result(StepResult(step=step, requested_bytes=64 << 20)) for step in ProbeStep)
# dra-plugin writes its first reading while the probe still runs its trials, one process at a time.
EARLY = DeviceUsage(gpu_uuid="GPU-0003", device="vgpu-3", memory_limit_bytes=LIMIT, memory_used_bytes=300 << 20, processes=1)
USAGE = proxied("monitor", 9405, "usage")
# Source: k8s.io/apimachinery, pkg/util/proxy/transport.go.
REJECTED = "error trying to reach service: dial tcp 10.0.1.7:9405: connect: no route to host"


class _Firewall(ApiHandler):
    """Sends nothing for the monitor's path until the client disconnects, unless the test has given it an answer."""

    dropped: list[str]

    def do_GET(self) -> None:  # noqa: N802
        if self.path.partition("?")[0] == USAGE and self.api.answer(self.path)[0] == 200:
            self.dropped.append(USAGE)
            self.rfile.read()
        else:
            super().do_GET()


@pytest.fixture
def run(terminal: Terminal, short_dir: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Run]:
    monkeypatch.setattr(monitor, "REQUEST_TIMEOUT_S", 1)
    monkeypatch.setattr(_Firewall, "dropped", [], raising=False)
    handler = partial(_Firewall, api=ApiServer({"objects": terminal.objects, "answers": terminal.answers}))
    with ThreadingUnixStreamServer(f"{short_dir}/api", handler) as server, ThreadPoolExecutor(8) as threads:
        threads.submit(server.serve_forever, 0.002)
        try:
            with closing(Api(f"{short_dir}/api", threads, lambda: "default")) as api:
                run = Run(api, node="node-a", limit_bytes=LIMIT, timeout_s=1, scope=Scope(kind="share"))
                terminal.objects["resourceclaims"] = [claim(run.job.name, "probe", device="vgpu-3")]
                yield run
        finally:
            server.shutdown()


def publish(terminal: Terminal, part: DeviceUsage) -> None:
    data = encode_data([ClaimReading(pod="probe", pod_uid="probe", container="probe", part=part)], time_s=time.time())
    device = {"driver": "manager.nvidia.com", "pool": "node-a", "device": part.device, "data": json.loads(data)}
    terminal.objects["resourceclaims"][0]["status"]["devices"] = [device]


def results(checks: list[Check]) -> list[str]:
    return [f"{check.result} {check.name}" for check in checks]


@pytest.mark.parametrize(("percent", "utilization"), [(4, "pass"), (0, "skip")])
def test_status_replaces_the_monitor_after_one_dropped_request(
    run: Run, terminal: Terminal, percent: int, utilization: str
) -> None:
    publish(terminal, replace(EARLY, compute_used_percent=percent))

    checks = list(run._check_usage(POD, LOG))

    assert results(checks) == ["pass monitor", f"{utilization} utilization"]
    assert (checks[0].message, checks[0].remedy) == (Mentions("300 MiB of 2048 MiB", "claim's status"), Mentions("9401-9406"))
    assert _Firewall.dropped == [USAGE]


def test_wrong_limit_in_the_status_fails(run: Run, terminal: Terminal) -> None:
    publish(terminal, replace(EARLY, memory_limit_bytes=1 << 30))

    assert results(list(run._check_usage(POD, LOG))) == ["fail monitor"]


@pytest.mark.parametrize("part", [None, replace(EARLY, memory_used_bytes=0)])
def test_status_without_usage_is_a_warning_that_names_the_ports(run: Run, terminal: Terminal, part: DeviceUsage | None) -> None:
    if part:
        publish(terminal, part)
    terminal.answers[USAGE] = {"kind": "Status", "code": 503, "reason": "ServiceUnavailable", "message": REJECTED}

    (check,) = run._check_usage(POD, LOG)

    assert (check.result, check.remedy) == ("warn", Mentions("TCP 9401-9406"))


def test_extended_resource_has_no_claim_to_read(run: Run, terminal: Terminal) -> None:
    run.scope, terminal.objects["resourceclaims"] = kinds.Scope(kind="nvidia.com/gpu"), []

    assert results(list(run._check_usage(POD, LOG))) == ["skip utilization"]


def test_dynamic_instance_is_seen_in_the_status_but_its_end_is_not(run: Run, terminal: Terminal) -> None:
    publish(terminal, replace(EARLY, memory_limit_bytes=10 << 30))

    assert results([run._wait_for_instance(POD), *run.checks_after_cleanup()]) == ["pass monitor", "skip destroyed"]


def test_monitor_that_is_not_ready_fails(run: Run, terminal: Terminal) -> None:
    terminal.objects["pods"] = [our_pod("monitor", node="node-a", port=9405, is_ready=False)]
    publish(terminal, EARLY)

    assert results(list(run._check_usage(POD, LOG))) == ["fail monitor"]


def test_monitor_that_returns_an_error_fails(run: Run, terminal: Terminal) -> None:
    terminal.answers[USAGE] = {"status": 500, "text": "NVML failed"}
    publish(terminal, EARLY)

    assert results(list(run._check_usage(POD, LOG))) == ["fail monitor"]
