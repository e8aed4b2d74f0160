"""The checks `xids` and `setup-poll`, on the metrics that dra-plugin's own code exports."""

import pytest
from prometheus_client import generate_latest

from vgpu_dra.metrics import Metrics
from vgpu_gpus.health.values import DeviceHealth
from vgpu_kubectl.commands.selftest.mig_node import read_mig_checks
from vgpu_testkit.dra.values import gpu_uuid
from vgpu_testkit.kubectl.documents import our_pod
from vgpu_testkit.kubectl.in_process import opened_api
from vgpu_testkit.kubectl.program import proxied
from vgpu_testkit.kubectl.terminal import Terminal
from vgpu_testkit.messages import Mentions

LISTENS, FAST = "pass: every GPU of the node has a listener for XIDs", "pass: gpu-setup's last poll took 42 ms"


class SetupFile:
    def __init__(self, poll_s: float) -> None:
        self.poll_s = lambda: poll_s


def exported(*, poll_s: float = 0.042, unmonitored: int = 0, has_health_checks: bool = True) -> str:
    metrics = Metrics()
    metrics.show_gates({"NVMLDeviceHealthCheck": has_health_checks})
    metrics.watch_gpu_setup(SetupFile(poll_s))
    metrics.watch_taints(lambda: {gpu_uuid(index): DeviceHealth(is_unmonitored=True).taints for index in range(unmonitored)})
    return generate_latest(metrics.registry).decode()


@pytest.mark.parametrize(
    ("metrics", "expected"),
    [
        (exported(), [LISTENS, FAST]),
        (exported(unmonitored=2), ["fail: nobody receives the XIDs of 2 of the node's GPUs", FAST]),
        (exported(has_health_checks=False), [Mentions("warn: health checks are disabled"), FAST]),
        (exported(poll_s=5.5), [LISTENS, "warn: gpu-setup's last poll took 5500 ms"]),
        (exported(poll_s=0), [LISTENS, Mentions("skip: the node has no gpu-setup")]),
        ("vgpu_dra_prepared_claims 1.0\n", [Mentions("skip: dra-plugin does not report")] * 2),
        (None, [Mentions("skip:", "metrics")] * 2),
    ],
    ids=["good", "no listener", "disabled", "slow", "no gpu-setup", "starting", "unreadable"],
)
def test_the_checks_follow_the_metrics(terminal: Terminal, metrics: str | None, expected: list[str]) -> None:
    terminal.objects["pods"] = [our_pod("dra-plugin", node="node-a", port=9401)]
    if metrics is not None:
        terminal.answers[proxied("dra-plugin", 9401, "metrics")] = metrics

    with opened_api(terminal) as api:
        assert [f"{check.result}: {check.message}" for check in read_mig_checks(api, "node-a")] == expected
