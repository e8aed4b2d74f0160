"""The messages of the Events about an overrun."""

from datetime import UTC, datetime

import pytest

from vgpu_state.objects import overruns
from vgpu_state.objects.overruns import NeighborOverrun, Overrun

MIB, GIB = 1 << 20, 1 << 30
GPU = "GPU-5d8ba0d6-1f6c-4a3e-9d1b-0c2f6e7a8b90"
OVERRUN = Overrun(container="train", gpu_uuid=GPU, used_bytes=24876 * MIB, limit_bytes=8 * GIB)


def test_offender_is_told_its_usage_its_limit_and_a_size() -> None:
    assert overruns.overrun_message(OVERRUN, request_bytes=30 * GIB) == (
        f"Container train uses 24876 MiB on GPU {GPU}, above its limit of 8192 MiB. Other pods on this GPU can run out of "
        "memory. Request 30Gi of GPU memory if `kubectl vgpu why POD` finds room, or reduce the usage. "
        "See docs/operate/overruns.md"
    )


def test_stopped_container_is_told_what_happened() -> None:
    assert overruns.stopped_message(OVERRUN, request_bytes=None) == (
        f"Container train was killed because it used 24876 MiB on GPU {GPU}, above its limit of 8192 MiB. Other containers could "
        "not allocate their shares. Its exit code is 137. Request all memory of a GPU "
        "if `kubectl vgpu why POD` finds room, or reduce the usage. "
        "See docs/operate/overruns.md"
    )


@pytest.mark.parametrize("write", [overruns.overrun_message, overruns.stopped_message])
@pytest.mark.parametrize("container", ["train", ""])
def test_overrun_is_parsed_from_its_message(write, container) -> None:
    overrun = Overrun(container=container, gpu_uuid=GPU, used_bytes=24876 * MIB, limit_bytes=8 * GIB)

    assert overruns.parse_overrun(write(overrun, request_bytes=30 * GIB)) == overrun


def test_neighbor_is_told_the_amount_and_no_name() -> None:
    overrun = NeighborOverrun(gpu_uuid=GPU, excess_bytes=16684 * MIB)

    message = overruns.neighbor_message(overrun)

    assert message == (
        f"Other pods use 16684 MiB more than their limits on GPU {GPU}. This pod can run out of GPU memory below its own limit. "
        "Tell the cluster's operator. See docs/operate/overruns.md"
    )
    assert overruns.parse_neighbor(message) == overrun


def test_end_names_the_gpu_and_the_time() -> None:
    at = datetime(2026, 1, 1, 10, 0, 5, tzinfo=UTC)

    message = overruns.ended_message(GPU, at)

    assert message == f"The overrun on GPU {GPU} ended at 2026-01-01T10:00:05Z."
    assert overruns.parse_ended(message) == overruns.OverrunEnded(gpu_uuid=GPU, at=at)


@pytest.mark.parametrize(
    "text",
    [
        "",
        "Back-off restarting failed container",
        f"The overrun on GPU {GPU} ended at 2026-13-01T10:00:05Z.",
        f"Container \x1b[2J uses 2 MiB on GPU {GPU}, above its limit of 1 MiB.",
        f"Other pods use {'9' * 5000} MiB more than their limits on GPU {GPU}.",
    ],
)
def test_other_text_is_no_overrun(text) -> None:
    assert (overruns.parse_overrun(text), overruns.parse_neighbor(text), overruns.parse_ended(text)) == (None, None, None)


def test_overrun_starts_above_one_gib_of_excess() -> None:
    assert not overruns.is_overrun(used_bytes=9 * GIB, limit_bytes=8 * GIB)
    assert overruns.is_overrun(used_bytes=9 * GIB + 1, limit_bytes=8 * GIB)
