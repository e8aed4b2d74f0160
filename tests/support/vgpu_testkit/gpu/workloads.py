"""Workloads that keep a GPU busy. `workloads.py NAME SETTLE_S MEASURE_S` runs one, and prints a line of JSON for `speed`.

`spin` needs only the driver, and runs on the project's Python. The others run on the frameworks' Python.
"""

import json
import random
import sys
import time

_REQUESTS_PER_S = {"server": 30}


def spin():
    from vgpu_selftest.libcuda import OpenDevice
    from vgpu_selftest.trials.launching import LoadedKernel
    from vgpu_state.files.selftest_trials import Lookup

    gpu = OpenDevice(Lookup.PROC_ADDRESS)
    kernel = LoadedKernel(gpu, blocks=1)
    kernel.rounds.value = 1_000_000
    launch = kernel.launcher(gpu)
    return lambda: (launch(), gpu.synchronize())


def gemm():
    import torch

    matrix, out = _random(8192, 8192), _random(8192, 8192)
    return _synchronized(lambda: [torch.mm(matrix, matrix, out=out) for _ in range(8)])


def streams():
    import torch

    parts = [(torch.cuda.Stream(), _random(4096, 4096), _random(4096, 4096)) for _ in range(4)]

    def step():
        for stream, matrix, out in parts * 12:
            with torch.cuda.stream(stream):
                torch.mm(matrix, matrix, out=out)

    return _synchronized(step)


def train():
    import torch
    import torchvision

    model = torchvision.models.resnet50().cuda().to(memory_format=torch.channels_last)
    optimizer = torch.optim.SGD(model.parameters(), 1e-4, momentum=0.9)
    images = torch.randn(128, 3, 224, 224, device="cuda").to(memory_format=torch.channels_last)
    labels = torch.randint(1000, (128,), device="cuda")

    def step():
        with torch.autocast("cuda", torch.bfloat16):
            torch.nn.functional.cross_entropy(model(images), labels).backward()
        optimizer.step()
        optimizer.zero_grad()

    return _synchronized(step)


def main(name, settle_s, measure_s):
    step = WORKLOADS[name]()
    for _ in range(3):
        step()
    _run(step, float(settle_s), _REQUESTS_PER_S.get(name))
    from_s = time.time()
    durations_s = sorted(_run(step, float(measure_s), _REQUESTS_PER_S.get(name)))
    to_s = time.time()
    times_ms = {f"p{percent}_ms": durations_s[(len(durations_s) - 1) * percent // 100] * 1000 for percent in (50, 99)}
    print(json.dumps({"steps_per_s": len(durations_s) / (to_s - from_s), **times_ms, "from_s": from_s, "to_s": to_s}), flush=True)


def _run(step, seconds, requests_per_s):
    """Returns the duration of each step. With requests, which arrive at random, it includes the wait behind earlier ones."""
    arrivals, durations_s = random.Random(1), []
    began = due = time.monotonic()
    while (now := time.monotonic()) < began + seconds:
        due = due + arrivals.expovariate(requests_per_s) if requests_per_s else now
        if due > now:
            time.sleep(due - now)
        step()
        durations_s.append(time.monotonic() - due)
    return durations_s


def _random(*shape):
    import torch

    return torch.randn(*shape, device="cuda", dtype=torch.bfloat16)


def _synchronized(step):
    import torch

    return lambda: (step(), torch.cuda.synchronize())


def _decoder(tokens):
    """Returns one step of a language model with 1.2 billion parameters."""
    from torch.nn.functional import rms_norm, scaled_dot_product_attention, silu

    width = 2048
    shapes = [(width, width), (width, width), (width, 4 * width), (width, 4 * width), (4 * width, width), (1, 16, 512, 128)]
    layers = [[_random(*shape) * 0.01 for shape in shapes] for _ in range(20)]
    first = _random(tokens, width) * 0.01

    def step():
        state = first
        for query, output, gate, up, down, cache in layers:
            heads = (rms_norm(state, (width,)) @ query).view(1, tokens, 16, 128).transpose(1, 2)
            state = state + scaled_dot_product_attention(heads, cache, cache).transpose(1, 2).reshape(tokens, width) @ output
            normed = rms_norm(state, (width,))
            state = state + (silu(normed @ gate) * (normed @ up)) @ down

    return step


def _captured(step):
    import torch

    step()
    graph = torch.cuda.CUDAGraph()
    with torch.cuda.graph(graph):
        step()
    return _synchronized(lambda _weights=step: graph.replay())  # the graph does not keep the step's tensors alive


WORKLOADS = {
    "spin": spin,
    "gemm": gemm,
    "streams": streams,
    "train": train,
    "eager": lambda: _synchronized(_decoder(8)),
    "graph": lambda: _captured(_decoder(8)),
    "server": lambda: _captured(_decoder(1024)),
}

if __name__ == "__main__":
    main(*sys.argv[1:])
