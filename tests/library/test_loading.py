"""Every way to the driver reaches the hooks, and the loader otherwise behaves as it would without the library."""

import re
import shutil
import struct
import subprocess
from pathlib import Path

import pytest

from vgpu_state.container_abi import LIBRARY, PRELOAD_LIST
from vgpu_testkit.library.container import SHIPPED, Driver, build_library, mount_front

pytestmark = pytest.mark.privileged

SOURCE = Path(__file__).with_name("open_driver.c")
LIMITED = ["0", "2048"]
JUMP_TO_REGISTER, CALL_OF_REGISTER = 0xD61F0000, 0xD63F0000


def gcc(output, *arguments, text=""):
    output.parent.mkdir(parents=True, exist_ok=True)
    subprocess.run(["gcc", "-D_GNU_SOURCE", "-o", output, "-xc", "-", "-xnone", *arguments], input=text, text=True, check=True)
    return output


@pytest.fixture(scope="session")
def library():
    """The sanitizers wrap dlopen themselves, and so hide its caller."""
    return build_library(SHIPPED)


@pytest.fixture(scope="module")
def plain_program(tmp_path_factory):
    return gcc(tmp_path_factory.mktemp("program") / "open_driver", SOURCE, "-ldl").read_bytes()


@pytest.fixture
def run(container, plain_program):
    """Runs open_driver.c with these steps. With `link`, it is built with these options."""

    def run_steps(*steps, link=(), **env):
        if link:
            gcc(container.path("/app/program"), SOURCE, "-ldl", *link)
        else:
            container.write("/app/program", plain_program)
            container.path("/app/program").chmod(0o755)
        result = container.run("/app/program", *steps, **env)
        assert (result.returncode, result.stderr) == (0, "")
        return result.stdout.splitlines()

    return run_steps


@pytest.mark.parametrize("step", ["open:libcuda.so.1", "open:libcuda.so", "open:{}/libcuda.so.1", "deep:libcuda.so.1"])
def test_driver_that_is_opened_is_limited(run, driver, step):
    assert run(step.format(driver.folder), "init", "total") == LIMITED


@pytest.mark.parametrize("step", ["linked", "default", "next", "loaded:libcuda.so.1"])
def test_driver_that_is_linked_is_limited(run, driver, step):
    assert run(step, "init", "total", link=["-Wl,--no-as-needed", driver.folder / "libcuda.so.1"]) == LIMITED


def test_hook_that_is_found_without_the_driver_loads_it(run):
    assert run("default", "init", "total") == LIMITED


def test_hook_returns_an_error_if_there_is_no_driver(run):
    assert run("default", "init", LD_LIBRARY_PATH="") == ["801"]


def test_other_functions_are_the_drivers_own(run, driver):
    files = run("open:libcuda.so.1", "file:cuMemAlloc_v2", "file:cuMemcpyHtoD_v2", "file:cuNothing")

    assert files == [LIBRARY, f"{driver.folder}/libcuda.so.1", "none"]


def test_missing_driver_gives_the_loaders_own_error(run):
    assert run("open:libcuda.so.1", "loaded:libcuda.so.1", LD_LIBRARY_PATH="")[0] == (
        "libcuda.so.1: cannot open shared object file: No such file or directory"
    )


def test_asking_whether_the_driver_is_loaded_does_not_load_it(run):
    assert run("loaded:libcuda.so.1", "loaded:libcuda.so.1") == ["not loaded", "not loaded"]


def test_missing_front_fails_instead_of_giving_the_unlimited_driver(run, container):
    container.path("/etc/vgpu-manager/front/cuda.so").unlink()

    assert run("open:libcuda.so.1") == [
        "/etc/vgpu-manager/front/cuda.so: cannot open shared object file: No such file or directory"
    ]


def test_program_can_try_a_stub_and_then_the_driver(run, container):
    """The toolkit's stub has the driver's SONAME, and returns CUDA_ERROR_STUB_LIBRARY."""
    gcc(container.path("/stubs/libcuda.so"), "-shared", "-Wl,-soname,libcuda.so.1", text="int cuInit() { return 34; }")

    assert run("open:/stubs/libcuda.so", "init", "close", "open:libcuda.so.1", "init", "total") == ["34", *LIMITED]


def test_initialized_driver_stays_limited_after_it_was_closed_and_opened(run):
    assert run("open:libcuda.so.1", "init", "close", "open:libcuda.so.1", "total") == LIMITED


def test_driver_in_the_callers_runpath_is_found_and_limited(run, container, native):
    Driver(container.path("/app/compat"), native)

    found = run("open:libcuda.so.1", "init", "total", "file:cuDeviceGet", link=["-Wl,-rpath,$ORIGIN/compat"], LD_LIBRARY_PATH="")

    assert found == [*LIMITED, "/app/compat/libcuda.so.1"]


def test_driver_of_the_loaders_cache_wins_over_a_default_directory(run, container, driver, native):
    """NVIDIA's hook enable-cuda-compat selects an image's own driver in this way."""
    Driver(container.path("/compat"), native)
    container.path("/etc/ld.so.cache").unlink()
    assert container.run("ldconfig", "-X", "-i", "-f", "/dev/null", "/compat").returncode == 0
    # /lib is a default directory. Its content stays, beside the host's driver.
    container.path("/lib").unlink()
    container.path("/lib").mkdir()
    for entry in Path("/lib").iterdir():
        container.path(str(entry)).symlink_to(f"/host{entry}")
    shutil.copy(driver.folder / "libcuda.so.1", container.path("/lib"))

    found = run("open:libcuda.so.1", "init", "total", "file:cuDeviceGet", LD_LIBRARY_PATH="")

    assert found == [*LIMITED, "/compat/libcuda.so.1"]


