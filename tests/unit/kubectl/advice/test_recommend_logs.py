"""What `kubectl vgpu recommend` makes of the containers' logs."""

import pytest

from vgpu_testkit.kubectl.recommending import OUT_OF_MEMORY, Shares
from vgpu_testkit.messages import Mentions

UNREADABLE = {"kind": "Status", "code": 403, "reason": "Forbidden", "message": 'cannot get resource "pods/log"'}


@pytest.fixture
def shares(terminal):
    return Shares(terminal)


@pytest.mark.parametrize("peak_gib", [3, 7.9])
def test_share_that_runs_out_of_memory_gets_the_size_that_why_suggests(shares, peak_gib):
    pod, _ = shares.add(gib=8, peak_gib=peak_gib, log=OUT_OF_MEMORY, compute_peak_percent=1)
    command = "kubectl vgpu resize notebook -n default --memory 11Gi"

    assert shares.advice() == {"notebook": ("memory too tight", 11, 30, [command])}
    assert shares.lines()[1].startswith("notebook  out of memory")
    assert command in shares.terminal.type("why", pod["metadata"]["name"]).stdout


@pytest.mark.parametrize("history", [{"peak_gib": None}, {"observed_s": 5}])
@pytest.mark.parametrize("log", [OUT_OF_MEMORY, "no such file"])
def test_crash_loop_gets_the_size_that_why_suggests_without_a_history(shares, history, log):
    pod, _ = shares.add(gib=8, log=log, **history)
    states = {"state": {"waiting": {"reason": "CrashLoopBackOff"}}, "lastState": {"terminated": {"exitCode": 1}}}
    pod["status"]["containerStatuses"] = [{"name": "main", "restartCount": 4, **states}]
    advice = ("memory too tight", 11, 30, ["kubectl vgpu resize notebook -n default --memory 11Gi"])

    assert shares.advice() == ({"notebook": advice} if log == OUT_OF_MEMORY else {})


def test_share_that_had_room_for_the_denied_allocation_keeps_its_size(shares):
    shares.add(log=OUT_OF_MEMORY)

    assert shares.advice() == {}


def test_new_replica_that_runs_out_of_memory_keeps_the_size_of_all(shares):
    shares.add("web-0", gib=8)
    shares.add("web-1", gib=8, observed_s=60, log=OUT_OF_MEMORY)

    assert shares.advice() == {}


def test_log_that_cannot_be_read_is_named(shares):
    shares.add(log=UNREADABLE)

    assert shares.lines()[-1] == Mentions("at most 20 logs", "`kubectl vgpu why POD` before you shrink", "was not: notebook.")


@pytest.mark.parametrize(("log", "is_command"), [("ready", True), (UNREADABLE, False)])
def test_smaller_memory_is_a_command_only_if_the_log_of_each_replica_was_read(shares, log, is_command):
    owner = shares.deployment("api", replicas=2)
    shares.add("api-0", owner=owner)
    shares.add("api-1", owner=owner, log=log)

    (action,) = shares.found()[0]["actions"]

    assert (bool(action["command"]), "log was not read" in action["risk"]) == (is_command, not is_command)


@pytest.mark.parametrize(("log", "sizes"), [("no such file", [4]), (UNREADABLE, [])])
def test_container_that_has_crashed_keeps_its_size_unless_its_log_was_read(shares, log, sizes):
    pod, _ = shares.add(log=log)
    pod["status"]["containerStatuses"][0]["lastState"] = {"terminated": {"exitCode": 1}}

    assert [gib for _, gib, _, _ in shares.advice().values()] == sizes


def test_logs_of_restarted_containers_and_of_each_workload_are_read_first(shares):
    for number in range(25):
        pod, _ = shares.add(f"web-{number}")
    pod["status"]["containerStatuses"][0]["restartCount"] = 1
    shares.add("small", gib=8)

    unread = {share["pod"] for share in shares.found() if share["is_out_of_memory"] is None}

    assert unread == {"web-18", "web-19", "web-20", "web-21", "web-22", "web-23"}
