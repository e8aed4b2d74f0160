"""Recognizes the memory errors of inference engines in a container's log, and names the setting that helps. Pure.

The log comes from a tenant, so only numbers are taken from it.

Source: vLLM v1/worker/utils.py, gpu_model_runner.py and kv_cache_utils.py; SGLang srt/model_executor and srt/mem_cache;
llama.cpp ggml-cuda.cu and llama-context.cpp; Ollama llm/server.go and server/sched.go; TensorRT-LLM py_executor_creator.py,
kvCacheManager.cpp and tllmBuffers.h; the reports in their trackers.
"""

import math
import re
from dataclasses import replace

from vgpu_kubectl.advice.fractions import EngineFraction
from vgpu_kubectl.explain.scheduled.memory.cuda_errors import OutOfMemory, find_out_of_memory
from vgpu_kubectl.model.messages.explanation import Explanation
from vgpu_state.units import GIB, MIB

_NUMBER = r"[0-9]{1,15}(?:\.[0-9]{1,6})?"
_CONTEXT_BYTES = GIB  # an upper bound for a CUDA context with its libraries
_NO_CACHE = "because too little memory is left for the KV cache"
_LEAST_STEP_PERCENT, _MAX_STEP_PERCENT = 5, 30

# The engines log some failed allocations and then succeed with less memory.
_RECOVERED = re.compile(
    r"retrying without pipeline parallelism|server is listening on|llama(?: runner|-server) started in|applying backoff"
    r'|\| 200 \|.{0,80}POST +"/(?:api/(?:chat|generate|embed)|v1/)|fired up and ready to roll|Skipping tactic'
)
_AUTOTUNER = "[Autotuner]"  # FlashInfer and TensorRT-LLM log the errors of the kernels that they try, and go on

_VLLM_STARTUP = re.compile(rf"Free memory on device (?:cuda:[0-9]+ )?\(({_NUMBER})/({_NUMBER}) GiB\) on startup is less than")
_VLLM_LENGTH = re.compile(r"estimated maximum model length is ([1-9][0-9]{0,8})|stored in KV cache \(([1-9][0-9]{0,8})\)")
_VLLM_WARMUP = re.compile(r"out of memory occurred when warming up .{0,60}with ([0-9]{1,6}) dummy requests")
_VLLM_FRAME = re.compile(r'File "[^"\n]{0,200}/vllm/')
_VLLM_WITH_CACHE = re.compile(r", in (?:compile_or_warm_up_model|capture_model|execute_model|sample_tokens)\b")
_VLLM_PROFILING = re.compile(r", in (?:profile_run|determine_available_memory|determine_num_available_blocks)\b")

_SGLANG_NO_CACHE = re.compile(
    r"Not enough memory\. Please try to increase --mem-fraction-static|weights leave no GPU memory for the KV cache"
    r"|Not enough GPU memory for hybrid \(mamba"
)
_SGLANG_LEAST = re.compile(r"Raise --mem-fraction-static above ([01]\.[0-9]{1,4})")
_SGLANG_CACHE_FULL = re.compile(r"[Oo]ut of memory\. Try to lower your batch size")
_SGLANG_FRAME = re.compile(r'File "[^"\n]{0,200}/sglang/srt/|Capture cuda graph failed')
_SGLANG_WITH_CACHE = re.compile(r"Capture cuda graph failed|, in (?:init_cuda_graphs|init_device_graphs|run_batch|event_loop_)")

_GGML = re.compile(rf"allocating ({_NUMBER}) MiB on device [0-9]+: cudaMalloc failed: out of memory")
_GGML_ABORT = re.compile(r"current device: -?[0-9]+, in function ")
_GGML_WEIGHTS = re.compile(r"unable to allocate (?:CUDA[0-9]+|backend) buffer")
_GGML_COMPUTE = re.compile(r"failed to allocate compute (?:pp |tg )?buffers")
_OLLAMA = re.compile(r"level=[A-Z]+ source=(?:sched|server|llama_server|routes|runner|ggml|device)\.go:[0-9]+ msg=")
_OLLAMA_FAILED = re.compile(r"memory layout cannot be allocated|cudaMalloc failed: out of memory")
_OLLAMA_LAYERS = re.compile(r"cannot be allocated with num_gpu = ")
_GIN = re.compile(r"\[GIN\] [0-9]{4}/")

