"""Python helpers for the programs that test the memory limit. They add to the names of `cuda_client`. Sizes are in MiB."""

HELPERS = """
    import time
    start()

    def timed(work, *arguments):
        "Returns the result, and the seconds that it took."
        began = time.monotonic()
        return work(*arguments), round(time.monotonic() - began, 1)

    def new_stream():
        return get("cuStreamCreate", 1)

    def ptx(name="work", frame=0, data=0, body=""):
        "A frame is in bytes."
        text = f".global .align 4 .b8 table[{data << 20}]; .entry {name}() {{ .local .align 8 .b8 frame[{frame}]; {body} }}"
        return PTX + text.encode()

    def function_of(text, name=b"work"):
        return get("cuModuleGetFunction", get("cuModuleLoadData", text), name)

    def library_of(text):
        return get("cuLibraryLoadData", text, 0, 0, 0, 0, 0, 0)

    def kernel_of(text, name=b"work"):
        return get("cuLibraryGetKernel", library_of(text), name)

    def launch(function, stream=0, *values):
        values = [ctypes.c_uint(value) for value in values]
        parameters = (ctypes.c_void_p * 2)(*map(ctypes.addressof, values))
        return error(call, "cuLaunchKernel", function, 1, 1, 1, 1, 1, 1, 0, stream, parameters, 0)

    def occupy(stream, ms):
        "A collective of one rank only takes time."
        assert launch(function_of(ptx("AllReduce"), b"AllReduce"), stream, 1, ms * 500_000) == 0

    def block(stream):
        "Launches a collective whose peer never comes."
        assert launch(function_of(ptx("AllReduce"), b"AllReduce"), stream, 2, 1) == 0

    def new_pool(kind=1, location=1, handles=0):
        pool = get("cuMemPoolCreate", struct.pack("4i", kind, handles, location, 0).ljust(88, b"\\0"))
        call("cuMemPoolSetAttribute", pool, 4, byref(c_uint64(2**64 - 1)))  # it releases nothing by itself
        return pool

    def take(pool, mib, stream=0):
        return get("cuMemAllocFromPoolAsync", mib << 20, pool, stream)

    def use(pool, mib, stream, ms=0):
        address = take(pool, mib, stream)
        if ms:
            occupy(stream, ms)
        call("cuMemFreeAsync", address, stream)

    def cache(pool, mib):
        use(pool, mib, 0)
        call("cuStreamSynchronize", 0)

    def record(work):
        "Returns a graph that is not instantiated."
        stream, graph = new_stream(), c_uint64()
        call("cuStreamBeginCapture", stream, 0)
        work(stream)
        call("cuStreamEndCapture", stream, byref(graph))
        return graph.value

    def instantiate(graph):
        return get("cuGraphInstantiateWithFlags", graph, 0)

    def parent_of(*children):
        parent = get("cuGraphCreate", 0)
        for child in children:
            moved = ctypes.create_string_buffer(struct.pack("I12xQI", 4, child, 1), 256)
            assert cuda.cuGraphAddNode_v2(byref(c_uint64()), c_uint64(parent), None, None, c_uint64(0), moved) == 0
        return parent

    def graph_of(*sizes, frees=True):
        "Its allocations take turns."
        def work(stream):
            for mib in sizes:
                address = get("cuMemAllocAsync", mib << 20, stream)
                if frees:
                    call("cuMemFreeAsync", address, stream)

        return capture(work)

    def step(stream, sizes, ms=0):
        addresses = [get("cuMemAllocAsync", mib << 20, stream) for mib in sizes]
        if ms:
            occupy(stream, ms)
        for address in addresses:
            call("cuMemFreeAsync", address, stream)

    def step_of(*sizes, ms=0):
        "Its allocations are live together, as in a captured training step."
        return capture(lambda stream: step(stream, sizes, ms))

    def update(graph, *sizes):
        call("cuGraphExecUpdate", graph, record(lambda stream: step(stream, sizes)), (c_uint64 * 3)())

    def launch_graph(graph, stream=0):
        return error(call, "cuGraphLaunch", graph, stream)
"""


def stops_in(function: str) -> str:
    """Returns the source of a library to preload. With $STOPS, a process creates /arrived and stops in this function."""
    return f"""
        #include <fcntl.h>
        #include <stdlib.h>
        #include <string.h>
        #include <unistd.h>
        void observe_driver_call(const char *name) {{
            if (strcmp(name, "{function}") == 0 && getenv("STOPS") != NULL && creat("/arrived", 0666) >= 0)
                pause();
        }}
    """
