"""Programs for a share of 4,096 MiB. `programs.py NAME` runs one on the frameworks' Python, and prints a line of JSON."""

import json
import os
import subprocess
import sys
import tempfile
import time
from functools import partial
from pathlib import Path

MIB = 1 << 20
_MOST_MIB = 8192
_CUDA_SOURCE = r"""
#include <cstdio>
__global__ void store(int *out, int index) { out[index] = 1; }
int main() {
    size_t free_bytes, total_bytes; int *out; void *large;
    cudaMemGetInfo(&free_bytes, &total_bytes);
    cudaMalloc(&out, 4096);
    store<<<1, 1>>>(out, 1);
    int code = cudaDeviceSynchronize();
    printf("{\"total\": %zu, \"kernel\": %d, \"large\": %d}\n", total_bytes >> 20, code, cudaMalloc(&large, 6ull << 30));
}
"""


def torch_fill(settings):
    os.environ["PYTORCH_CUDA_ALLOC_CONF"] = settings
    import torch

    def allocate(size_bytes):
        return torch.ones(size_bytes, dtype=torch.uint8, device="cuda")

    totals = [torch.cuda.mem_get_info()[1] // MIB, torch.cuda.get_device_properties(0).total_memory // MIB]
    first = len(_fill(allocate, 64)) * 64
    torch.cuda.synchronize()
    torch.cuda.empty_cache()
    return {"totals": totals, "gib": [first // 1024, len(_fill(allocate, 256)) // 4]}


def torch_late_kernels():
    """Loads libraries of kernels only after the share has been full."""
    import torch

    matrix, image = torch.ones(512, 512, device="cuda"), torch.randn(2, 8, 32, 32, device="cuda")
    convolution = torch.nn.Conv2d(8, 8, 3).cuda()
    held = _fill(lambda size_bytes: torch.empty(size_bytes, dtype=torch.uint8, device="cuda"), 64)
    del held[:6]
    torch.cuda.empty_cache()
    results = [matrix @ matrix, convolution(image), torch.fft.fft2(matrix), matrix.sort().values]
    _stay()
    return {"product": results[0][0, 0].item()}


def torch_train():
    import torch
    import torchvision

    torch.backends.cudnn.benchmark = True
    model = torchvision.models.resnet50().cuda()
    optimizer = torch.optim.AdamW(model.parameters())
    data = torch.utils.data.TensorDataset(torch.randn(96, 3, 224, 224), torch.randint(1000, (96,)))
    for images, labels in torch.utils.data.DataLoader(data, batch_size=24, num_workers=2, pin_memory=True):
        loss = torch.nn.functional.cross_entropy(model(images.cuda()), labels.cuda())
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
    return {"finite": bool(loss.isfinite())}


def torch_compile():
    """Compiles with Triton, which links to libcuda, and replays a CUDA graph."""
    import torch

    layers = torch.nn.Sequential(torch.nn.Linear(256, 256), torch.nn.GELU(), torch.nn.LayerNorm(256))
    model = torch.compile(layers.cuda(), mode="reduce-overhead")
    with torch.no_grad():
        return {"finite": all(bool(model(torch.randn(64, 256, device="cuda")).isfinite().all()) for _ in range(5))}


def torch_ipc():
    """Passes 2 GiB to a second process. They fit only if they count once."""
    import torch

    context = torch.multiprocessing.get_context("spawn")
    tensors, sums = context.Queue(), context.Queue()
    child = context.Process(target=_receive, args=(tensors, sums))
    child.start()
    tensor = torch.ones(2048 * MIB, dtype=torch.uint8, device="cuda")
    torch.cuda.synchronize()
    tensors.put(tensor)
    total = sums.get(timeout=60)
    child.join()
    return {"sum": total}


def torch_nccl():
    import torch
    from torch import distributed

    with tempfile.TemporaryDirectory() as folder:
        device = torch.device("cuda:0")
        distributed.init_process_group("nccl", init_method=f"file://{folder}/store", rank=0, world_size=1, device_id=device)
        tensor = torch.ones(1024, device=device)
        distributed.all_reduce(tensor)
        total = float(tensor.sum())
        _stay()
        distributed.destroy_process_group()
    return {"sum": total}


def triton_kernel():
    global language  # Triton reads only a kernel's globals
    import torch
    import triton
    from triton import language

    @triton.jit
    def double(values, count: language.constexpr):
        language.store(values + language.arange(0, count), 2 * language.load(values + language.arange(0, count)))

    values = torch.ones(128, device="cuda")
    double[(1,)](values, 128)
    return {"sum": values.sum().item()}


def jax_preallocates():
    import jax

    value = float(jax.jit(lambda matrix: (matrix @ matrix).sum())(jax.numpy.ones((2048, 2048))))
    _stay()
    return {"value": value, "limit": jax.devices()[0].memory_stats()["bytes_limit"] // MIB}


def cupy_fill():
    import cupy

    total = cupy.cuda.Device().mem_info[1] // MIB
    return {"total": total, "gib": len(_fill(lambda size_bytes: cupy.ones(size_bytes, "u1"), 64)) // 16}


def cupy_module_data():
    """Loads a module with an array of 6 GiB."""
    import cupy

    source = '__device__ char table[6ull << 30]; extern "C" __global__ void k(int *out, int n) { table[n] = 1; *out = table[n]; }'
    out = cupy.zeros(1, "i4")
    try:
        cupy.RawKernel(source, "k")((1,), (1,), (out, cupy.int32(100)))
    except cupy.cuda.driver.CUDADriverError as error:
        return {"error": error.status}
    return {"error": 0}


def run_built(*wrapper, options=()):
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "store.cu").write_text(_CUDA_SOURCE)
        subprocess.run(["nvcc", "-arch=native", *options, "-o", f"{folder}/store", f"{folder}/store.cu"], check=True)
        output = subprocess.run([*wrapper, f"{folder}/store"], stdout=subprocess.PIPE, text=True, check=True).stdout
    return json.loads(next(line for line in output.splitlines() if line.startswith("{")))


def _fill(allocate, step_mib):
    held = []
    try:
        while len(held) * step_mib < _MOST_MIB:
            held.append(allocate(step_mib * MIB))
    except (MemoryError, RuntimeError) as error:
        if "memory" not in str(error).lower():
            raise
    _stay()
    return held


def _receive(tensors, sums):
    sums.put(float(tensors.get()[:8].sum()))
    _stay()


def _stay():
    time.sleep(0.4)  # real time: the test polls NVML for the peak


PROGRAMS = {
    "torch-fill": partial(torch_fill, ""),
    "torch-expandable": partial(torch_fill, "expandable_segments:True"),
    "torch-async": partial(torch_fill, "backend:cudaMallocAsync"),
    "torch-late-kernels": torch_late_kernels,
    "torch-train": torch_train,
    "torch-compile": torch_compile,
    "torch-ipc": torch_ipc,
    "torch-nccl": torch_nccl,
    "triton": triton_kernel,
    "jax": jax_preallocates,
    "cupy-fill": cupy_fill,
    "cupy-module-data": cupy_module_data,
    "nvcc": partial(run_built, options=["--default-stream=per-thread"]),
    "compute-sanitizer": partial(run_built, "compute-sanitizer"),
}

if __name__ == "__main__":
    print(json.dumps(PROGRAMS[sys.argv[1]]()))
