"""What the driver tells a container about its processes, by what the kernel says of the driver's module."""

from pathlib import Path

import pytest

from vgpu_gpus.process_view import ProcessView, read_view


@pytest.mark.parametrize(
    ("taint", "version", "expected"),
    [
        ("POE", "580.95.05", ProcessView.HOST_PIDS),  # the closed modules
        ("PO", "550.90.07", ProcessView.HOST_PIDS),
        ("OE", "580.95.05", ProcessView.OWN_PIDS),  # the open modules
        ("OE", "575.57.08", ProcessView.OWN_PIDS),
        ("OE", "575.51.03", ProcessView.THREAD_IDS),
        ("OE", "570.148.08", ProcessView.OWN_PIDS),
        ("OE", "570.144", ProcessView.THREAD_IDS),
        ("OE", "570.86.15", ProcessView.THREAD_IDS),
        ("OE", "565.57.01", ProcessView.THREAD_IDS),
        ("POE", "570.144", ProcessView.HOST_PIDS),
        ("OE", "560.35.03", ProcessView.NO_MEMORY),
        ("OE", "535.113.01", ProcessView.NO_MEMORY),
        ("OE", "535.104.05", ProcessView.HOST_PIDS),
        ("OE", "no number", ProcessView.OWN_PIDS),
    ],
)
def test_view_follows_the_kind_and_the_version_of_the_kernel_module(
    tmp_path: Path, taint: str, version: str, expected: ProcessView
) -> None:
    module = tmp_path / "module/nvidia"
    module.mkdir(parents=True)
    (module / "taint").write_text(f"{taint}\n")
    (module / "version").write_text(f"{version}\n")

    assert read_view(tmp_path) is expected


def test_node_without_the_module_counts_as_one_with_a_new_driver(tmp_path: Path) -> None:
    assert read_view(tmp_path) is ProcessView.OWN_PIDS