_TENSORRT_AMOUNT = re.compile(r"(?:OutOfMemory \(Requested size was |Requested amount of GPU memory \()([0-9]{1,15}) bytes")
_TENSORRT_FAILED = re.compile(
    r"\[TensorRT-LLM\]\[ERROR\] CUDA runtime error in .{0,200}: out of memory|Error Code 2: OutOfMemory"
    r"|Executor creation failed due to insufficient GPU memory"
)
_TENSORRT_NO_CACHE = re.compile(r"maxTokensInPagedKvCache (?:\([0-9]+\) )?must be large enough to process")
_TENSORRT_CACHE_TOO_LARGE = re.compile(r"component could not be created: KV cache")
_TENSORRT_FRAME = re.compile(r'File "[^"\n]{0,200}/tensorrt_llm/|\[TensorRT-LLM\]\[ERROR\]|\[TRT-LLM\]')
_TRITON = re.compile(r"tritonserver|TRITONBACKEND_|(?:backend_model|model_lifecycle)\.cc:|creating modelInstanceState")


def find_error(log: str, fraction: EngineFraction | None = None) -> OutOfMemory | None:
    """Returns the GPU memory error of an engine or a framework, unless the log shows that the program has recovered.

    `fraction` is the one that the container sets. A small one is the cause, and a larger share would mostly stay unused.
    """
    error = _find_error(log, has_fraction=fraction is not None)
    if error and error.is_within_fraction and fraction and fraction.is_small and fraction.engine == error.source:
        return replace(error, setting=fraction.explain_raising(), is_size_irrelevant=True)
    return error


def may_be_ollama(log: str) -> bool:
    """Returns whether these lines can be Ollama's. It keeps running after an error, and logs each probe."""
    return bool(_OLLAMA.search(log) or _GIN.search(log))


def _find_error(log: str, *, has_fraction: bool) -> OutOfMemory | None:
    log = "\n".join(line for line in log.split("\n") if _AUTOTUNER not in line)
    recovery = max((match.end() for match in _RECOVERED.finditer(log)), default=0)
    rest = log[recovery:].partition("\n")[2] if recovery else log
    error = find_out_of_memory(rest)
    if _OLLAMA.search(log):
        return _of_ollama(rest, error)
    # SGLang can have vLLM's modules in its traceback, and both can have kernels of TensorRT-LLM.
    known = _of_sglang(rest, error, has_fraction=has_fraction) or _of_vllm(rest, error, has_fraction=has_fraction)
    return known or _of_llama_cpp(rest, error) or _of_tensorrt(rest, error) or error


def _of_vllm(log: str, error: OutOfMemory | None, *, has_fraction: bool) -> OutOfMemory | None:
    if startup := _VLLM_STARTUP.findall(log):
        return _vllm_startup(*map(float, startup[-1]))
    if error and error.source == "vLLM":
        length = _VLLM_LENGTH.search(log)
        setting = "raise vLLM's --gpu-memory-utilization if it is below 0.9, or use a smaller model"
        setting = "use a smaller or quantized model" if has_fraction else setting
        setting = f"set vLLM's --max-model-len={length[1] or length[2]}" if length else setting
        return replace(error, detail=_NO_CACHE, setting=setting, is_within_fraction=True)
    warmup = _VLLM_WARMUP.search(log)
    if not error or not (warmup or _VLLM_FRAME.search(log)):
        return None
    batch = f"set vLLM's --max-num-seqs={max(int(warmup[1]) // 4, 1)}" if warmup else "lower vLLM's --max-num-batched-tokens"
    if _VLLM_PROFILING.search(log):
        return replace(error, source="vLLM", setting=batch)
    if warmup or _VLLM_WITH_CACHE.search(log):
        return _beside_cache(replace(error, source="vLLM"), "vLLM's --gpu-memory-utilization", batch)
    return replace(error, source="vLLM", setting="use a smaller or quantized model")


def _vllm_startup(free_gib: float, total_gib: float) -> OutOfMemory:
    """Describes vLLM's startup error.

    vLLM compares a fraction of the total with what is free after its own CUDA context, so a small share always fails.
    """
    percent = math.floor(100 * free_gib / total_gib) - 1 if total_gib else 0
    flag = f"set vLLM's --gpu-memory-utilization={percent / 100:.2f}"
    held = "stop the other processes that hold this memory"
    is_held = (total_gib - free_gib) * GIB > 2 * _CONTEXT_BYTES
    return OutOfMemory(
        source="vLLM",
        detail=f"at startup, because only {free_gib:.1f} of {total_gib:.1f} GiB were free",
        setting=held if percent < 10 else f"{held}, or {flag}" if is_held else flag,
        is_size_irrelevant=True,
    )


