"""Our CDI edits beside those of `nvidia-ctk cdi generate`, on real driver files. Each difference needs a reason below."""

import json
import re
import shutil
import subprocess
from fnmatch import fnmatch
from pathlib import Path

import pytest

from vgpu_daemon import options
from vgpu_gpus.driver.catalog import WHOLE_DRIVER, parse_share_capabilities
from vgpu_gpus.driver_files import NodePaths, find_node_files
from vgpu_gpus.edits import encode_edits
from vgpu_gpus.inventory import Inventory
from vgpu_simulator.node.folders import build_node
from vgpu_simulator.node.mig import make_device_node
from vgpu_testkit.dra.values import h100
from vgpu_testkit.nvidia import parts, real_driver
from vgpu_testkit.surface import advice

pytestmark = pytest.mark.nvidia

_SOCKET = "the daemon acts on all GPUs of the node, and our pod does not see the host's /run"
_XORG = "an X server with NVIDIA's driver in a container is not supported"
ONLY_NVIDIA = {
    "hook create-symlinks": "each name is a mount, which also works without the toolkit",
    "hook apply-cuda-memory-limits": "the enforcement library limits memory",
    "env NVIDIA_CTK_LIBCUDA_DIR": "the directory is always /usr/lib64",
    "file /dev/null": "this `void` mount cancels device lists in volume mounts, which device-plugin can be configured to use",
    "file run/nvidia-persistenced/socket": _SOCKET,
    "file run/nvidia-fabricmanager/socket": _SOCKET,
    "file */nvidia_drv.so": _XORG,
    "* *libglxserver_nvidia.so*": _XORG,
}
ONLY_OURS = {
    "env TRITON_LIBCUDA_PATH": "Triton needs it on nodes without the toolkit",
    "file */current/nvidia-debugdump": "the toolkit finds it only through /etc/alternatives",
    "file */nvoptix.bin": "the toolkit does not look beside the libraries, where Debian has it",
    "name libnvidia-egl-*.so.1": "the toolkit leaves these links to ldconfig",
}


class Driver:
    def __init__(self, root, native, branch, layout):
        self.node = build_node(root, fixture="t4x1", native=native)
        self.root = self.node.driver_root
        self.version = real_driver.install_driver(self.node, branch)
        real_driver.install_hook(self.node)
        make_device_node(self.node.dev_root / "nvidia-modeset")
        for daemon in ("persistenced", "fabricmanager"):
            (self.root / f"run/nvidia-{daemon}").mkdir(parents=True)
            (self.root / f"run/nvidia-{daemon}/socket").touch()
        self.move("usr/lib/nvidia/current/*.so*", "usr/lib/xorg/modules/drivers")
        if layout != "Debian":
            self.move(f"{real_driver.LIBRARIES}/lib*", layout)
            self.move(f"{real_driver.LIBRARIES}/nvidia/current/lib*", layout)
            self.move(f"{layout}/libvdpau*", f"{layout}/vdpau")
            self.move("usr/share/vulkan", "." if layout == "lib64" else "etc")
            (self.root / "etc/ld.so.conf").write_text(f"/{layout}\n")
            subprocess.run(["/sbin/ldconfig", "-r", self.root], check=True)

    def move(self, pattern, directory):
        (self.root / directory).mkdir(parents=True, exist_ok=True)
        for file in list(self.root.glob(pattern)):
            shutil.move(file, self.root / directory)

    def nvidias(self):
        roots = (f"--driver-root={self.root}", f"--dev-root={self.node.root}")
        command = [parts.toolkit_dir() / "nvidia-ctk", "cdi", "generate", "--mode=nvml", "--format=json", *roots]
        spec = json.loads(subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout)
        device = spec["devices"][0]["containerEdits"]
        return {key: [*common, *device.get(key, [])] for key, common in spec["containerEdits"].items()}

    def ours(self, capabilities=WHOLE_DRIVER):
        gpu = h100(0, minor=0)
        paths = NodePaths(driver_root=self.root, host_driver_root=self.root, dev_root=self.node.dev_root, proc_root=Path("/proc"))
        files = find_node_files(Inventory(gpus=(gpu,), driver_version=self.version, cuda_version=(12, 2)), paths, capabilities)
        return encode_edits([files.driver_edits()], nodes=(*files.nodes_of(gpu.uuid), *files.control_nodes))

    def facts(self, edits):
        """What a container gets: host files, the other names of libraries, device nodes, hooks and variables."""
        mounts = [(Path(mount["hostPath"]).resolve(), Path(mount["containerPath"])) for mount in edits["mounts"]]
        return {
            *(f"file {str(source).removeprefix(f'{self.root}/')}" for source, _ in mounts),
            *(f"name {place.name}" for source, place in mounts if place.name != source.name and ".so" in place.name),
            *(f"name {Path(word).name}" for hook in edits["hooks"] for word in hook["args"] if "::" in word),
            *(f"path {place}" for _, place in mounts if place.suffix in (".json", ".icd") or "firmware" in place.parts),
            *(f"node {node['path']} {node['hostPath']}" for node in edits["deviceNodes"]),
            *(f"hook {hook['args'][1]}" for hook in edits["hooks"]),
            *(f"env {entry.partition('=')[0]}" for entry in edits["env"]),
        }


def explained(facts, reasons):
    """The facts, each replaced by the pattern of its reason if it has one."""
    return {next((pattern for pattern in reasons if fnmatch(fact, pattern)), fact) for fact in facts}


