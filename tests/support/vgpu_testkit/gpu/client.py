"""Further names for a program of `vgpu_testkit.library.program`, as its first code. Its kernels are real. Sizes are in MiB."""

from vgpu_selftest import kernel

_HEAD = ".version 8.0\n.target sm_75\n.address_size 64\n"
# It stores the address of a block from the heap.
_HEAP = """
.extern .func (.param .b64 block) malloc(.param .b64 bytes);
.visible .entry heap(.param .u64 out) {
    .reg .b64 %out, %size, %block;
    ld.param.u64 %out, [out];
    cvta.to.global.u64 %out, %out;
    mov.u64 %size, 1024;
    {
        .param .b64 bytes;
        .param .b64 block;
        st.param.b64 [bytes], %size;
        call.uni (block), malloc, (bytes);
        ld.param.b64 %block, [block];
    }
    st.global.u64 [%out], %block;
    ret;
}
"""
# A frame of 24 KiB. The indices come from memory, so the compiler must keep the array.
_FRAME = """
.visible .entry frame(.param .u64 out) {
    .local .align 8 .b8 array[24576];
    .reg .b64 %out, %base, %write, %read, %value;
    ld.param.u64 %out, [out];
    cvta.to.global.u64 %out, %out;
    mov.u64 %base, array;
    ld.global.u64 %write, [%out];
    ld.global.u64 %read, [%out+8];
    and.b64 %write, %write, 24568;
    and.b64 %read, %read, 24568;
    add.u64 %write, %write, %base;
    add.u64 %read, %read, %base;
    st.local.u64 [%write], %out;
    ld.local.u64 %value, [%read];
    st.global.u64 [%out+16], %value;
    ret;
}
"""
_KERNELS = {"heap": (_HEAD + _HEAP).encode(), "frame": (_HEAD + _FRAME).encode()}

NAMES = f'''
import os, socket

PTX, KERNELS = {kernel.PTX.encode()!r}, {_KERNELS!r}
LONG = 100_000_000  # rounds of Spin, for some tenths of a second
EXPORTABLE = struct.pack("4i", 1, 1, 1, 0).ljust(88, b"\\0")  # ON_DEVICE, with a file descriptor as its handle type
held = []

def fill(most):
    """Allocates until that is denied, or `held` has this much. Returns what it has."""
    for mib in (1024, 128, 16):
        while sum(size for size, _ in held) + mib <= most:
            try:
                held.append((mib, allocate("plain", mib)))
            except Failed as failure:
                assert failure.args == (2,), failure
                break
    return sum(size for size, _ in held)

def release():
    while held:
        free(held.pop()[1])

def run_kernel(name, address):
    function = get("cuModuleGetFunction", get("cuModuleLoadData", KERNELS[name]), name.encode())
    argument = c_uint64(address)
    call("cuLaunchKernel", function, 1, 1, 1, 1, 1, 1, 0, 0, (ctypes.c_void_p * 1)(ctypes.addressof(argument)), 0)
    call("cuCtxSynchronize")

def new_stream():
    return get("cuStreamCreate", 1)  # non-blocking

def map_handle(handle, mib):
    address = get("cuMemAddressReserve", mib << 20, 0, 0, 0)
    call("cuMemMap", address, mib << 20, 0, handle, 0)
    call("cuMemSetAccess", address, mib << 20, struct.pack("3i", 1, 0, 3), 1)
    return address

def graph_with(sizes, kernel):
    """Captures the allocations, the kernel, and all frees, as in a training step."""
    stream, graph = new_stream(), c_uint64()
    call("cuStreamBeginCapture", stream, 2)
    blocks = [get("cuMemAllocAsync", mib << 20, stream) for mib in sizes]
    kernel.launch(stream)
    for block in blocks:
        call("cuMemFreeAsync", block, stream)
    call("cuStreamEndCapture", stream, byref(graph))
    return graph.value

def instantiate(graph):
    return get("cuGraphInstantiateWithFlags", graph, 0)

def use_pool(pool, mib, kernel):
    """Allocates in a new stream, and frees behind the kernel."""
    stream = new_stream()
    address = get("cuMemAllocFromPoolAsync", mib << 20, pool, stream)
    kernel.launch(stream)
    call("cuMemFreeAsync", address, stream)

def reserved_by(pool):
    value = c_uint64()
    call("cuMemPoolGetAttribute", pool, 5, byref(value))
    return value.value >> 20
'''
