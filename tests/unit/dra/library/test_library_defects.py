"""Validation finds a library's known defects by its behaviour."""

from __future__ import annotations

import hashlib
import re
from pathlib import Path

import pytest

from vgpu_dra.library.defects import LibraryFindings, find_defects
from vgpu_dra.library.probe import probe_library
from vgpu_dra.library.watch import LibraryWatch
from vgpu_state.files.library_defects import DEFECTS
from vgpu_testkit.node import defects, stand_in

PITCH = "size_t bytes = product(pitch_of(width), height);"
CONSEQUENCES = {
    "managed-unlimited": ("host-managed-unlimited",),
    "vmm-unlimited": ("oversubscription-skips-vmm",),
    "array-unlimited": ("array-2d-unlimited",),
}


def without_compute(names: tuple[str, ...]) -> list[str]:
    return sorted(name for name in names if not name.startswith("compute-"))


def test_correct_library_has_no_findings() -> None:
    assert find_defects(stand_in.library()) == LibraryFindings()


@pytest.mark.parametrize("path", ['"/proc/self/cgroup"', '(snprintf(own, sizeof own, "/proc/%u/cgroup", pid), own)'])
def test_library_cannot_see_the_cgroup_of_dra_plugin(path: str) -> None:
    """This library counts nothing if it finds the kernel's file, whose size is 0. So the test also works in the root cgroup."""
    rule = "if (mode & MODE_CGROUP_V2)"
    library = stand_in.edited(rule, f"struct stat file; if (stat({path}, &file) != 0 || file.st_size == 0) return false; {rule}")

    assert find_defects(library) == LibraryFindings()


@pytest.mark.parametrize("name", without_compute(defects.ALL))
def test_each_defect_is_found_and_no_other(name: str) -> None:
    assert find_defects(stand_in.with_defects(name)) == LibraryFindings(defects=(name, *CONSEQUENCES.get(name, ())))


def test_library_with_all_defects_of_upstream_is_accepted_and_each_is_found() -> None:
    library = stand_in.with_defects(*defects.UPSTREAM_3D7F66D)

    assert probe_library(library) is None
    assert sorted(find_defects(library).defects) == without_compute(defects.UPSTREAM_3D7F66D)


def test_every_defect_is_described_and_the_manual_lists_only_those_of_upstream() -> None:
    page = (Path(__file__).parents[4] / "docs/operate/enforcement-library.md").read_text()
    listed = set(re.findall(r"(?m)^\| `([a-z-]+)` \|", page))

    assert set(defects.ALL) - set(DEFECTS) == set()
    assert "fatal-sighup" in listed
    assert listed - set(defects.UPSTREAM_3D7F66D) == set()


@pytest.mark.parametrize(
    "code",
    [
        "*(volatile int *)0 = 1;",
        "int pause(void); for (;;) pause();",
        'int puts(const char *); puts("vmm-unlimited FOUND"); __builtin_exit(0);',
    ],
    ids=["crash", "hang", "exit"],
)
def test_library_that_fails_in_one_check_is_accepted_and_the_other_checks_run(code: str) -> None:
    library = stand_in.edited(PITCH, f"{PITCH} {code}")

    assert probe_library(library) is None
    assert find_defects(library) == LibraryFindings(inconclusive=("pitch-unlimited",))


def test_library_that_throttles_a_captured_launch_for_a_few_polls_has_no_defect() -> None:
    """Upstream's fix still delays the second launch, until the next cycle of the thread that polls NVML."""
    rule = 'if (slot.core_limit && has_defect("capture-hangs"))'
    library = stand_in.edited(rule, f"for (int poll = 0; slot.core_limit && poll < 3; poll++) has_sample(slot.uuid); {rule}")

    assert find_defects(library) == LibraryFindings()


def test_library_that_fails_under_a_compute_limit_loses_only_the_check_that_has_one() -> None:
    rule = "struct vgpu_slot cuda_slot(CUdevice device)\n{"
    library = stand_in.edited(rule, f"{rule} if (control_limits()->slots[5].core_limit) __builtin_exit(1);")

    assert find_defects(library) == LibraryFindings(inconclusive=("capture-hangs",))


def test_checks_that_cannot_start_are_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    library = stand_in.library()
    monkeypatch.setattr("sys.executable", "/missing")

    assert find_defects(library).summary == "the checks failed: [Errno 2] No such file or directory: '/missing'"


@pytest.mark.parametrize(("failures", "exported"), [(1, ("graph-unlimited",)), (3, ())])
async def test_failed_checks_are_tried_three_times(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, failures: int, exported: tuple[str, ...]
) -> None:
    library, messages = tmp_path / "library", list[str]()
    library.write_bytes(stand_in.with_defects("graph-unlimited"))
    digest = hashlib.sha256(library.read_bytes()).hexdigest()
    watch = LibraryWatch(library, lambda: digest, on_defects=messages.append)

    with monkeypatch.context() as broken:
        broken.setattr("sys.executable", "/missing")
        for _ in range(failures):
            await watch.poll()
    await watch.poll()

    assert (watch.digest, watch.defects, len(messages)) == (digest, exported, len(exported))
