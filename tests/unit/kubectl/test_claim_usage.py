"""What a user sees who cannot query the monitors: the usage in the status of their namespace's claims."""

import json
import time
from dataclasses import replace
from typing import Any

import pytest

from vgpu_state.objects.claim_usage import ClaimReading, encode_data
from vgpu_testkit.kubectl.documents import claim, classic_pod
from vgpu_testkit.kubectl.program import proxied
from vgpu_testkit.kubectl.terminal import USE, Terminal, without_namespaces

GIB = 1 << 30
VIEW = ["resourceslices", "resourceclaims", "nodes", "pods"]
PART = replace(USE.containers[0].parts[0], memory_peak_bytes=3 * GIB, compute_peak_percent=25, observed_s=7200)


def reading(pod: str = "notebook", *, has_exited: bool = False, **fields: Any) -> ClaimReading:
    return ClaimReading(pod=pod, pod_uid="", container="main", part=replace(PART, **fields), has_exited=has_exited)


def published(document: dict[str, Any], *readings: ClaimReading, age_s: int) -> dict[str, Any]:
    (result,) = document["status"]["allocation"]["devices"]["results"]
    data = json.loads(encode_data(readings, time_s=time.time() - age_s))
    document["status"]["devices"] = [{"driver": result["driver"], "pool": "node-a", "device": result["device"], "data": data}]
    return document


def small(*pods: str) -> dict[str, Any]:
    return claim("small", "notebook", *pods, device="vgpu-3", gib=8, cores=30)


def lines(terminal: Terminal, *arguments: str, hidden: list[str] = VIEW) -> list[str]:
    shown = terminal.type(*arguments, hidden=hidden).stdout
    return [" ".join(line.split()) for line in without_namespaces(shown) if line.strip()]


@pytest.mark.parametrize("command", ["top", "top pods", "who node-a", "who pod/notebook"])
def test_viewer_gets_a_row_per_pod_and_the_age_of_its_usage(terminal: Terminal, command: str) -> None:
    terminal.objects["resourceclaims"] = [published(small(), reading(), age_s=3600)]

    header, row, age, scope = lines(terminal, *command.split())

    assert header == "NODE GPU POD MEMORY USED PEAK ALLOC COMPUTE USED ALLOC CLAIM"
    assert row == "node-a 3 default/notebook ██▒▒▒▒ 2.0 3.0 8.0 GiB ██▒▒▒▒ 11 % 30 % small"
    assert age.startswith("Usage is from the claims' status and up to 1h")
    assert scope == "Only namespace default is shown. Other namespaces may use the same GPUs."


def test_usage_from_a_node_whose_clock_is_ahead_is_up_to_a_second_old(terminal: Terminal) -> None:
    terminal.objects["resourceclaims"] = [published(small(), reading(), age_s=-3600)]

    assert lines(terminal, "top")[2].startswith("Usage is from the claims' status and up to 1s old.")


def test_describe_has_the_limits_the_usage_and_the_history(terminal: Terminal) -> None:
    terminal.objects["resourceclaims"] = [published(small(), reading(idle_s=5400, at_memory_limit_s=300), age_s=3600)]

    enforced, used, *history = lines(terminal, "describe", "notebook")[-6:-1]

    assert enforced.startswith("enforced 8.0 GiB 30 %")
    assert used.startswith("used 2.0 GiB 11 % the GPU driver, via the claim's status, 1h")
    assert history == [
        "peak 3.0 GiB 25 % observed for 2h; compute is a one-minute mean",
        "at limit 5m 0s time at 95 % of the limit or more",
        "idle 1h30m time since it last computed",
    ]


def test_exited_container_keeps_its_peak(terminal: Terminal) -> None:
    terminal.objects["resourceclaims"] = [published(small(), reading(has_exited=True, memory_used_bytes=None), age_s=0)]

    assert " 0.0 3.0 8.0 GiB " in lines(terminal, "top")[1]
    assert lines(terminal, "describe", "notebook")[-3:-1] == [
        "used - - the container is not running",
        "peak 3.0 GiB 25 % observed for 2h; compute is a one-minute mean",
    ]


def test_whole_gpu_mig_device_and_shared_claim_have_their_usage(terminal: Terminal) -> None:
    mig = reading("b", claim="mig", device="gpu-5-mig-1g10gb-0", memory_limit_bytes=10 * GIB, compute_limit_percent=14)
    terminal.objects["resourceclaims"] = [
        published(claim("whole", "a", device="gpu-4"), reading("a", claim="whole", device="gpu-4"), age_s=0),
        published(claim("mig", "b", device="gpu-5-mig-1g10gb-0"), mig, age_s=0),
        published(small("c"), reading(), reading("c"), reading("deleted"), age_s=0),
    ]

    gpus = json.loads(terminal.type("top", "-o", "json", hidden=VIEW).stdout)["gpus"]

    keys = "memory_used_bytes", "memory_peak_bytes", "memory_bytes", "cores_percent"
    assert {holder["claim"]: [holder[key] for key in keys] for gpu in gpus for holder in gpu["holders"]} == {
        "small": [4 * GIB, 6 * GIB, 8 * GIB, 30],
        "whole": [2 * GIB, 3 * GIB, 0, 100],
        "mig": [2 * GIB, 3 * GIB, 10 * GIB, 14],
    }


@pytest.mark.parametrize("flaw", ["expired", "newer version", "invalid", "earlier pod", "pod without a reading"])
def test_usage_that_could_mislead_is_unknown(terminal: Terminal, flaw: str) -> None:
    container = replace(reading(), pod_uid="earlier") if flaw == "earlier pod" else reading()
    document = published(small(*["b"] * (flaw == "pod without a reading")), container, age_s=7201 if flaw == "expired" else 0)
    document["status"]["devices"][0]["data"] |= {"newer version": {"version": 2}, "invalid": {"time": "noon"}}.get(flaw, {})
    terminal.objects["resourceclaims"] = [document]

    assert " ? ? 8.0 GiB " in lines(terminal, "top")[1]


def test_viewer_learns_why_a_pod_of_the_device_plugin_has_no_usage(terminal: Terminal) -> None:
    terminal.objects["resourceclaims"] = [published(small(), reading(), age_s=0)]
    terminal.objects["pods"].append(classic_pod("classic", 1, node="node-a"))
    note = "Pods of the device plugin have no claim, so only the node's monitor has their usage."

    assert note in lines(terminal, "top")
    assert lines(terminal, "describe", "classic")[-1].endswith(
        "for pods of a device plugin, only a monitor has it, and you lack access."
    )


def test_operator_gets_the_published_usage_while_the_monitor_does_not_respond(terminal: Terminal) -> None:
    terminal.objects["resourceclaims"] = [published(small(), reading(), age_s=0)]
    del terminal.answers[proxied("monitor", 9405, "usage")]

    _, row, fault, age = lines(terminal, "top", "pods", hidden=[])

    assert " 2.0 3.0 8.0 GiB " in row
    assert fault.startswith("GPU usage on node-a is not current: the monitor is not responding")
    assert age.startswith("Usage is from the claims' status")
