"""NVIDIA's real libraries and hooks in a container that runs as a non-root user with a read-only root file system."""

import re
import subprocess
from pathlib import Path

import pytest

from vgpu_simulator.containerd import image
from vgpu_simulator.node.manifests import Share, whole
from vgpu_testkit.nvidia import parts, real_driver

IMAGE, COMPAT_IMAGE = "localhost/vgpu/driver-user:1", "localhost/vgpu/cuda-compat:1"
LIBRARIES = (
    *("libcuda.so.1", "libnvidia-ptxjitcompiler.so.1", "libnvidia-nvvm.so.4", "libnvidia-opencl.so.1"),
    *("libnvcuvid.so.1", "libnvidia-encode.so.1", "libnvidia-opticalflow.so.1"),
    *("libEGL_nvidia.so.0", "libGLX_nvidia.so.0", "libnvoptix.so.1", "libnvidia-ngx.so.1"),
)
ICD_FILES = (
    "/etc/OpenCL/vendors/nvidia.icd",
    "/etc/vulkan/icd.d/nvidia_icd.json",
    "/usr/share/glvnd/egl_vendor.d/10_nvidia.json",
)
CALLS = (
    *("libcuda.so.1:cuDriverGetVersion", "/libcudart.so:cudaDriverGetVersion", "/libcudart.so:cudaGetDeviceCount"),
    *("libnvcuvid.so.1:cuvidGetDecoderCaps", "libnvidia-encode.so.1:NvEncodeAPIGetMaxSupportedVersion"),
    *("libnvidia-encode.so.1:NvEncodeAPICreateInstance", "libnvidia-opticalflow.so.1:NvOFGetMaxSupportedApiVersion"),
)
# Calls each LIBRARY:FUNCTION with a zeroed structure, and prints the result and the structure's first number.
CALL_FUNCTIONS = r"""
#include <dlfcn.h>
#include <stdio.h>
#include <string.h>
int main(int count, char **calls) {
    for (int i = 1; i < count; i++) {
        int output[4096] = {0};
        void *library = dlopen(strsep(&calls[i], ":"), RTLD_NOW);
        int result = ((int (*)(void *))dlsym(library, calls[i]))(output);
        printf("%s %d %d\n", calls[i], result, output[0]);
    }
}
"""
DEVICES = pytest.mark.parametrize("device", ["vgpu-5", "gpu-5"])


@pytest.fixture(scope="module", autouse=True)
def version(services, containerd_process, native, tmp_path_factory):
    """Installs driver 535 on the node, and imports two images. One has the libcuda of 550 for forward compatibility."""
    users = [parts.cuda_runtime(), *(real_driver.library("535", name) for name in ("libcuda", "libGLX_nvidia"))]
    files = real_driver.needed_libraries(*users) | {path: Path(path) for path in ("/sbin/ldconfig", "/etc/debian_version")}
    files |= {f"/bin/{name}": native / name for name in ("open-libraries", "cuda-version")}
    newer = real_driver.library("550", "libcuda")
    archive = tmp_path_factory.mktemp("images") / "image.tar"
    files |= {"/bin/call-functions": archive.with_name("call-functions"), "/libcudart.so": parts.cuda_runtime()}
    subprocess.run(["gcc", "-xc", "-", "-o", files["/bin/call-functions"]], input=CALL_FUNCTIONS, text=True, check=True)
    for name, more in ((IMAGE, {}), (COMPAT_IMAGE, {f"/usr/local/cuda/compat/{newer.name}": newer})):
        image.write_image(archive, name=name, files=files | more)
        containerd_process.import_image(archive)
    return real_driver.install_driver(services.node, "535")


@pytest.fixture
def toolkit(services):
    hook = real_driver.install_hook(services.node)
    yield
    hook.unlink()


async def start(node, device, name=IMAGE):
    claim = await node.prepare(Share(request="gpu", device=device) if device == "vgpu-5" else whole("gpu", device), name=device)
    spec = node.spec(claim, image=name, run_as_user=1000, readonly_rootfs=True)
    return await node.cri.run_container(await node.run_pod(device), spec)


async def assert_driver_loads(node, container):
    opened = await node.cri.sh(container, f"open-libraries {' '.join(LIBRARIES)}")
    assert tuple(Path(path).name for path in opened.split()) == LIBRARIES
    named = re.findall(r"lib\S+\.so\.\d", await node.cri.sh(container, f"cat {' '.join(ICD_FILES)}"))
    assert named == ["libnvidia-opencl.so.1", "libGLX_nvidia.so.0", "libEGL_nvidia.so.0"]


async def test_libraries_load_without_the_toolkit(node):
    await assert_driver_loads(node, await start(node, "vgpu-5"))


@DEVICES
async def test_without_the_toolkit_the_images_cache_does_not_hide_the_hosts_driver(node, version, device):
    claim = await node.prepare(Share(request="gpu", device=device) if device == "vgpu-5" else whole("gpu", device))
    spec = node.spec(claim, image=COMPAT_IMAGE, env={"LD_LIBRARY_PATH": "/usr/local/nvidia/lib:/usr/local/nvidia/lib64"})
    container = await node.cri.run_container(await node.run_pod(), spec)

    await node.cri.sh(container, "/sbin/ldconfig /usr/local/cuda/compat")

    assert await node.cri.sh(container, "env -u LD_LIBRARY_PATH cuda-version libcuda.so.1") == "12040\n"
    assert await node.cri.sh(container, f"cuda-version libcuda.so.1 libcuda.so.{version}") == "12020\n12020\n"


@DEVICES
async def test_libraries_load_and_are_in_the_loaders_cache(node, toolkit, version, device):
    container = await start(node, device)

    await assert_driver_loads(node, container)
    assert "libcuda.so.1 (libc6,x86-64) => /usr/lib64/libcuda.so.1" in await node.cri.sh(container, "/sbin/ldconfig -p")
    assert await node.cri.sh(container, f"cuda-version libcuda.so.{version} libcuda.so.1") == "12020\n12020\n"


@DEVICES
async def test_image_with_a_newer_libcuda_gets_forward_compatibility(node, toolkit, device):
    container = await start(node, device, COMPAT_IMAGE)

    assert await node.cri.sh(container, "cuda-version libcuda.so.1") == "12040\n"


async def test_runtime_and_video_libraries_answer_behind_the_front_as_on_a_whole_gpu(node, toolkit):
    share, whole_gpu = await start(node, "vgpu-5"), await start(node, "gpu-4")

    answers = [await node.cri.sh(container, f"call-functions {' '.join(CALLS)}") for container in (share, whole_gpu)]

    assert answers[0] == answers[1]
    assert answers[0].startswith("cuDriverGetVersion 0 12020\ncudaDriverGetVersion 0 12020\ncudaGetDeviceCount 35 0\n")
    assert await node.cri.sh(share, "grep -l real-libcuda /usr/lib64/libcuda.so.1") == "/usr/lib64/libcuda.so.1\n"


async def test_program_that_names_the_hosts_libcuda_gets_it_in_a_share_too(node, toolkit, version):
    container = await start(node, "vgpu-5", COMPAT_IMAGE)

    assert await node.cri.sh(container, f"cuda-version libcuda.so.{version} libcuda.so.1") == "12020\n12020\n"
