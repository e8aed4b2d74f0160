"""A library is accepted for what it does in a child process. The defective ones are builds of the stand-in."""

from pathlib import Path

import pytest

from vgpu_dra.library.probe import probe_library
from vgpu_dra.library.verdicts import VerdictCache
from vgpu_testkit.node import external_library

INIT = "CUDA(cuDeviceGetCount, &count);"
OVER_LIMIT = "bytes > remaining(&slot, slot.total_memory)"
# As upstream's library does, this calls what dlsym returns without a check.
UNCHECKED = """
    void *dlopen(const char *, int), *dlsym(void *, const char *);
    #define DRIVER(type, name, ...) ((type (*)(...))dlsym(dlopen("libcuda.so.1", 2), #name))(__VA_ARGS__)
    char text[96] = "", *error = NULL;
"""


def test_enforcing_library_is_accepted_whatever_our_environment_tells_it(monkeypatch: pytest.MonkeyPatch) -> None:
    library = external_library.edited(INIT, 'char *getenv(const char *); if (getenv("CUDA_MEM_LIMIT")) return 1;')
    monkeypatch.setenv("CUDA_MEM_LIMIT", "1g")

    assert probe_library(library) is None


@pytest.mark.parametrize(
    ("old", "new", "fault"),
    [
        (
            *external_library.OTHER_LAYOUT,
            "terminates a CUDA program (exit status 1): "
            "'vgpu-control: vgpu.config is missing or has a header mismatch: the layout version is not 1'",
        ),
        ("HOOK void *dlsym", "void *unused", "reports 81920 MiB under a memory limit of 5000 MiB"),
        ("? slot.total_memory :", "? (uint32_t)slot.total_memory :", "reports 904 MiB under a memory limit of 5000 MiB"),
        (OVER_LIMIT, "0", "does not deny an allocation above the memory limit"),
        (OVER_LIMIT, "1", "denies an allocation below the memory limit (CUDA error 2)"),
        (INIT, "*(volatile int *)0 = 1;", "terminates a CUDA program (Segmentation fault)"),
        (INIT, "__builtin_exit(0);", "terminates a CUDA program (exit status 0)"),
        (INIT, "return 999;", "terminates a CUDA program (exit status 1): 'CUDA error 999'"),
        (INIT, "void gone(void); gone();", "terminates a CUDA program (exit status 1): 'the library: undefined symbol: gone'"),
        (
            INIT,
            r'fputs("[vGPU ERROR(7|8|a.c:9)]: cause\033\n[vGPU FATAL(7|8|a.c:9)]: effect\n", stderr); __builtin_exit(1);',
            r"terminates a CUDA program (exit status 1): 'cause\x1b'",
        ),
    ],
)
def test_defective_library_is_rejected_with_what_it_did(old: str, new: str, fault: str) -> None:
    assert probe_library(external_library.edited(old, new)) == fault


@pytest.mark.parametrize(
    "fails",
    [
        "DRIVER(int, cuDeviceGetName, text, 96, 0) || !text[0] || DRIVER(int, nvmlDeviceGetName, 1L, text, 96)",
        "DRIVER(int, cuOfNextYear, text) != 801 || DRIVER(int, nvmlOfNextYear_v2, text) != 3",
        "DRIVER(int, cuGetErrorString, 801, &error) || !error[0] || !DRIVER(char *, nvmlErrorString, 3)[0]",
        "DRIVER(int, nvmlInit_v4)",
    ],
    ids=["ordinary query", "unknown function", "error text", "newer version"],
)
def test_library_with_more_driver_calls_is_accepted(fails: str) -> None:
    library = external_library.edited(INIT, f"{INIT} {UNCHECKED} if ({fails}) return 999;")

    assert probe_library(library) is None


def test_rejection_names_the_function_that_the_stub_driver_lacks() -> None:
    library = external_library.edited(INIT, f"{UNCHECKED} return DRIVER(int, cuOfNextYear);")

    assert probe_library(library) == (
        "terminates a CUDA program (exit status 1): 'CUDA error 801', after it called cuOfNextYear, which the stub driver of "
        "this validation does not support"
    )


def test_hanging_library_is_rejected_at_the_deadline() -> None:
    library = external_library.edited(INIT, "int pause(void); for (;;) pause();")

    assert probe_library(library, timeout_s=0.2) == "did not finish its test within 0.2s"


def test_library_gets_scratch_files_but_cannot_change_the_limits_file() -> None:
    writes = """
        FILE *scratch = fopen("/tmp/.no-such-folder/ledger", "w"), *limits = fopen(MANAGER_DIR "/config/vgpu.config", "w");
        if (scratch == NULL || limits != NULL) return 1;
    """

    assert probe_library(external_library.edited(INIT, writes)) is None


def test_probe_that_cannot_start_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sys.executable", "/missing")

    assert probe_library(external_library.library()) == "could not be tested: [Errno 2] No such file or directory: '/missing'"


def test_acceptance_is_cached_by_content_and_rejection_for_30_seconds(tmp_path: Path) -> None:
    probed_at_s, now_s = [], 0

    def probe(library: bytes) -> str | None:
        probed_at_s.append(now_s)
        return probe_library(library)

    verdicts, path = VerdictCache(probe, clock=lambda: now_s), tmp_path / "library"
    writes = {0: external_library.library(), 200: external_library.library(), 300: b"", 331: external_library.library()}
    faults = []
    for now_s in (0, 100, 200, 300, 329, 330, 331):
        if now_s in writes:
            path.write_bytes(writes[now_s])
        faults.append(verdicts.fault_of(path))

    assert faults == [None, None, None, "is corrupt", "is corrupt", "is corrupt", None]
    assert probed_at_s == [0, 300, 330]
