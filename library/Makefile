# Builds the enforcement library and its two fronts. docs/dev/library.md has the design.
#
#   make                      the file that is shipped, for this machine, as dra-plugin's package data
#   make amd64 arm64          for these architectures
#   make address thread       with gcc's sanitizers, for the tests; `address` includes the one for undefined behavior

# Relative paths, because make cannot handle spaces.
SHIPPED := ../services/dra-plugin/src/vgpu_dra/library/builtin
SANITIZED := ../build/library
PYTHON ?= python3
CACHE ?= $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/vgpu-library

SOURCES := $(sort $(wildcard src/*/*.c))
HEADERS := $(wildcard src/*/*.h)
# For the linter. build.sh has the compiler's options.
LANGUAGE := -std=gnu23 -D_GNU_SOURCE -Isrc

# The folder of the tools in a lock file. Its name changes with the lock.
tools_of = $(CACHE)/$(firstword $(shell sha256sum $(1)))
COMPILER := $(call tools_of,requirements.lock)
LINTERS := $(call tools_of,lint/requirements.lock)

.PHONY: native compiler linters format lint amd64 arm64 address thread
.SECONDARY:
native: $(if $(filter aarch64,$(shell uname -m)),arm64,amd64)
amd64 arm64: %: $(SHIPPED)/%/libvgpu-control.so
address thread: %: $(SANITIZED)/%/libvgpu-control.so
$(SHIPPED)/amd64/libvgpu-control.so $(SHIPPED)/arm64/libvgpu-control.so: requirements.lock | compiler

# The script puts the library in place last, so its fronts are current if it is.
%/libvgpu-control.so: $(SOURCES) $(HEADERS) src/front.c build.sh
	sh build.sh "$(@D)" $(*F) "$(COMPILER)/ziglang/zig"

compiler:
	@sh install_tools.sh "$(PYTHON)" requirements.lock "$(COMPILER)"

linters:
	@sh install_tools.sh "$(PYTHON)" lint/requirements.lock "$(LINTERS)"

CLANG_FORMAT := "$(LINTERS)/clang_format/data/bin/clang-format"
format: linters
	$(CLANG_FORMAT) -i $(SOURCES) $(HEADERS)

lint: linters
	$(CLANG_FORMAT) --dry-run --Werror $(SOURCES) $(HEADERS)
	"$(LINTERS)/clang_tidy/data/bin/clang-tidy" --quiet --config-file=lint/clang-tidy.yaml $(SOURCES) -- $(LANGUAGE)