def _of_sglang(log: str, error: OutOfMemory | None, *, has_fraction: bool) -> OutOfMemory | None:
    if _SGLANG_NO_CACHE.search(log):
        least = _SGLANG_LEAST.search(log)
        setting = f"raise SGLang's --mem-fraction-static{f' above {least[1]}' if least else ''}"
        is_too_large = bool(least and float(least[1]) > 0.9)
        setting = "use a smaller or quantized model" if is_too_large or (has_fraction and not least) else setting
        return OutOfMemory(source="SGLang", detail=_NO_CACHE, setting=setting, is_within_fraction=not is_too_large)
    if _SGLANG_CACHE_FULL.search(log):
        setting = "lower SGLang's --max-running-requests"
        return OutOfMemory(source="SGLang", detail="because its KV cache is full", setting=setting, is_within_fraction=True)
    if not error or not _SGLANG_FRAME.search(log):
        return None
    if not _SGLANG_WITH_CACHE.search(log):
        return replace(error, source="SGLang", setting="use a smaller or quantized model")
    batch = "lower SGLang's --cuda-graph-max-bs" if "graph failed" in log else "lower SGLang's --chunked-prefill-size"
    return _beside_cache(replace(error, source="SGLang"), "SGLang's --mem-fraction-static", batch)


def _of_llama_cpp(log: str, error: OutOfMemory | None) -> OutOfMemory | None:
    if not (amounts := _GGML.findall(log)):
        setting = "lower llama.cpp's --ubatch-size"
        return replace(error, source="llama.cpp", setting=setting) if error and _GGML_ABORT.search(log) else None
    failure = OutOfMemory(source="llama.cpp", denied_bytes=int(float(amounts[-1]) * MIB))
    rest = log.rpartition("MiB on device")[2]
    if _GGML_WEIGHTS.search(rest):  # the weights are one buffer, and the first
        return replace(failure, used_bytes=_CONTEXT_BYTES, setting="lower llama.cpp's --n-gpu-layers, which is slower")
    return replace(
        failure, setting="lower llama.cpp's --ubatch-size" if _GGML_COMPUTE.search(rest) else "lower llama.cpp's --ctx-size"
    )


def _of_ollama(log: str, error: OutOfMemory | None) -> OutOfMemory | None:
    failure = _of_llama_cpp(log, error) or error or (OutOfMemory(source="Ollama") if _OLLAMA_FAILED.search(log) else None)
    if _OLLAMA_LAYERS.search(log):
        setting = "remove the option num_gpu, so that Ollama can keep some layers on the CPU"
    else:
        setting = "lower OLLAMA_CONTEXT_LENGTH or OLLAMA_NUM_PARALLEL, or set OLLAMA_GPU_OVERHEAD to the bytes to keep free"
    # Ollama can have other models loaded, so the usage before the weights is unknown.
    return failure and replace(failure, source="Ollama", used_bytes=None, setting=setting)


def _of_tensorrt(log: str, error: OutOfMemory | None) -> OutOfMemory | None:
    fraction, program, source = "trtllm-serve's --kv_cache_free_gpu_memory_fraction", "trtllm-serve", "TensorRT-LLM"
    if _TRITON.search(log):  # it loads an engine whose limits were set when it was built
        fraction, program = "kv_cache_free_gpu_mem_fraction in the model's config.pbtxt", "trtllm-build"
    if _TENSORRT_NO_CACHE.search(log):
        setting = f"lower {program}'s --max_seq_len, or raise {fraction}"
        return OutOfMemory(source=source, detail=_NO_CACHE, setting=setting)
    amounts = _TENSORRT_AMOUNT.findall(log)
    if not (_TENSORRT_FAILED.search(log) or (amounts and "Cuda Runtime (out of memory)" in log) or error):
        return None
    failure = error or OutOfMemory(source="TensorRT")
    if amounts and not failure.denied_bytes:
        failure = OutOfMemory(source="TensorRT", denied_bytes=int(amounts[-1]))
    if not (_TENSORRT_FRAME.search(log) or "Executor creation failed" in log):
        return failure
    tokens = f"{program}'s --max_num_tokens"
    if _TENSORRT_CACHE_TOO_LARGE.search(log):
        return _beside_cache(replace(failure, source=source), fraction, f"lower {tokens}")
    is_before_cache = bool(amounts) or "component could not be created" in log
    return replace(failure, source=source, setting=f"lower {tokens}" if is_before_cache else f"lower {fraction} or {tokens}")


def _beside_cache(error: OutOfMemory, fraction_flag: str, alternative: str) -> OutOfMemory:
    """Adds the remedy for an engine that has reserved a fraction of the memory for its KV cache, and finds the rest too small."""
    missing_bytes = (error.denied_bytes or 0) - (error.free_bytes or 0)
    percent = max(math.ceil(100 * missing_bytes / error.total_bytes) if error.total_bytes else 0, _LEAST_STEP_PERCENT)
    if percent > _MAX_STEP_PERCENT:
        return replace(error, setting=alternative)
    setting = Explanation(
        f"lower {fraction_flag} by {percent / 100:.2f} or more, or {alternative}", "more memory would mostly enlarge the KV cache"
    )
    return replace(error, setting=setting, is_size_irrelevant=True)
