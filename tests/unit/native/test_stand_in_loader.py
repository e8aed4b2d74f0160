"""How programs reach the stand-in library's hooks, and the defects on the way. The share has 4096 MiB, and the GPU 15000 MiB."""

import signal
import subprocess

import pytest

PLUGIN = """
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stddef.h>
int cuMemGetInfo_v2(size_t *, size_t *);
static size_t total(int (*get_info)(size_t *, size_t *)) { size_t unused, bytes; get_info(&unused, &bytes); return bytes >> 20; }
int linked_total(void) { return total(cuMemGetInfo_v2); }
int next_total(void) { return total(dlsym(RTLD_NEXT, "cuMemGetInfo_v2")); }
int next_is_self(void) { return dlsym(RTLD_NEXT, "next_is_self") == (void *)next_is_self; }
int finds_sibling(void) { return dlopen("libsibling.so", RTLD_NOW) != NULL; }
"""


@pytest.fixture(scope="module")
def plugin(tmp_path_factory, native):
    """A shared object that links to libcuda, and finds another one by its RUNPATH."""
    path = tmp_path_factory.mktemp("plugin") / "plugin.so"
    command = ["gcc", "-shared", "-fPIC", "-o", path, "-xc", "-", f"-L{native}", "-l:libcuda.so.1", "-Wl,-rpath,$ORIGIN"]
    subprocess.run(command, input=PLUGIN, text=True, check=True)
    path.with_name("libsibling.so").symlink_to(native / "libnvidia-ptxjitcompiler.so.1")
    return str(path)


@pytest.mark.parametrize(
    ("defect", "mode", "function", "correct", "defective"),
    [
        ("rtld-next-self", "RTLD_GLOBAL", "next_is_self", 0, 1),
        ("rtld-next-bypass", "RTLD_GLOBAL", "next_total", 4096, 15000),
        ("deepbind-bypass", "RTLD_DEEPBIND", "linked_total", 4096, 15000),
    ],
)
def test_shared_object_is_misled_only_with_the_defect(share, plugin, defect, mode, function, correct, defective):
    scenario = f"import os; start(); plugin = ctypes.CDLL({plugin!r}, os.{mode}); plugin.{function}()"
    if defect == "rtld-next-bypass":  # libcuda must follow the library in the global search order
        scenario = "ctypes.CDLL('libcuda.so.1', ctypes.RTLD_GLOBAL); " + scenario

    assert [share.run(scenario), share.run(scenario, defect)] == [correct, defective]


def test_dlopen_keeps_the_runpath_of_its_caller(share, plugin):
    assert share.run(f"ctypes.CDLL({plugin!r}).finds_sibling()") == 1


def test_dlsym_of_libc_returns_the_drivers_function(share):
    scenario = """
        start()
        dlvsym, pointer, total = ctypes.CDLL(None).dlvsym, ctypes.c_void_p, c_uint64()
        dlvsym.restype, libc = pointer, pointer(ctypes.CDLL("libc.so.6")._handle)
        dlsym = ctypes.CFUNCTYPE(pointer, pointer, ctypes.c_char_p)(dlvsym(libc, b"dlsym", b"GLIBC_2.34"))
        ctypes.CFUNCTYPE(ctypes.c_int)(dlsym(cuda._handle, b"cuMemGetInfo_v2"))(None, byref(total))
        total.value >> 20, memory()[1]
    """

    assert share.run(scenario) == [15000, 4096]


def test_cu_get_proc_address_returns_its_own_hook(share):
    assert share.run("lookup('cuGetProcAddress')[2] == ctypes.cast(cuda.cuGetProcAddress_v2, ctypes.c_void_p).value")


def test_lookup_before_a_fork_breaks_the_child_only_with_the_defect(share):
    scenario = """
        import os
        lookup("cuInit")
        os.waitstatus_to_exitcode(os.waitpid(os.fork() or os._exit(error(start)), 0)[1])
    """

    assert [share.run(scenario), share.run(scenario, "proc-address-initializes")] == [0, 3]


def test_lookup_returns_an_old_version_only_with_the_defect(share):
    share.node.update_nvml(lambda state: state.update(cuda_driver_version=13000))
    scenario = "lookup('cuCtxSynchronize', 13000)[2] == ctypes.cast(cuda.cuCtxSynchronize_v2, ctypes.c_void_p).value"

    assert [share.run(scenario), share.run(scenario, "proc-address-wrong-version")] == [True, False]


def test_ignored_sighup_is_fatal_only_with_the_defect(share):
    scenario = "import signal; signal.signal(signal.SIGHUP, signal.SIG_IGN); start(); signal.raise_signal(signal.SIGHUP); 'alive'"

    assert share.run(scenario) == "alive"
    with pytest.raises(subprocess.CalledProcessError) as failure:
        share.run(scenario, "fatal-sighup")
    assert failure.value.returncode == -signal.SIGHUP


def test_variable_replaces_the_limits_file_only_with_the_defect(share, tmp_path):
    share.set_limits(memory_bytes=8 << 30, real_memory_bytes=8 << 30)
    (tmp_path / "config").mkdir()
    (tmp_path / "config/vgpu.config").write_bytes((share.manager_dir / "config/vgpu.config").read_bytes())
    share.set_limits()

    totals = [
        share.run("start(); memory()[1]", *defects, VGPU_CONFIG_SESSION_PATH=str(tmp_path))
        for defects in ((), ("session-path-overrides",))
    ]

    assert totals == [4096, 8192]
