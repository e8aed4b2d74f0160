"""The list of live containers, which comes in several calls if it is long."""

import pytest

from vgpu_dra.peers.session_list import SessionList
from vgpu_proto import partitions
from vgpu_state.errors import NotReady


def part(*names: str, session: int = 7, sent_before: int = 0, more: bool = False) -> partitions.SynchronizeRequest:
    containers = [partitions.Container(name=name) for name in names]
    return partitions.SynchronizeRequest(session=session, containers=containers, sent_before=sent_before, more=more)


def names(found: list[partitions.Container] | None) -> list[str] | None:
    return None if found is None else [container.name for container in found]


def test_list_in_one_call_is_whole() -> None:
    assert names(SessionList().add(part("a", "b"))) == ["a", "b"]


def test_list_is_whole_with_its_last_part() -> None:
    listed = SessionList()

    found = [listed.add(part("a", "b", more=True)), listed.add(part("c", sent_before=2, more=True))]

    assert found == [None, None]
    assert names(listed.add(part("d", sent_before=3))) == ["a", "b", "c", "d"]


def test_list_that_begins_again_has_nothing_of_the_first_try() -> None:
    listed = SessionList()
    listed.add(part("a", more=True))

    assert names(listed.add(part("a", "b"))) == ["a", "b"]


@pytest.mark.parametrize("late", [part("c", sent_before=2), part("c", sent_before=1, session=8)])
def test_part_without_its_predecessors_is_rejected(late: partitions.SynchronizeRequest) -> None:
    """dra-plugin or nri-plugin was restarted meanwhile."""
    listed = SessionList()
    listed.add(part("a", more=True))

    with pytest.raises(NotReady, match="send the whole list again"):
        listed.add(late)
