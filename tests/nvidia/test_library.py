"""Compares the enforcement library with NVIDIA's headers, and runs it in front of NVIDIA's real drivers. Neither needs a GPU."""

import re
import subprocess
import sys
from contextlib import closing
from itertools import product
from pathlib import Path

import pytest

from vgpu_testkit.library.container import Container, Driver, build_library, mount_front
from vgpu_testkit.library.platforms import OLDEST, Platform
from vgpu_testkit.nvidia import c_abi, parts

pytestmark = pytest.mark.nvidia

SOURCE = Path(__file__).parents[2] / "library/src"
DECLARATIONS = "".join(path.read_text() for path in sorted([*SOURCE.glob("*/*_types.h"), *SOURCE.glob("driver/*functions.h")]))
# With these, the headers declare each version of a function under the name of its symbol.
ALL_SYMBOLS = ("-D__CUDA_API_VERSION_INTERNAL", "-DNVML_NO_UNVERSIONED_FUNC_DEFS")
# The driver fills these, so they must have its size. Of the others, the library reads only the start.
OUTPUTS = r"nvml\w+|CUuuid|CUDA_MEM_ALLOC_NODE_PARAMS|CUDA_KERNEL_NODE_PARAMS_v2"
# Functions that may allocate by their name or documentation, and why the library does not wrap them.
NOT_WRAPPED = {
    "host memory": r"cuMemAllocHost|cuMemHost(Alloc|Register|Unregister)|cuStreamAddCallback",
    "another process's memory": r"cuIpc.*|.*Import.*|.*Export.*|cuExternalMemoryGet.*|cuMemGetHandleForAddressRange",
    "addresses, settings and queries": r"cuMem(AddressReserve|Map.+|SetAccess|Get.*)|cu(Device|Stream)Get.*|cuMulticast.*"
    r"|cuLogicalEndpoint.*|cuTensorMap.*|cuGraphMemAllocNodeGetParams|cu.*AsyncNotification|cuCoredump.*|cuGraph.*NodeSet.*",
    "checked when the graph is launched": r"cuGraph(Add|Create|Clone|Cond).*|cuStreamBegin.*",
    "counted, but never denied": r"cu(Link|Func|KernelSet|GreenCtx|DevResource).*|cu(Stream|Event)Create.*"
    r"|cuCtxFromGreenCtx|cuCtxEnablePeerAccess",
}
# The versions of CUDA 2 have addresses of 32 bits, and cuGetProcAddress gives them only to a program of that age.
FIRST_CURRENT_VERSION = 3020
VERSIONS = (2000, FIRST_CURRENT_VERSION, 4000, 7000, 10000, 11000, 11020, 11030, 11040, 11060, 12000, 12020, 12040, 12080, 13020)
THIS_MACHINE = Platform()
PLATFORMS = {"470": OLDEST["amd64"], "550-arm64": OLDEST["arm64"]}
# The library calls these only after a hook of the same age, or has a fallback.
SINCE_BRANCH = {
    "cuModuleGetLoadingMode": 515,
    "cuGraphKernelNodeGetParams_v2": 525,
    "cuKernelGetFunction": 525,
    "cuFuncGetName": 545,
    "cuKernelGetName": 545,
    "cuLibraryGetKernelCount": 550,
}
# As an image's own driver would be, this one is not behind the mounted front.
WITHOUT_FRONT = "550"


@pytest.fixture(scope="module")
def headers(tmp_path_factory):
    path = tmp_path_factory.mktemp("headers") / "nvidia.h"
    path.write_text(f'#include "{parts.cuda_header()}"\n#include "{parts.nvml_header()}"\n')
    return path


@pytest.fixture(scope="module")
def hooks():
    return c_abi.exports(build_library() / "libvgpu-control.so") - {"dlopen", "__asan_default_options"}


