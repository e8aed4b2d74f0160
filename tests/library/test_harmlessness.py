"""The library changes nothing in a process but the driver's answers."""

import re
import subprocess

import pytest

from vgpu_testkit.library.container import SHIPPED, build_library

privileged = pytest.mark.privileged

OK, OUT_OF_MEMORY = 0, 2
FORBIDDEN = (
    r"sig\w+|\w*signal|raise|\w*exit|abort|v?fork|clone|exec\w+|posix_spawn\w*|system|popen|pthread_create|\w*getenv|\w*environ"
    r"|\w*atfork|__\w+_chk|__tls_get_addr"  # musl lacks glibc's form of these
)
STATE = """
    import os

    def state():
        keys = "Threads", "SigBlk", "SigIgn", "SigCgt", "Umask"
        lines = [line for line in open("/proc/self/status") if line.startswith(keys)]
        return lines, dict(os.environ), os.getcwd(), open(f"/proc/self/task/{os.getpid()}/children").read()
"""


def readelf(*arguments):
    return subprocess.check_output(["readelf", "--wide", *arguments], text=True)


@pytest.mark.parametrize("architecture", ["amd64", "arm64"])
def test_shipped_file_loads_with_glibc_2_17_and_has_no_means_to_change_a_process(architecture):
    file = build_library(architecture) / "libvgpu-control.so"

    imported = re.findall(r" UND (\w+)", readelf("--dyn-syms", file))
    exported = re.findall(r"(?m) (?:GLOBAL|WEAK) +\w+ +\d+ (\w+)$", readelf("--dyn-syms", file))
    versions = {tuple(map(int, version.split("."))) for version in re.findall(r"GLIBC_([\d.]+)", readelf("--version-info", file))}

    assert max(versions) <= (2, 17)
    assert re.findall(r"\(NEEDED\).*\[(.*)\]", readelf("--dynamic", file)) == ["libc.so.6"]  # an image may have no other
    assert "mmap" in imported
    assert [name for name in imported if re.fullmatch(FORBIDDEN, name)] == []
    assert {name for name in exported if not name.startswith(("cu", "nvml"))} == {"dlopen", "__asan_default_options"}
    assert re.findall(r"\((\w*INIT\w*|FINI\w*|SYMBOLIC|RU?N?PATH)\)", readelf("--dynamic", file)) == []
    assert re.findall(r"(?m)^ +(TLS|GNU_STACK) .* (RWE?) ", readelf("--segments", file)) == [("GNU_STACK", "RW")]


@privileged
def test_program_without_cuda_notices_nothing(new_container):
    container = new_container(library=build_library(SHIPPED))
    container.limits_file.unlink()

    result = container.run("sh", "-c", "ls /proc/self/fd; grep -c -e libcuda -e libnvidia -e vgpu_0 /proc/self/maps")

    assert (result.stdout, result.stderr) == ("0\n1\n2\n3\n0\n", "")


@privileged
def test_cuda_adds_no_thread_child_handler_or_variable(container):
    program = container.start(STATE)
    before = program("state()")

    program("start(); allocate('plain', 1024); error(allocate, 'plain', 1024)")

    assert program("state()") == before


@privileged
def test_ignored_signals_stay_ignored(container):
    program = container.start("""
        import signal
        numbers = signal.SIGHUP, signal.SIGINT, signal.SIGCHLD
        [signal.signal(number, signal.SIG_IGN) for number in numbers]
        start()
    """)

    assert program("[signal.raise_signal(number) for number in numbers]; memory()") == [1792, 2048]


@privileged
def test_caught_sigint_keeps_managed_memory_counted(container):
    program = container.start("import signal; signal.signal(signal.SIGINT, lambda *_: None); start()")

    assert program("allocate('managed', 1024); signal.raise_signal(signal.SIGINT); error(allocate, 'managed', 1024)") == 2


@privileged
def test_waiting_worker_ends_on_sigterm(container):
    program = container.start("import signal; signal.signal(signal.SIGTERM, lambda *_: sys.exit(7)); start()")

    program.process.terminate()

    assert program.process.wait() == 7


@privileged
def test_worker_that_is_forked_after_the_functions_were_looked_up_can_use_cuda(container):
    program = container.start("import os; lookup('cuMemAlloc'); lookup('cuInit')")

    status = program("os.waitpid(os.fork() or os._exit(error(start) or error(allocate, 'plain', 1794)), 0)[1] >> 8")

    assert status == OUT_OF_MEMORY


@privileged
def test_no_variable_changes_the_limit(container):
    container.set_limits({0: container.slot(4096)})
    container.write("/etc/session/config/vgpu.config", container.limits_file.read_bytes())
    container.set_limits({0: container.slot()})

    program = container.start(VGPU_CONFIG_SESSION_PATH="/etc/session", CUDA_MEM_LIMIT="4g", CUDA_MEM_LIMIT_0="4g")

    assert program("memory()") == [1792, 2048]


@privileged
@pytest.mark.parametrize(
    ("options", "status"),
    [("", 1), ('const char *__asan_default_options(void) { return "verify_asan_link_order=0:exitcode=9"; }', 9)],
    ids=["default", "own-options"],
)
def test_program_with_the_address_sanitizer_starts_and_finds_its_errors(new_container, options, status):
    container = new_container(library=build_library(SHIPPED))
    text = f"#include <stdlib.h>\n{options}\nint main(void) {{ char *volatile p = malloc(1); free(p); return *p; }}"
    subprocess.run(["gcc", "-fsanitize=address", "-xc", "-", "-o", container.path("/checked")], input=text, text=True, check=True)

    result = container.run("/checked", ASAN_OPTIONS="symbolize=0")

    assert (result.returncode, "heap-use-after-free" in result.stderr) == (status, True)


@privileged
@pytest.mark.parametrize("channel", ["os.pipe()", "[end.detach() for end in socket.socketpair()]"], ids=["pipe", "socket"])
def test_warning_without_a_reader_raises_no_sigpipe(container, channel):
    container.limits_file.unlink()
    program = container.start(f"""
        import os, signal, socket
        signal.signal(signal.SIGPIPE, signal.SIG_DFL)
        reader, writer = {channel}
        os.dup2(writer, 2)
        os.close(reader)
    """)

    assert program("error(start)") == 800
