"""How threads share the one NVML session."""

from pathlib import Path

import pytest

from vgpu_simulator.node.folders import build_node
from vgpu_testkit.node.nvml_scenario import Program, hear_once

CLOSE_WHILE_BORROWED = """
    import contextlib, pathlib
    from vgpu_state.errors import NotReady
    from vgpu_gpus.nvml.library import NvmlLibrary
    library = NvmlLibrary(pathlib.Path(sys.argv[1]).parents[3])
    library.open()
    sys.modules[NvmlLibrary.__module__]._RETURN_S = None  # the borrower never counts as hung
    closing = threading.Thread(target=library.close)
    with contextlib.ExitStack() as second:
        with library.borrowed():
            second.enter_context(library.borrowed())
        closing.start()
        with contextlib.suppress(NotReady):
            while True:
                library.check_open(1)
        told = [closing.is_alive(), code(n.nvmlDeviceGetCount)]
    closing.join()
    tell([*told, code(n.nvmlDeviceGetCount)])
"""
UNINITIALIZED = 1


def test_session_stays_open_until_its_last_borrower_returns(tmp_path: Path, native: Path) -> None:
    node = build_node(tmp_path / "node", native=native)

    assert hear_once(node, CLOSE_WHILE_BORROWED) == [True, 0, UNINITIALIZED]


# Reports the driver's version, or what a call returns after a failed `open`, and the number of the session.
REOPEN = """
    import pathlib, structlog
    from vgpu_gpus.nvml.library import NvmlLibrary
    from vgpu_state.errors import NotReady
    structlog.configure(logger_factory=structlog.ReturnLoggerFactory())
    library = NvmlLibrary(pathlib.Path(sys.argv[1]).parents[3])
    while True:
        try:
            library.open()
            with library.borrowed() as session:
                tell([n.nvmlSystemGetDriverVersion(), session])
        except NotReady:
            tell(code(n.nvmlDeviceGetCount))
        wait()
"""
ABANDON = """
    import pathlib, structlog
    from vgpu_gpus.nvml.library import NvmlLibrary
    structlog.configure(logger_factory=structlog.ReturnLoggerFactory())
    library = NvmlLibrary(pathlib.Path(sys.argv[1]).parents[3])
    library.open()
    sys.modules[NvmlLibrary.__module__]._RETURN_S = 0  # the borrower counts as hung at once
    with library.borrowed():
        library.close()
        library.open()
    in_new_session = code(n.nvmlDeviceGetCount)
    library.close()
    tell([in_new_session, code(n.nvmlDeviceGetCount)])
"""


@pytest.mark.parametrize("version", ["550.90.07", "570.10.01"])
def test_session_is_closed_while_the_library_file_is_gone(
    tmp_path: Path, native: Path, version: str, request: pytest.FixtureRequest
) -> None:
    node = build_node(tmp_path / "node", native=native)
    program = Program(node, REOPEN)
    request.addfinalizer(program.end)

    def reopen() -> object:
        program.go_on()
        return program.hear()

    assert [program.hear(), reopen()] == [["550.90.07", 1], ["550.90.07", 1]]

    node.nvml_library.resolve().unlink()  # the kernel driver is still loaded, so no call fails
    assert reopen() == UNINITIALIZED

    node.unload_driver()
    node.load_driver(version, native=native)
    assert reopen() == [version, 2]

    node.unload_driver()  # a restart between two polls
    node.load_driver("580.95.05", native=native)
    assert reopen() == ["580.95.05", 3]


def test_abandoned_session_is_shut_down_when_its_borrower_returns(tmp_path: Path, native: Path) -> None:
    node = build_node(tmp_path / "node", native=native)

    assert hear_once(node, ABANDON) == [0, UNINITIALIZED]