def test_constants_and_layouts_agree_with_the_headers(headers):
    expressions = re.findall(r"\b((?:CU|NVML)[A-Z0-9_]+) = ", DECLARATIONS) + re.findall(r"#define (CU_\w+) ", DECLARATIONS)
    expressions += [f"sizeof({name})" for name in re.findall(r"typedef (?!struct \{|struct \w+ \w+;)[^;]*?(\w+);", DECLARATIONS)]
    for body, struct in re.findall(r"typedef struct \{(.*?)\} (\w+);", DECLARATIONS, re.S):
        fields = [field for field in re.findall(r"(\w+)(?:\[\d+\])?;", body) if not field.startswith("unread")]
        expressions += [f"__builtin_offsetof({struct}, {field})" for field in fields]
        expressions += [f"sizeof((({struct} *)0)->{field})" for field in fields if field != "poolProps"]
        expressions += [f"sizeof({struct})"] if re.fullmatch(OUTPUTS, struct) else []

    ours = c_abi.evaluate(SOURCE / "driver/functions.h", expressions, f"-I{SOURCE}")

    assert (ours["CUDA_ERROR_NOT_PERMITTED"], ours["sizeof(CUlimit)"], ours["sizeof(CUDA_MEM_ALLOC_NODE_PARAMS)"]) == (
        800,
        4,
        120,
    )
    assert ours == c_abi.evaluate(headers, expressions, *ALL_SYMBOLS)


def test_each_function_has_exactly_the_signature_in_the_headers(headers, hooks):
    expand = f'#include "{SOURCE}/driver/functions.h"\n#define X(name, ...) @name(__VA_ARGS__)\n'
    expand += "CUDA_HOOKS(X) CUDA_CALLS(X) NVML_HOOKS(X) NVML_CALLS(X)"
    listed = subprocess.check_output(["gcc", "-E", "-P", f"-I{SOURCE}", "-"], input=expand, text=True)
    checks = {
        name: f"__builtin_types_compatible_p(typeof({name}), {'CUresult' if name[0] == 'c' else 'nvmlReturn_t'}({parameters}))"
        for name, parameters in re.findall(r"@(\w+)\((.*?)\)", listed)
    }

    agrees = c_abi.evaluate(headers, checks.values(), *ALL_SYMBOLS)

    assert hooks < checks.keys()
    assert [name for name, check in checks.items() if not agrees[check]] == []


def test_each_version_of_a_wrapped_function_in_the_header_is_wrapped(hooks):
    """The header is newer than every driver of these tests. `make lock` updates it."""
    header = subprocess.check_output(["gcc", "-E", "-P", *ALL_SYMBOLS, parts.cuda_header()], text=True)
    wrapped = {hook.partition("_")[0] for hook in hooks}
    symbols = {symbol for symbol in re.findall(r"CUresult\s+(cu\w+)\s*\(", header) if symbol.partition("_")[0] in wrapped}
    types = parts.cuda_header().with_name("cudaTypedefs.h").read_text()
    of_cuda_2 = set(re.findall(rf"PFN_(cu\w+)_v{FIRST_CURRENT_VERSION}\)", types)) & set(
        re.findall(r"PFN_(cu\w+)_v2000\)", types)
    )

    assert {"cuLaunchHostFunc_v2_ptsz", "cuMemAlloc"} < symbols
    assert symbols - hooks - of_cuda_2 == set()


def test_each_function_that_may_allocate_is_wrapped_or_explained(hooks):
    documented = re.findall(
        r"/\*\*((?:(?!\*/).)*)\*/\s*(?:__CUDA_DEPRECATED )?CUresult CUDAAPI (\w+)\(", parts.cuda_header().read_text(), re.S
    )
    allocating = {name.partition("_")[0] for text, name in documented if "CUDA_ERROR_OUT_OF_MEMORY" in text or "Alloc" in name}

    unwrapped = allocating - {hook.partition("_")[0] for hook in hooks}

    assert "cuMemCreate" in allocating
    assert sorted(name for name in unwrapped if not re.fullmatch("|".join(NOT_WRAPPED.values()), name)) == []


@pytest.fixture(params=parts.DRIVERS)
def branch(request):
    return request.param


@pytest.fixture
def real_driver(branch):
    """The driver's libraries by their names. conda-forge's package has no NVML."""
    found = (file for name in ("libcuda.so.1", "libnvidia-ml.so.1") for file in parts.driver_dir(branch).rglob(name))
    return {file.name: file.resolve() for file in found}


