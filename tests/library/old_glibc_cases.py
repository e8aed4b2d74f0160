"""The shipped file of each architecture under the real glibc 2.17. `make test-library-platforms` runs these."""

import subprocess
from pathlib import Path

import pytest

from vgpu_testkit.library.container import REPOSITORY, Driver, build_library, mount_front
from vgpu_testkit.library.platforms import OLDEST

pytestmark = [pytest.mark.privileged, pytest.mark.timeout(300)]

LIMITED = "0\n2048\n"
# As for NSS, libc loads a module into a program that does not link to libdl.
MODULE_LOADER = """
    void *__libc_dlopen_mode(const char *, int) __attribute__((weak));
    int main(int count, char **names) { return count > 1 && !__libc_dlopen_mode(names[1], 1); }
"""
MODULE = """
    #include <dlfcn.h>
    #include <stdio.h>
    __attribute__((constructor)) void use(void) {
        void *cuda = dlopen("libcuda.so.1", RTLD_NOW);
        size_t bytes = 0;
        printf("%d\\n", ((int (*)(int))dlsym(cuda, "cuInit"))(0));
        ((int (*)(size_t *, int))dlsym(cuda, "cuDeviceTotalMem_v2"))(&bytes, 0);
        printf("%zu\\n", bytes >> 20);
    }
"""


@pytest.fixture(scope="module", params=OLDEST)
def platform(request):
    return OLDEST[request.param]


@pytest.fixture(scope="module")
def library(platform):
    return build_library(platform.architecture)


@pytest.fixture(scope="module")
def native(platform, library, tmp_path_factory):
    """The simulated driver and the programs, built for the platform."""
    folder = tmp_path_factory.mktemp("native")
    files = [folder / name for name in ("libcuda.so.1", "libnvidia-ml.so.1", "cuda-shell")]
    make = ["make", "--silent", "-C", REPOSITORY / "simulator/src/vgpu_simulator/native", f"OUT={folder}"]
    subprocess.run([*make, f"CC={' '.join(platform.compiler)} -w", *files], check=True)
    for name, text in (("module_loader.c", MODULE_LOADER), ("module.c", MODULE), ("plugin.c", "void plugin(void) {}")):
        (folder / name).write_text(text)
    platform.compile(folder / "open_driver", Path(__file__).with_name("open_driver.c"), "-Wl,-rpath,/plugins")
    platform.compile(folder / "module_loader", folder / "module_loader.c")
    for name in ("module", "plugin"):
        platform.compile(folder / f"lib{name}.so", "-shared", "-fPIC", folder / f"{name}.c")
    return folder


@pytest.fixture
def run(container, platform, native):
    container.path("/etc/ld.so.cache").unlink()

    def run_program(name, *arguments, text="", glibc=platform.glibc):
        process = container.popen(*platform.loader(glibc, container.driver.folder), f"/host{native}/{name}", *arguments)
        output, errors = process.communicate(text)
        assert (process.returncode, errors) == (0, "")
        return output

    return run_program


def test_program_fills_its_share_and_no_more(run):
    assert run("cuda-shell", text="fill\nfree\nfill\ntotal\n") == "1792\n0\n1792\n2048\n"


@pytest.mark.parametrize("step", ["open:libcuda.so", "deep:libcuda.so.1", "base:libcuda.so.1", "new:libcuda.so.1"])
def test_mounted_front_limits_every_way_to_open_the_driver(run, driver, step):
    mount_front(driver.folder)

    assert run("open_driver", step, "init", "total") == LIMITED


def test_libraries_are_searched_in_their_callers_runpath(run, container, driver, native):
    Driver(container.path("/plugins"), native)
    container.write("/plugins/libplugin.so", (native / "libplugin.so").read_bytes())
    (driver.folder / "libcuda.so.1").unlink()

    found = run("open_driver", "open:libplugin.so", "file:plugin", "open:libcuda.so.1", "init", "total")

    assert found == f"/plugins/libplugin.so\n{LIMITED}"


def test_program_starts_in_an_image_that_has_only_libc(run, container, platform):
    container.write("/only-libc/libc.so.6", (platform.glibc / "libc.so.6").read_bytes())

    assert run("module_loader", glibc="/only-libc") == ""


def test_module_that_brings_libdl_into_a_program_is_limited(run, native):
    assert run("module_loader", f"/host{native}/libmodule.so") == LIMITED
