"""The names of containers, from kubelet's links to their logs."""

from pathlib import Path

from vgpu_monitor.policy.facts import NamedContainer
from vgpu_monitor.sources.container_names import ContainerNames

FIRST, NEXT = "a" * 64, "b" * 64


def link(folder: Path, runtime_id: str, *, attempt: int) -> None:
    """As kubelet makes it."""
    log = f"/var/log/pods/default_note-book_3f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10/main/{attempt}.log"
    (folder / f"note-book_default_main-{runtime_id}.log").symlink_to(log)


def test_containers_have_the_names_of_their_links(tmp_path: Path) -> None:
    names = ContainerNames(tmp_path)
    assert names.read() == {}

    link(tmp_path, FIRST, attempt=0)
    link(tmp_path, NEXT, attempt=1)
    (tmp_path / "other.log").touch()
    (tmp_path / f"file-{'c' * 64}.log").touch()
    (tmp_path / f"strange-{'d' * 64}.log").symlink_to("/var/log/strange")

    main = {"namespace": "default", "pod": "note-book", "container": "main", "pod_uid": "3f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10"}
    assert names.read() == {FIRST: NamedContainer(**main, attempt=0), NEXT: NamedContainer(**main, attempt=1)}
    (tmp_path / f"note-book_default_main-{FIRST}.log").unlink()
    assert names.read().keys() == {NEXT}