@pytest.fixture
def run_both(branch, real_driver, short_dir, native):
    """Runs a command over the real driver, and returns its output with the library and without."""
    simulated = Driver(short_dir / "driver", native)  # only for the UUID in the limits file

    def run(library, command, text, platform):
        with closing(Container(short_dir / str(library is None), simulated, library)) as container:
            container.path("/driver").mkdir()
            for name, file in real_driver.items():
                container.path(f"/driver/{name}").symlink_to(file)
            if library and branch != WITHOUT_FRONT:
                mount_front(container.path("/driver"))
            process = container.popen(*platform.loader("/driver", *[platform.glibc] if platform.has_old_glibc else []), *command)
            output, errors = process.communicate(text)
            assert (process.returncode, errors) == (0, "")
            return output.splitlines()

    def run_twice(*command, text="", platform=THIS_MACHINE):
        return [run(library, command, text, platform) for library in (build_library(platform.architecture), None)]

    return run_twice


@pytest.mark.timeout(300)
def test_only_the_hooks_change_an_answer_of_the_real_driver(branch, real_driver, run_both, hooks, tmp_path):
    platform = PLATFORMS.get(branch, THIS_MACHINE)
    platform.compile(tmp_path / "lookups", Path(__file__).with_name("lookups.c"))
    exports = {
        file: {name for name in c_abi.exports(path) if name.startswith(("cu", "nvml"))} for file, path in real_driver.items()
    }
    symbols = {f"dlsym {file} {name}": name for file in exports for name in exports[file]}
    names = {name.partition("_")[0] for name in exports["libcuda.so.1"]} | {"cuNothing"}
    resolvers = exports["libcuda.so.1"] & {"cuGetProcAddress", "cuGetProcAddress_v2"}
    lookups = {" ".join(map(str, lookup)): lookup for lookup in product(resolvers, names, VERSIONS, (0, 2))}
    questions = [*symbols, *lookups]

    outputs = run_both(f"/host{tmp_path}/lookups", text="\n".join(questions), platform=platform)

    ours, real = (dict(zip(questions, map(str.split, output), strict=True)) for output in outputs)
    hook_at = {real[question][2]: name for question, name in symbols.items() if name in hooks and name.startswith("cu")}
    expected = {question: [*real[question][:2], name] if name in hooks else real[question] for question, name in symbols.items()}
    expected |= {question: [*real[question][:2], hook_at.get(real[question][2], real[question][2])] for question in lookups}
    assert [(question, ours[question], answer) for question, answer in expected.items() if ours[question] != answer] == []
    assert ours["cuGetProcAddress cuMemAlloc 11040 0"] == ["0", "-1", "cuMemAlloc_v2"]
    # A new version of a wrapped function, such as a cuMemAlloc_v3, would escape the limit.
    wrapped = {hook.partition("_")[0] for hook in hooks}
    current = [question for question, (_, name, version, _) in lookups.items() if name in wrapped and version > 2000]
    assert [question for question in current if ours[question][2].isdigit()] == []


def test_each_function_that_the_memory_limit_calls_is_in_the_real_driver(branch, real_driver, hooks):
    """A missing one fails silently. That is harmless for a hook, because no program can then call it in the driver."""
    lists = (SOURCE / "driver/functions.h").read_text() + (SOURCE / "driver/memory_functions.h").read_text()
    prefixes = ("cu", "nvml") if "libnvidia-ml.so.1" in real_driver else "cu"
    exported = {name for file in real_driver.values() for name in c_abi.exports(file)}

    missing = {name for name in re.findall(r" X\((\w+),", lists) if name.startswith(prefixes)} - exported

    assert {name for name in missing - hooks if int(branch[:3]) >= SINCE_BRANCH.get(name, 0)} == set()


@pytest.mark.parametrize("branch", [name for name in parts.DRIVERS if not name.endswith("arm64")])
def test_real_runtime_fails_in_the_same_way_without_a_gpu(run_both):
    program = "import ctypes as c, sys; print(c.CDLL('libcuda.so.1').cuInit(0), c.CDLL(sys.argv[1]).cudaFree(None))"

    with_library, without = run_both(sys.executable, "-SP", "-c", program, f"/host{parts.cuda_runtime()}")

    assert with_library == without
    assert re.fullmatch(r"\d+ \d+", without[0])