@pytest.mark.parametrize("branch", ["535", "550"])
@pytest.mark.parametrize("layout", ["Debian", "usr/lib64", "lib64", "opt/only-in-ld-so-cache"])
def test_each_difference_from_nvidia_ctk_has_a_reason(tmp_path, native, branch, layout):
    driver = Driver(tmp_path, native, branch, layout)

    ours, nvidias = driver.facts(driver.ours()), driver.facts(driver.nvidias())

    assert explained(nvidias - ours, ONLY_NVIDIA) == set(ONLY_NVIDIA)
    assert explained(ours - nvidias, ONLY_OURS) == set(ONLY_OURS)


@pytest.fixture(scope="module")
def driver(tmp_path_factory, native):
    return Driver(tmp_path_factory.mktemp("node"), native, "550", "Debian")


def test_hooks_are_called_as_nvidia_ctk_calls_them(driver):
    def calls(edits):
        hooks = (hook for hook in edits["hooks"] if f"hook {hook['args'][1]}" not in ONLY_NVIDIA)
        return [(hook["hookName"], hook["args"][:3], hook["env"]) for hook in hooks]

    assert calls(driver.ours()) == calls(driver.nvidias())


def test_each_name_by_which_the_driver_opens_its_own_libraries_is_mounted(driver):
    mounts = driver.ours()["mounts"]
    on_host = {file.name for file in (driver.root / real_driver.LIBRARIES).rglob("lib*")}
    files = {Path(mount["hostPath"]) for mount in mounts if "firmware" not in mount["hostPath"]}

    opened = {name.decode() for file in files for name in re.findall(rb"lib[\w-]+\.so[.\d]*", file.read_bytes())} & on_host

    assert f"libnvidia-nvvm.so.{driver.version}" in opened
    assert opened - {Path(mount["containerPath"]).name for mount in mounts} == set()


def test_shares_get_everything_except_daemons_and_mode_setting(driver):
    shares = driver.facts(driver.ours(parse_share_capabilities(options.SHARE_DRIVER_CAPABILITIES.default)))

    assert {Path(fact).name for fact in driver.facts(driver.ours()) - shares} == {
        "nvidia-cuda-mps-control",
        "nvidia-cuda-mps-server",
        "nvidia-persistenced",
        "nvidia-modeset",
    }


def test_compute_only_shares_get_no_other_api_than_cuda_and_nvml(driver):
    mounts = driver.ours(parse_share_capabilities("compute,utility"))["mounts"]

    assert {Path(mount["hostPath"]).name.partition(".so")[0].removeprefix("libnvidia-") for mount in mounts} == {
        *("libcuda", "libcudadebugger", "allocator", "cfg", "gpucomp", "ml", "nvvm", "pkcs11-openssl3", "ptxjitcompiler"),
        *("nvidia-smi", "nvidia-debugdump", "gsp_ga10x.bin", "gsp_tu10x.bin"),
    }


@pytest.mark.parametrize("capabilities", [WHOLE_DRIVER, parse_share_capabilities("compute")], ids=["whole GPU", "share"])
def test_without_the_hook_a_cuda_image_loads_the_hosts_driver_although_its_cache_has_another(tmp_path, native, capabilities):
    host, image = Driver(tmp_path / "node", native, "550", "lib64"), tmp_path / "image"
    (host.root / "usr/bin/nvidia-cdi-hook").unlink()
    older = real_driver.library("535", "libcuda")
    programs = {f"/bin/{name}": native / name for name in ("open-libraries", "cuda-version")}
    place(image, {**real_driver.needed_libraries(older), **programs, f"/usr/local/cuda/compat/{older.name}": older})
    (image / "etc").mkdir()
    subprocess.run(["/sbin/ldconfig", "-r", image, "/usr/local/cuda/compat"], check=True)
    place(image, {mount["containerPath"]: mount["hostPath"] for mount in host.ours(capabilities)["mounts"]})

    def run(program, **env):
        # A program opens the first name, and the enforcement library the second.
        command = ["/usr/sbin/chroot", image, program, "libcuda.so.1", f"libcuda.so.{host.version}"]
        return subprocess.check_output(command, env=env, text=True).split()

    cuda_path = "/usr/local/nvidia/lib:/usr/local/nvidia/lib64"
    assert run("/bin/cuda-version") == ["12020", "12040"]  # the cache alone hides the host's driver
    assert run("/bin/cuda-version", LD_LIBRARY_PATH=cuda_path) == ["12040", "12040"]
    assert run("/bin/open-libraries", LD_LIBRARY_PATH=cuda_path) == ["/usr/local/nvidia/lib64/libcuda.so.1"] * 2


def place(root, sources):
    """Puts files below `root`. The names of one source share an inode, as bind mounts do: the loader compares inodes."""
    first_names = {}
    for destination, source in sources.items():
        path = root / destination.lstrip("/")
        path.parent.mkdir(parents=True, exist_ok=True)
        if first_names.setdefault(source, path) == path:
            real_driver.link_or_copy(str(Path(source).resolve()), str(path))
        else:
            path.hardlink_to(first_names[source])


def test_recommended_commands_of_nvidia_ctk_exist() -> None:
    commands = advice.commands("nvidia-ctk")

    assert commands
    for arguments in commands:
        subcommand = [word for word in arguments if not word.startswith("-")]
        usage = subprocess.check_output([parts.toolkit_dir() / "nvidia-ctk", *subcommand, "--help"], text=True)
        assert advice.undocumented_flags(arguments, usage) == []
