# Native parts of the simulator: mocks of NVML and libcuda, the driver's other libraries as empty ones, stand-ins for nvidia-smi and for the
# programs of CUDA's Multi-Process Service, and programs that the demo and the tests run in containers.
#
# `make native` builds everything into build/native at the repository root. OUT= names another directory.

OUT ?= ../../../../build/native

CC = gcc
# CI sets WERROR=-Werror. A warning of another compiler must not stop a user.
# c2x is C23 by the name that GCC 12 knows too: simulator/Dockerfile compiles on Debian 12, for its older glibc.
CFLAGS = -std=c2x -O2 -Wall -Wextra $(WERROR) -D_GNU_SOURCE
SHARED = -shared -fPIC -fvisibility=hidden -pthread

NVML = $(wildcard nvml/*.c) json/json.c json/json_text.c
NVML += cuda/cgroup.c cuda/container.c cuda/ledger.c cuda/timeline.c
CUDA = $(wildcard cuda/*.c) $(addprefix nvml/,source.c state.c state_mig.c fields.c) json/json.c
READER = limits/read_limits.c limits/limits_file.c json/json_text.c
SMI = $(wildcard smi/*.c) $(addprefix nvml/,state.c state_mig.c fields.c capabilities.c privileges.c store.c)
SMI += json/json.c json/json_text.c cuda/container.c
MPS = $(addprefix mps/,control.c daemon.c settings.c)
HEADERS = $(wildcard */*.h) Makefile

# Built under another name and renamed: a process that has the old file mapped keeps it, and two builds at once do no harm.
BUILD = $(CC) $(CFLAGS) -o $@.$$$$
PUBLISH = mv $@.$$$$ $@

.PHONY: all
all: $(addprefix $(OUT)/,libnvidia-ml.so.1 libcuda.so.1 libnvidia-ptxjitcompiler.so.1 open-libraries cuda-version \
	read-limits nvidia-smi nvidia-cuda-mps-control nvidia-cuda-mps-server flood libcrash_point.so)

# What the demo needs.
.PHONY: demo
demo: node $(addprefix $(OUT)/,read-limits cuda-shell libmapped_paths.so)

# What the image vgpu-simulator installs on a node.
.PHONY: node
node: $(addprefix $(OUT)/,libnvidia-ml.so.1 libcuda.so.1 libnvidia-ptxjitcompiler.so.1 nvidia-smi nvidia-cuda-mps-control \
	nvidia-cuda-mps-server)

$(OUT)/libnvidia-ml.so.1: $(NVML) $(HEADERS) | $(OUT)
	$(BUILD) $(SHARED) -Wl,-Bsymbolic,-soname,libnvidia-ml.so.1 $(NVML) && $(PUBLISH)

$(OUT)/libcuda.so.1: $(CUDA) $(HEADERS) | $(OUT)
	$(BUILD) $(SHARED) -Wl,-Bsymbolic,-z,nodelete,-soname,libcuda.so.1 $(CUDA) && $(PUBLISH)

$(OUT)/libnvidia-ptxjitcompiler.so.1: driver/empty.c Makefile | $(OUT)
	$(BUILD) $(SHARED) -Wl,-soname,$(notdir $@) driver/empty.c && $(PUBLISH)

$(OUT)/open-libraries: driver/open_libraries.c Makefile | $(OUT)
	$(BUILD) driver/open_libraries.c -ldl && $(PUBLISH)

$(OUT)/cuda-version: driver/cuda_version.c Makefile | $(OUT)
	$(BUILD) driver/cuda_version.c -ldl && $(PUBLISH)

all: $(OUT)/cuda-shell
$(OUT)/cuda-shell: driver/cuda_shell.c $(HEADERS) | $(OUT)
	$(BUILD) driver/cuda_shell.c -ldl && $(PUBLISH)

all: $(OUT)/graphics-shell
$(OUT)/graphics-shell: driver/graphics_shell.c cuda/ledger.c $(HEADERS) | $(OUT)
	$(BUILD) driver/graphics_shell.c cuda/ledger.c && $(PUBLISH)

$(OUT)/read-limits: $(READER) $(HEADERS) | $(OUT)
	$(BUILD) -static $(READER) && $(PUBLISH)

$(OUT)/nvidia-smi: $(SMI) $(HEADERS) | $(OUT)
	$(BUILD) $(SMI) -ldl && $(PUBLISH)

$(OUT)/nvidia-cuda-mps-control: $(MPS) $(HEADERS) | $(OUT)
	$(BUILD) $(MPS) && $(PUBLISH)

$(OUT)/nvidia-cuda-mps-server: mps/server.c Makefile | $(OUT)
	$(BUILD) mps/server.c -ldl && $(PUBLISH)

$(OUT)/flood: flood.c Makefile | $(OUT)
	$(BUILD) -static flood.c && $(PUBLISH)

all: $(OUT)/libmapped_paths.so
$(OUT)/libmapped_paths.so: driver/mapped_paths.c $(HEADERS) | $(OUT)
	$(BUILD) $(SHARED) driver/mapped_paths.c -ldl && $(PUBLISH)

all: $(OUT)/libvirtual_time.so
$(OUT)/libvirtual_time.so: driver/virtual_time.c $(HEADERS) | $(OUT)
	$(BUILD) $(SHARED) driver/virtual_time.c && $(PUBLISH)

$(OUT)/libcrash_point.so: crash_point.c Makefile | $(OUT)
	$(BUILD) $(SHARED) crash_point.c -ldl && $(PUBLISH)

$(OUT):
	mkdir -p $@
