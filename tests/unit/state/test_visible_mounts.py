"""All mounts of a table at once: the answers must be those of a walk to each single path, as the kernel does it."""

from collections.abc import Sequence

from hypothesis import given, settings
from hypothesis import strategies as st

from vgpu_state import mountinfo
from vgpu_state.mountinfo import MountEntry

# "a-b" sorts between "a" and "a/b".
PATHS = ["/", "/a", "/a-b", "/a/b", "/a/b/c", "/a/c", "/b", "/b/a"]


def walked(entries: Sequence[MountEntry], path: str) -> MountEntry | None:
    """The definition: from the root mount to the path, and at each directory up to the topmost mount on it."""
    known = {e.mount_id for e in entries}
    roots = [e for e in entries if e.parent_id not in known and e.mount_point == "/"]
    if not roots:
        return None
    current = roots[-1]
    steps = [path[:end] for end, letter in enumerate(path) if letter == "/" and end] + [path]
    for place in ["/", *steps]:
        while upper := [e for e in entries if e.parent_id == current.mount_id and e.mount_point == place]:
            current = upper[-1]
    return current


@st.composite
def tables(draw: st.DrawFn) -> tuple[MountEntry, ...]:
    """Each mount is on an earlier one, or on one that the table does not show. The kernel's order need not be that of the ids."""
    count = draw(st.integers(0, 8))
    entries = [
        MountEntry(
            mount_id=number,
            parent_id=draw(st.integers(0, number - 1)),
            device=f"0:{number}",
            root="/",
            mount_point="/" if number == 1 else draw(st.sampled_from(PATHS)),
            fs_type="tmpfs",
            is_read_only=False,
        )
        for number in range(1, count + 1)
    ]
    return tuple(draw(st.permutations(entries)))


@settings(max_examples=500, deadline=None)
@given(entries=tables())
def test_all_at_once_are_as_a_walk_to_each(entries: tuple[MountEntry, ...]) -> None:
    seen = mountinfo.visible_mounts(entries, PATHS)

    assert {path: seen.get(path) for path in PATHS} == {path: walked(entries, path) for path in PATHS}
    assert {path: mountinfo.visible_mount(entries, path) for path in PATHS} == {path: seen.get(path) for path in PATHS}


def test_time_grows_with_the_table_and_not_with_its_square() -> None:
    """Ten thousand mounts, one on top of the other, and as many places below them. A walk to each would take 10^8 steps."""
    count = 10_000
    text = ["1 0 0:1 / / rw - overlay o rw"]
    text += [f"{n + 1} {n} 0:{n} / /a rw - tmpfs t rw" for n in range(1, count)]
    text += [f"{count + n} {count} 0:{n} / /a/{n} rw - tmpfs t rw" for n in range(1, count)]
    entries = mountinfo.parse_mountinfo("\n".join(text))

    seen = mountinfo.visible_mounts(entries, ())

    assert (seen["/a"].mount_id, seen["/a/7"].mount_id) == (count, count + 7)
