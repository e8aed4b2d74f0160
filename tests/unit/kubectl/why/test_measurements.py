"""`kubectl vgpu why` for a service that runs, and whose log shows no error."""

from datetime import UTC, datetime, timedelta

import pytest

from vgpu_kubectl.commands.why import why
from vgpu_testkit.kubectl.documents import our_pod
from vgpu_testkit.kubectl.in_process import json_output
from vgpu_testkit.kubectl.recommending import GIB, OUT_OF_MEMORY, Shares
from vgpu_testkit.messages import Mentions

HEALTHY = "it is healthy, and is running on node-a"
ROOMY = "container main: share 2Gi of GPU 3, peak 1Gi, never at its memory limit in 1d"
LOOPING = {"ready": False, "state": {"waiting": {"reason": "CrashLoopBackOff"}}}


def add_service(terminal, peak_gib=1, **usage):
    shares = Shares(terminal)
    pod, _ = shares.add(gib=2, memory_limit_bytes=2 * GIB, peak_gib=peak_gib, **usage)
    shares.publish()
    terminal.objects["pods"].append(our_pod("dra-plugin", node="node-a", port=9401))
    terminal.objects["resourceslices"][0]["spec"]["devices"][0]["attributes"]["resizable"] = {"bool": True}
    return pod


def restart(pod, code, reason, *, hours_ago=0, **status):
    finished = datetime.now(UTC) - timedelta(hours=hours_ago, seconds=65)
    last = {"terminated": {"exitCode": code, "reason": reason, "finishedAt": finished.isoformat()}}
    pod["status"]["containerStatuses"][0] |= {"ready": True, "lastState": last, **status}


def answer(terminal):
    document = json_output(terminal, why, pod="notebook")
    return document["measurements"], document["reasons"]


def test_healthy_share_gets_its_measurements_and_no_advice(terminal):
    add_service(terminal)

    assert terminal.type("why", "notebook").stdout.splitlines() == [f"I{HEALTHY[1:]}.", f"C{ROOMY[1:]}."]


def test_share_at_its_limit_gets_a_larger_size(terminal):
    add_service(terminal, peak_gib=2040 / 1024, at_memory_limit_s=300, at_compute_limit_s=40, observed_s=600)

    measurements, reasons = answer(terminal)

    assert measurements == [
        "container main: share 2Gi of GPU 3, peak 2040Mi, 5m at its memory limit and 40s at its compute limit in 10m"
    ]
    assert reasons[0] == Mentions("has reached its GPU memory limit", "resize notebook -n default --memory 3Gi")


def test_error_in_the_log_keeps_the_measurements_and_gets_only_its_own_size(terminal):
    add_service(terminal, peak_gib=2, at_memory_limit_s=300, log=OUT_OF_MEMORY)

    measurements, reasons = answer(terminal)

    assert measurements == [Mentions("5m at its memory limit")]
    assert [reason for reason in reasons if "--memory" in reason] == [Mentions("that allocation")]


def test_share_without_usage_has_its_size(terminal):
    add_service(terminal, peak_gib=None)

    assert answer(terminal) == ([Mentions("share 2Gi, usage unknown")], [HEALTHY])


def test_usage_of_an_earlier_pod_with_the_same_name_is_ignored(terminal):
    add_service(terminal, at_memory_limit_s=300)["metadata"]["uid"] = "11111111-1111-4111-8111-111111111111"

    assert answer(terminal) == ([Mentions("usage unknown")], [HEALTHY])


@pytest.mark.parametrize(
    ("code", "reason", "hours_ago", "exits", "causes"),
    [
        (137, "OOMKilled", 0, [Mentions("last exit", "with code 137 (OOMKilled)")], [Mentions("ran out of main memory")]),
        (255, "Unknown", 5, [Mentions("container main: last exit", "ago, with code 255 (Unknown)")], []),
        (137, "OOMKilled", 25, [], []),
    ],
)
def test_recovered_container_shows_a_recent_exit(terminal, code, reason, hours_ago, exits, causes):
    restart(add_service(terminal), code, reason, hours_ago=hours_ago)

    assert answer(terminal) == ([ROOMY, *exits], [*causes, "it is running on node-a" if causes else HEALTHY])


@pytest.mark.parametrize("status", [{}, LOOPING], ids=["recovered", "looping"])
@pytest.mark.parametrize(
    ("probe", "code", "count"),
    [("livenessProbe", 137, 1), ("startupProbe", 143, 1), ("livenessProbe", 2, 0), ("readinessProbe", 137, 0)],
)
def test_exit_by_a_signal_names_the_probe_that_can_cause_it(terminal, status, probe, code, count):
    pod = add_service(terminal)
    pod["spec"]["containers"][0][probe] = {"tcpSocket": {"port": 80}}
    restart(pod, code, "Error", **status)

    measurements, reasons = answer(terminal)

    assert measurements == [ROOMY, Mentions(f"code {code}")]
    assert [reason for reason in reasons[:3] if "Probe" in reason] == [Mentions(f"its {probe} fails")] * count
