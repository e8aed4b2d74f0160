"""Code for the programs that test the compute limit: C that lists their calls of the driver, and their Python helpers."""

OBSERVER = """
#include <string.h>
char calls[1 << 20], *end = calls;
void observe_driver_call(const char *name) { end = stpcpy(stpcpy(end, name), " "); }
void clear_calls(void) { *(end = calls) = 0; }
"""
HELPERS = """
    import os, threading, time
    def seconds(work, count=1):
        began = time.monotonic()
        for _ in range(count):
            work()
        return time.monotonic() - began
    def kernel(ms):
        return Spin(int(ms * 500_000) - 1000)
    def percent(launch, ms=10, count=300, stream=0):
        def step():
            launch()
            call("cuStreamSynchronize", stream)
        seconds(step, 50)
        return round(count * ms / 10 / seconds(step, count))
    def new_stream():
        return get("cuStreamCreate", 1)
    def block(stream, name=b"customAllReduce"):
        "Launches a collective whose peer never comes."
        function = get("cuModuleGetFunction", get("cuModuleLoadData", PTX + b".entry " + name), name)
        values = (ctypes.c_uint(2), ctypes.c_uint(1))
        call("cuLaunchKernel", function, 1, 1, 1, 1, 1, 1, 0, stream, (ctypes.c_void_p * 2)(*map(ctypes.addressof, values)), 0)
    def run_up_debt():
        long = kernel(2000)
        seconds(lambda: (long.launch(), call("cuStreamSynchronize", 0)), 2)
    def in_thread(work):
        results, context = [], get("cuCtxGetCurrent")
        thread = threading.Thread(target=lambda: (call("cuCtxSetCurrent", context), results.append(work())))
        thread.start()
        return lambda: (thread.join(), results[0])[1]
"""
SET_UP = HELPERS + "    start()\n"