@pytest.mark.parametrize("name", ["libplugin.so", "$ORIGIN/plugins/libplugin.so"])
def test_other_library_is_searched_as_its_caller_would(run, container, name):
    gcc(container.path("/app/plugins/libplugin.so"), "-shared", text="void plugin() {}")

    assert run(f"open:{name}", "file:plugin", link=["-Wl,-rpath,$ORIGIN/plugins"]) == ["/app/plugins/libplugin.so"]


def test_dlopen_for_arm64_ends_in_a_jump_so_that_its_caller_stays_the_same():
    """The test above shows that for this machine's file. Source of the encodings: Arm's manual, BR and BLR."""
    file = build_library("arm64") / "libvgpu-control.so"
    listing = subprocess.check_output(["readelf", "--wide", "--dyn-syms", "--sections", file], text=True)
    address, size = re.search(r"(\w+) +(\d+) FUNC .* dlopen\n", listing).groups()
    text_address, text_offset = re.search(r"\.text +PROGBITS +(\w+) (\w+)", listing).groups()
    start = int(address, 16) - int(text_address, 16) + int(text_offset, 16)

    opcodes = {word & 0xFFFFFC1F for (word,) in struct.iter_unpack("<I", file.read_bytes()[start : start + int(size)])}

    assert opcodes & {JUMP_TO_REGISTER, CALL_OF_REGISTER} == {JUMP_TO_REGISTER}


@pytest.mark.parametrize("step", ["open:libcuda.so", "deep:libcuda.so.1", "base:libcuda.so.1", "new:libcuda.so.1", "default"])
def test_mounted_front_limits_every_way_to_open_the_driver(run, driver, step):
    mount_front(driver.folder)

    assert run(step, "init", "total") == LIMITED


def test_mounted_front_limits_a_program_without_the_preloaded_library(run, container, driver):
    mount_front(driver.folder)
    container.path(PRELOAD_LIST).unlink()

    found = run("open:libcuda.so.1", "init", "total", "file:cuDeviceGet")

    assert found == [*LIMITED, f"{driver.folder}/real-libcuda.so.1"]


@pytest.mark.parametrize("linker", ["bfd", "gold"])
def test_plugin_that_is_linked_to_the_mounted_front_is_limited_however_it_is_loaded(run, container, driver, linker):
    """Triton builds such a plugin while it runs. A linker drops a library in which it finds none of the functions."""
    mount_front(driver.folder)
    text = """
        int cuInit(int), cuDeviceGet(int *, int), cuDeviceTotalMem_v2(long *, int);
        __attribute__((constructor)) void use() {
            long bytes = 0;
            int device = -1;
            cuInit(0), cuDeviceGet(&device, 0), cuDeviceTotalMem_v2(&bytes, device), __builtin_printf("%ld\\n", bytes >> 20);
        }
    """
    options = ["-shared", "-fPIC", f"-fuse-ld={linker}", "-Wl,--as-needed,--no-undefined", f"-L{driver.folder}", "-lcuda"]
    gcc(container.path("/app/libplugin.so"), *options, text=text)

    assert run("deep:/app/libplugin.so", "total") == ["2048", "2048"]


def test_images_own_driver_is_used_and_limited_beside_the_mounted_front(run, container, driver, native):
    mount_front(driver.folder)
    Driver(container.path("/compat"), native)

    found = run("open:libcuda.so.1", "init", "total", "file:cuDeviceGet", LD_LIBRARY_PATH=f"/compat:{driver.folder}")

    assert found == [*LIMITED, "/compat/libcuda.so.1"]


def test_dlsym_of_the_next_definition_skips_the_caller(run, container):
    """LLVM OpenMP calls itself forever if it gets its own function."""
    text = """
        #include <dlfcn.h>
        __attribute__((constructor)) void tool() { __builtin_puts(dlsym(RTLD_NEXT, "tool") ? "own" : "none"); }
    """
    gcc(container.path("/app/libtool.so"), "-shared", "-fPIC", text=text)

    assert run("open:/app/libtool.so") == ["none"]


def test_constructor_may_use_cuda_under_the_loaders_lock(run, container, driver):
    text = 'int cuInit(int); __attribute__((constructor)) void use() { __builtin_printf("%d\\n", cuInit(0)); }'
    gcc(container.path("/app/libuser.so"), "-shared", "-fPIC", driver.folder / "libcuda.so.1", text=text)

    assert run("open:/app/libuser.so") == ["0"]


@pytest.mark.parametrize("flags", [0, 2], ids=["legacy stream", "per-thread stream"])
@pytest.mark.parametrize("version", [11030, 11040, 12000, 12050, 13000])
def test_proc_address_gives_the_function_that_the_driver_chose(new_container, version, flags):
    entries = Path(__file__).parents[2] / "simulator/src/vgpu_simulator/native/cuda/entry_points.h"
    symbols = {name + suffix: name for name, suffix in re.findall(r"(?m)^ENTRY\((\w+), \d+, (\w*)\)", entries.read_text())}
    scenario = f"""
        flags, symbols = {flags}, {symbols}
        address = lambda symbol: ctypes.cast(cuda[symbol], ctypes.c_void_p).value
        answers = {{name: lookup(name, {version}) for name in [*symbols.values(), "cuNothing"]}}
        {{name: (*found[:2], [symbol for symbol in symbols if address(symbol) == found[2]]) for name, found in answers.items()}}
    """

    with_library, without = new_container().start("")(scenario), new_container(library=None).start("")(scenario)

    assert with_library["cuMemAlloc"] == [0, 0, ["cuMemAlloc_v2"]]
    assert with_library == without
