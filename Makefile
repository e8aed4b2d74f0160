# Everything a developer runs. `make demo` and `make test` do all of their own set-up.
PYTHON ?= python3
VENV := .venv
BIN := $(VENV)/bin
PACKAGES := shared/proto shared/state shared/daemon shared/gpus shared/kube services/device-plugin services/dra-plugin services/monitor services/nri-plugin \
	services/controller services/gpu-setup services/mps services/registry services/webhook tools/hardware-check tools/kubectl-vgpu tools/selftest-probe simulator
READY := $(VENV)/.ready
NODES ?= 1
# Tests start our programs thousands of times, so Python keeps what it has compiled, whatever the environment says.
unexport PYTHONDONTWRITEBYTECODE
PLOT := build/plot
SYFT := build/syft
REQUIRE := @sh tests/check_requirements.sh

.DEFAULT_GOAL := help
.PHONY: help check has-compiler has-docker has-git has-helm one-node venv bytecode native library library-layout format-library lint-library test-library test-library-platforms demo demo-native test test-faults test-simulator test-privileged mutants test-restricted test-runner test-pip browser test-browser nvidia test-nvidia vm test-vm guest-crun guest-runc guest-selinux docs test-containerd containerd containerd-newest test-containerd-newest crio test-crio test-schedulers test-cluster kill-table pod-start budget-latency test-benchmarks test-gpu test-gpu-simulated gpu-suite gpu-suite-folder packages playground cluster kueue test-kueue autoscalers test-autoscalers placement images image-names version plugin release image-archives test-images lint type format proto proto-check kustomize helm chart render prometheus test-prometheus published benchmark lock clean

##@ Try it

# The demo needs no development tools. Unless they are installed already, it gets a smaller environment.
DEMO_VENV ?= $(if $(wildcard $(READY)),$(VENV),build/demo)
build/demo/.ready: $(addsuffix /requirements.lock,services services/dra-plugin tools/kubectl-vgpu)
	$(REQUIRE) python "$(PYTHON)"
	@echo "Installing the demo's Python packages into $(@D)"
	@"$(PYTHON)" -m venv --clear $(@D)
	@$(@D)/bin/pip install --quiet --disable-pip-version-check --no-compile --require-hashes --no-deps $(^:%=-r %)
	@cd $(@D)/lib/python3*/site-packages && printf '../../../../../%s/src\n' $(PACKAGES) >vgpu.pth
	@touch $@

demo-native: library
	@$(MAKE) --silent -C simulator/src/vgpu_simulator/native demo

demo: has-compiler  ## pods share the GPUs of a simulated node (VERBOSE=1 prints every check; DEMO_RUNTIME=containerd-1.7|containerd-2|stand-in)
	$(if $(wildcard $(DEMO_VENV)/.ready),,$(REQUIRE) python "$(PYTHON)")
	@$(MAKE) --silent --no-print-directory --jobs=2 $(DEMO_VENV)/.ready demo-native
	@$(DEMO_VENV)/bin/python -m vgpu_demo --native build/native --report demo.json $(if $(VERBOSE),--verbose)

# One process for each core. At least three, because some tests wait, and at most eight, because each collects all tests.
WORKERS ?= $(shell nproc | awk '{ print ($$1 < 3 ? 3 : $$1 > 8 ? 8 : $$1) }')
LOCAL_TESTS = $(BIN)/python -m pytest -n $(WORKERS) --dist worksteal -m "not render and not published and not privileged"
# Only the command line sets it: a variable in the environment must not leave tests out.
TESTS :=
FAULT_TESTS := tests/system/faults tests/statemachine
SIMULATOR_TESTS := $(addprefix tests/unit/,native kubelet runtime simulator demo placement)
OTHER_SUITES := $(addprefix tests/,autoscalers benchmarks browser cluster containerd gpu images kueue library nvidia prometheus schedulers vm)
test: has-compiler has-git $(READY) native  ## the tests that need no root, user namespaces or containerd, except those of test-faults and test-simulator (TESTS selects paths; WORKERS=4)
	$(LOCAL_TESTS) $(or $(TESTS),$(addprefix --ignore ,$(FAULT_TESTS) $(SIMULATOR_TESTS) $(OTHER_SUITES)))

playground: packages cluster $(READY) native containerd image-archives  ## a real Kubernetes with simulated GPUs, until Ctrl-C (root, Debian 12, Go, micromamba; NODES=3 for more nodes)
	PYTHONPATH=playground $(BIN)/python -m vgpu_playground $(NODES)

# One file, because users have no Python environment for it. Python reads only Python from such a file.
# It needs only a pip, so a release does not depend on the wheels of the development tools.
plugin: $(DEMO_VENV)/.ready  ## kubectl vgpu as one file for your PATH, build/kubectl-vgpu (it needs Python 3.14 or newer)
	rm -rf build/plugin
	$(DEMO_VENV)/bin/pip install --quiet --disable-pip-version-check --no-compile --require-hashes --target build/plugin \
	  -r tools/kubectl-vgpu/requirements.lock
	@[ -d build/plugin/cel_expr_python ] || echo "The plugin lacks the CEL library, which has no wheel for this Python: docs/use/why.md#selectors"
	cp -r tools/kubectl-vgpu/src/vgpu_kubectl shared/kube/src/vgpu_kube shared/state/src/vgpu_state build/plugin
	deploy/set_docs_url.sh build/plugin/vgpu_kubectl
	cp tools/kubectl-vgpu/start.py build/plugin/__main__.py
	@# Only the CEL modules in use stay native. Where they do not load, the plugin runs without them: docs/use/why.md#selectors.
	find build/plugin -name '*.so' $(foreach name,cel ext_bindings ext_optional ext_strings,! -name '$(name).*') -delete
	find build/plugin -name __pycache__ -prune -exec rm -r {} +
	$(DEMO_VENV)/bin/python -m zipapp build/plugin --compress --python '/usr/bin/env python3' --output build/kubectl-vgpu

##@ Develop

BASE ?= $(shell git rev-parse --verify --quiet --abbrev-ref origin/main || echo main)
check: has-git $(READY)  ## lint, types, generated files and the nearest tests of what differs from main (BASE names another commit)
	@$(BIN)/python .ci/check.py $(BASE)

help:  ## what each target does
	@sed -n -e 's/^##@ /\n/p' -e 's/^\([a-z-]*\):.*## /  \1\t/p' $(MAKEFILE_LIST) | expand -t 26

# --no-deps: the lock has all, and older versions of pip refuse it for a package that needs an extra of another one.
# --no-compile: most of these modules are never imported, and compiling them takes longer than the rest of the installation.
# --clear: an update in place with another PYTHON would mix two interpreters.
$(READY): requirements.lock pyproject.toml
	$(REQUIRE) python "$(PYTHON)"
	"$(PYTHON)" -m venv --clear $(VENV)
	$(BIN)/pip install --quiet --disable-pip-version-check --no-compile --require-hashes --no-deps -r requirements.lock
	$(BIN)/pip install --quiet --disable-pip-version-check --no-deps --no-build-isolation -e .
	touch $@

venv: $(READY)  ## the virtual environment, from requirements.lock

# In a fresh clone, each worker of pytest would compile the same modules at the same time. Errors are ignored, because
# a suite may need programs that are not installed yet. Its own target reports them.
bytecode: $(READY)  ## compiles the tests and all that they import
	-$(BIN)/python -m pytest -qq --collect-only

has-compiler has-docker has-git:
	$(REQUIRE) $(@:has-%=%)

has-helm:
	@bash deploy/install_helm.sh >/dev/null

native: has-compiler library  ## the C parts: the enforcement library and the simulated driver
	$(MAKE) --silent -C simulator/src/vgpu_simulator/native

library:  ## the enforcement library for this machine, as dra-plugin's package data (fetches a pinned compiler)
	@$(MAKE) --silent -C library PYTHON="$(PYTHON)"

library-layout: $(READY)  ## regenerates the library's header from vgpu_state
	$(BIN)/python library/generate.py

format-library:
	$(MAKE) --silent -C library PYTHON="$(PYTHON)" format

lint-library:  ## clang-format and clang-tidy on the enforcement library
	$(MAKE) --silent -C library PYTHON="$(PYTHON)" lint

format: $(READY)
	$(BIN)/ruff check --fix-only --quiet .
	$(BIN)/ruff format --quiet .

lint: $(READY)  ## ruff, formatting, import contracts
	$(BIN)/ruff check .
	$(BIN)/ruff format --check --quiet .
	$(BIN)/lint-imports

type: $(READY)  ## mypy --strict
	$(BIN)/mypy $(PACKAGES:%=%/src) playground benchmarks .ci/check.py docs/generate.py library/*.py deploy/*.py deploy/helm/generate.py

docs: $(READY)  ## regenerates docs/reference/flags.md and metrics.md
	$(BIN)/python docs/generate.py

chart: $(READY)  ## copies the admission rules, alerts and dashboards from deploy/kustomize into the Helm chart
	$(BIN)/python deploy/quota_policies.py
	$(BIN)/python deploy/helm/generate.py deploy/helm/vgpu
	$(BIN)/python deploy/mig_classes.py > deploy/kustomize/components/extended-resource/mig-classes.yaml

proto: $(READY)  ## the generated messages, from shared/proto/protos
	$(BIN)/python shared/proto/generate.py

proto-check: $(READY)  ## fails when the generated messages are stale
	$(BIN)/python shared/proto/generate.py --check

COMPILE := uv pip compile --generate-hashes --no-annotate --no-header --no-emit-index-url --no-emit-find-links \
  --universal --python-version 3.14 --quiet
# Omits the packages that an image's lower layers have, from the lock files in these folders.
WITHOUT = $$(sed -n 's/^\([^ =]*\)==.*/--no-emit-package \1/p' $(1:%=%/requirements.lock))
# The images get the versions that the tests ran with. A lock of dra-plugin's own has what the other services do not need.
lock:  ## regenerates the lock files from pyproject.toml (needs uv)
	$(COMPILE) --group dev -o requirements.lock
	$(COMPILE) --group plot -o benchmarks/requirements.lock
	$(COMPILE) --group compiler -o library/requirements.lock
	$(COMPILE) --group c-lint -o library/lint/requirements.lock
	$(COMPILE) --group release -o deploy/requirements.lock
	$(COMPILE) --group nvidia -o tests/nvidia/requirements.lock \
	  --no-emit-package nvidia-cuda-crt --no-emit-package nvidia-nvvm  # ptxas runs without the rest of the compiler
	$(COMPILE) --group services -c requirements.lock -o services/requirements.lock
	$(COMPILE) --group kubectl -c requirements.lock -o tools/kubectl-vgpu/requirements.lock
	$(COMPILE) --group dra-plugin -c requirements.lock -o services/dra-plugin/requirements.lock $(call WITHOUT,services)
	$(COMPILE) --group webhook -c requirements.lock -o services/webhook/requirements.lock $(call WITHOUT,services services/dra-plugin)

clean:  ## removes the virtual environment and everything that was built
	rm -rf $(VENV) build dist demo.json

##@ More tests

test-faults: has-compiler $(READY) native  ## crashes, full disks, invalid input and random call sequences
	$(LOCAL_TESTS) $(FAULT_TESTS)

test-simulator: has-compiler $(READY) native  ## the tests of the simulator, the demo and the placement benchmark
	$(LOCAL_TESTS) $(SIMULATOR_TESTS)

test-privileged: has-compiler $(READY) native  ## the unit and system tests that create namespaces or mount file systems (root)
	$(BIN)/python -m pytest -n 3 --dist worksteal -m privileged $$(grep -rl --include='test_*.py' mark.privileged tests/unit tests/system)

LIBRARY_TESTS = $(BIN)/python -m pytest -n 2 --dist worksteal
# The builds with sanitizers repeat the tests that parse input, keep books or use threads.
ADDRESS_TESTS := $(addprefix tests/library/test_,$(addsuffix .py,caches contexts fuzzing pacing_charges pacing_safety races random_sequences))
ADDRESS_TESTS += tests/library/test_pacing_accuracy.py::test_balance_uses_an_idle_gpu_and_yields_to_a_neighbor
THREAD_TESTS := tests/library/test_races.py tests/library/test_pacing_safety.py::test_threads_may_launch_into_one_stream
test-library: has-compiler has-git $(READY) native  ## the enforcement library over the simulated driver, also with sanitizers (root or user namespaces)
	$(MAKE) --silent --jobs=2 -C library PYTHON="$(PYTHON)" amd64 arm64 address thread
	$(LIBRARY_TESTS) tests/library
	VGPU_LIBRARY_BUILD=address $(LIBRARY_TESTS) $(ADDRESS_TESTS)
	VGPU_LIBRARY_BUILD=thread $(LIBRARY_TESTS) $(THREAD_TESTS)

mutants: $(READY) native  ## the faults in MODULES that the unit tests in TESTS miss (MODULES="vgpu_dra.claims.reservations" TESTS=tests/unit/dra/claims)
	PYTHONPATH=tests/support $(BIN)/python -m pytest -qq -p vgpu_testkit.mutation.plugin $(MODULES:%=--mutate=%) $(or $(TESTS),$(error set TESTS))

test-restricted:  ## the demo and some unit tests without user namespaces, on conda's Python 3.15 (needs micromamba; ALL=1 runs all of `make test`)
	bash tests/restricted/run.sh $(if $(ALL),--all)

test-pip:  ## each way to install with pip, and vgpu-demo from there without root
	bash tests/pip/run.sh $(PYTHON)

# With these settings, kustomize and Helm need about a third less CPU time.
render: $(READY)  ## renders base, overlays and the Helm chart (after `make kustomize helm`)
	GOGC=400 GOMAXPROCS=1 $(BIN)/python -m pytest -n 2 --dist worksteal -m render tests/architecture

published: $(READY)  ## our interface definitions against the published ones (needs Go)
	bash tests/contract/fetch_published.sh
	$(BIN)/python -m pytest -m published tests/contract

test-browser: $(READY)  ## the tests of the page of `kubectl vgpu ui` in a real browser (after `make browser`)
	$(BIN)/python -m pytest -n 2 --dist loadfile -m browser tests/browser

test-prometheus: $(READY) native  ## alerts, rules and dashboards in a real Prometheus (after `make prometheus`)
	$(BIN)/python -m pytest -n 2 --dist loadfile -m prometheus tests/prometheus

test-nvidia: $(READY) native  ## the tests against NVIDIA's real files and clients (root, after `make nvidia`)
	$(BIN)/python -m pytest -n 2 --dist loadfile -m nvidia tests/nvidia

test-library-platforms: $(READY) native  ## the library with the oldest and newest driver, on arm64, and with glibc 2.17 (root, amd64, micromamba, after `make nvidia`)
	bash tests/nvidia/install.sh --platforms
	$(LIBRARY_TESTS) tests/library/old_glibc_cases.py
	VGPU_NVIDIA_DRIVERS="470 595 550-arm64" $(LIBRARY_TESTS) -m nvidia tests/nvidia/test_library.py tests/nvidia/test_hook_check.py

##@ Tests on real runtimes and Kubernetes

CONTAINERD_TESTS = $(BIN)/python -m pytest -n 3 --dist loadgroup --no-loadscope-reorder -m containerd
CONTAINERD_MODULES = $(or $(ONLY:%=tests/containerd/test_%.py),tests/containerd)
CONTAINERD_FILTER_1.7 := and 1.7
CONTAINERD_FILTER_2 := and not 1.7
test-containerd: $(READY) native  ## the tests on containerd 1.7 and 2.1 (root, after `make containerd nvidia`; CONTAINERD=1.7|2 and ONLY select)
	$(CONTAINERD_TESTS) -k "not newest $(CONTAINERD_FILTER_$(CONTAINERD))" -m "containerd and not crio" $(CONTAINERD_MODULES)

test-containerd-newest: $(READY) native containerd-newest  ## the same tests on the newest containerd (ONLY="main_job resize" selects modules)
	$(CONTAINERD_TESTS) -k newest $(CONTAINERD_MODULES)

test-crio: $(READY) native crio  ## the same tests on CRI-O (root, after `make containerd nvidia`; ONLY selects modules)
	$(CONTAINERD_TESTS) -m crio $(CONTAINERD_MODULES)

test-images: $(READY) native image-archives  ## the tests of the images in a Docker Engine of their own (root, after `make containerd`)
	bash tests/images/engine.sh $(BIN)/python -m pytest -m images tests/images

test-schedulers: $(READY)  ## our slices and claims in the DRA allocators of Kubernetes 1.34 to 1.37 (needs Go; fast after `make cluster`; K8S=1.38 adds that)
	bash tests/schedulers/build.sh
	$(BIN)/python -m pytest -n 2 -m schedulers tests/schedulers

test-cluster: $(READY) native image-archives crio  ## the tests on a real cluster (root, after `make containerd nvidia cluster browser`; K8S chooses the release)
	$(BIN)/python -m pytest -n 4 --dist loadgroup --no-loadscope-reorder -m cluster tests/cluster

test-kueue: $(READY) native kueue  ## the Kueue and Ray recipes with the real Kueue and KubeRay, and budgets with JobSet and LeaderWorkerSet (root, after `make containerd nvidia cluster`)
	$(BIN)/python -m pytest -m kueue tests/kueue

test-autoscalers: $(READY) autoscalers  ## the manual's pools with the real Karpenter, Cluster Autoscaler and descheduler on a cluster (root, after `make containerd cluster`)
	$(BIN)/python -m pytest -n 2 --dist loadfile -m autoscalers tests/autoscalers

test-runner: image-archives  ## some containerd and cluster tests on cgroup v2, in the container of GitHub's workflow (root, after `make containerd nvidia cluster`)
	bash tests/runner/cgroup_v2.sh bash tests/runner/run.sh bash tests/runner/sample.sh

# A guest uses one core, so they run side by side. Each prints its output when it has finished.
test-vm: $(READY) native containerd crio vm  ## shares on cgroup v2 with systemd in QEMU: with AppArmor, and with SELinux enforcing (root)
	$(MAKE) --no-print-directory --jobs --output-sync guest-crun guest-runc guest-selinux </dev/null

guest-crun:
	bash tests/vm/run.sh -k crun
guest-runc:
	bash tests/vm/run.sh -k "not crun"
guest-selinux:
	VM_LSM=selinux bash tests/vm/run.sh

##@ Tests on a GPU

# Only the command line sets it, because some providers forbid managed memory.
MANAGED :=
test-gpu: $(READY) native  ## the tests on this machine's idle GPU (root, PyTorch, JAX, CuPy, nvcc, after `make containerd`; ONLY="memory node" selects modules; MANAGED=1 also uses managed memory)
	VGPU_SIMULATED_GPU= VGPU_MANAGED_MEMORY=$(MANAGED) $(BIN)/python -m pytest -v -rfEP $(or $(ONLY:%=tests/gpu/test_%.py),tests/gpu)

# It runs the packed suite, so that a part that the pack lacks shows here.
test-gpu-simulated: gpu-suite-folder  ## those of them that a simulated GPU can run (root, after `make containerd`; ONLY selects modules)
	VGPU_SIMULATED_GPU=1 $(GPU_SUITE)/run $(ONLY) -q -ra -m "not gpu"

GPU_SUITE := build/vgpu-gpu-suite
gpu-suite-folder: $(READY) native
	rm -rf $(GPU_SUITE)
	PYTHONPATH=tests/support $(BIN)/python -m vgpu_testkit.gpu.pack $(GPU_SUITE)

# Python and containerd take minutes to compress, so they are an xz stream of their own. It lacks the two blocks that end a tar file.
LARGE_PARTS := vgpu-gpu-suite/python vgpu-gpu-suite/checkout/build/packed-programs
$(GPU_SUITE).large.xz: $(READY) tests/support/vgpu_testkit/gpu/pack.py | gpu-suite-folder
	bash -o pipefail -c 'tar -C build --blocking-factor=1 -c $(LARGE_PARTS) | head -c -1024 | xz --x86 --lzma2=preset=2,dict=128M >$@.new'
	mv $@.new $@

gpu-suite: gpu-suite-folder $(GPU_SUITE).large.xz  ## test-gpu as build/vgpu-gpu-suite.tar.xz, for a machine without a network (after `make containerd`)
	cp $(GPU_SUITE).large.xz $(GPU_SUITE).tar.xz
	tar -C build $(LARGE_PARTS:%=--exclude=%) -cI 'xz -1' vgpu-gpu-suite >>$(GPU_SUITE).tar.xz

##@ Programs that tests need

packages:  ## the Debian packages that a fresh Debian 12 lacks for the other targets (root)
	bash -euc '. tests/support/packages.sh; require_debian; \
	  install_packages ca-certificates curl gcc iproute2 jq libc6-dev openssl'

kustomize:  ## a kustomize binary into a cache folder, unless one is on PATH
	bash deploy/install_kustomize.sh

helm:  ## Helm 3 and 4 into a cache folder, unless they are on PATH
	bash deploy/install_helm.sh 3
	bash deploy/install_helm.sh 4

browser:  ## Chromium with its driver, for test-browser (root, Debian 12)
	bash -euc '. tests/support/packages.sh; require_debian; install_packages chromium chromium-driver fonts-dejavu-core'

PROMETHEUS := build/prometheus
prometheus:  ## Debian's Prometheus into build/prometheus, without starting or configuring it (root, Debian 12)
	bash -euc '. tests/support/packages.sh; require_debian; [ -x $(PROMETHEUS)/usr/bin/promtool ] || \
	  unpack_packages "$$VERSION_CODENAME" "$(abspath $(PROMETHEUS))" prometheus; $(PROMETHEUS)/usr/bin/prometheus --version | head -n 1'

nvidia:  ## NVIDIA's container toolkit, headers, driver files, ptxas and clients into a cache folder outside the tree (root, Debian 12, Go)
	bash tests/nvidia/install.sh

containerd:  ## containerd 1.7 and 2.x into a cache folder outside the tree (root, Debian 12)
	bash tests/containerd/install.sh

containerd-newest:  ## the newest containerd into the same folder, from its Go module (needs Go)
	bash tests/containerd/build.sh

crio:  ## CRI-O into a cache folder, from its Go module, with conmon and skopeo (root, Debian 12, Go)
	bash tests/crio/build.sh

cluster:  ## a Kubernetes release with etcd and CNI plugins into a cache folder, from source (K8S=1.37|1.36|1.38; needs Go)
	bash tests/cluster/build.sh

kueue:  ## Kueue, KubeRay, JobSet and LeaderWorkerSet into a cache folder, from their Go modules (needs Go)
	bash tests/kueue/build.sh

autoscalers:  ## Karpenter and Cluster Autoscaler with their KWOK providers, and the descheduler, into cache folders, from their Go modules (needs Go)
	bash tests/autoscalers/build.sh
	bash tests/autoscalers/build_cluster_autoscaler.sh
	bash tests/autoscalers/build_descheduler.sh

vm:  ## a Debian 13 guest with systemd, AppArmor, SELinux, runc and crun into a cache folder (root, Debian 12)
	bash tests/vm/install.sh

image-archives:  ## the images as archives in build/images, without Docker and Docker Hub (root, Debian 12, micromamba)
	bash tests/images/build.sh

##@ Benchmarks

$(PLOT)/.ready: benchmarks/requirements.lock
	$(PYTHON) -m venv $(PLOT)
	$(PLOT)/bin/pip install --quiet --disable-pip-version-check --require-hashes -r benchmarks/requirements.lock
	touch $@

benchmark: $(READY) native $(PLOT)/.ready  ## latency and memory of a node with 500 claims, against their targets; results in build/benchmark (TABLE=short idles less)
	PYTHONPATH=tests/support:benchmarks $(BIN)/python -m vgpu_benchmark build/benchmark $(TABLE)
	$(PLOT)/bin/python benchmarks/plot.py build/benchmark/results.json build/benchmark/prepare.svg

test-benchmarks: $(READY) native image-archives $(PLOT)/.ready  ## each benchmark with its smallest arguments (root, after `make containerd nvidia cluster helm`)
	$(BIN)/python -m pytest -n 3 --dist worksteal -m benchmarks tests/benchmarks

pod-start: $(READY) native nvidia image-archives  ## how long a pod with a share takes to start, beside many other claims (root; TABLE="--pods 5")
	PYTHONPATH=tests/support:benchmarks $(BIN)/python benchmarks/pod_start.py $(TABLE)

budget-latency: $(READY)  ## the time to schedule a Job with a budget behind a slow API server, beside none (after `make cluster`; TABLE="--rounds 1")
	PYTHONPATH=tests/support:benchmarks $(BIN)/python benchmarks/budget_latency.py $(TABLE)

placement: $(READY) $(PLOT)/.ready  ## where the real scheduler puts GPU pods, with packing on and off (after `make cluster`; TRACE=path, TABLE="--seeds 5")
	PYTHONPATH=tests/support:benchmarks $(BIN)/python -m vgpu_placement $(if $(TRACE),--trace "$(TRACE)") $(if $(K8S),--release $(K8S)) $(TABLE)
	$(PLOT)/bin/python benchmarks/plot_placement.py build/placement/results.json build/placement/placement.svg

kill-table: $(READY)  ## kill -9 of each process, ten rounds of 30 pods each, as a table (root; KILLED=kubelet for one)
	VGPU_KILL_ROUNDS=10 VGPU_KILL_PODS=30 $(BIN)/python -m pytest -m cluster tests/cluster/test_vgpu_kills.py -k "$(KILLED)"

##@ Release

version:  ## copies vgpu_state.__version__ into the manifests and the chart
	deploy/set_version.sh $(VERSION) deploy playground docker-compose.yml

BASE_IMAGE ?= python:3.14-slim
VERSION := $(shell sed -n 's/^__version__ = "\(.*\)"$$/\1/p' shared/state/src/vgpu_state/__init__.py)
# Only the command line sets it: a variable in the environment must not cause a push.
REGISTRY :=
ARCHITECTURES ?= amd64 arm64
ifneq ($(REGISTRY),)
override IMAGE_PREFIX := $(REGISTRY:/=)/
endif
IMAGE_TAG ?= $(VERSION)
DOCKER_OPTIONS = $(BUILD_OPTIONS) --build-arg BASE_IMAGE=$(BASE_IMAGE) --label org.opencontainers.image.version=$(IMAGE_TAG)
images:  ## the images, with docker (BASE_IMAGE; IMAGE_PREFIX=registry.example.com/ and IMAGE_TAG for the names)
	deploy/images.sh "$(IMAGE_PREFIX)" $(IMAGE_TAG) $(DOCKER_OPTIONS)

image-names:
	@printf '$(IMAGE_PREFIX)%s:$(IMAGE_TAG)\n' $$(deploy/images.sh)

DIST ?= dist
one-node: has-docker has-helm plugin  ## only what docs/operate/one-node.md installs, in dist: one archive of images, the chart and the kubectl plugin
	deploy/one_node.sh $(DIST) $(IMAGE_TAG) build/kubectl-vgpu $(VERSION) $(DOCKER_OPTIONS)

# The images are last, so that a missing tool costs no build. A prefix that is no registry gets no chart.
release: has-docker $(if $(filter-out %/,$(IMAGE_PREFIX)),,has-helm) kustomize $(SYFT)/.ready plugin images  ## images, chart, manifests and kubectl plugin in dist (REGISTRY=registry.example.com/gpu also pushes)
	PATH=$(abspath $(SYFT)/bin):$$PATH bash deploy/release.sh $(DIST) "$(IMAGE_PREFIX)" $(IMAGE_TAG) build/kubectl-vgpu $(VERSION)
	$(if $(REGISTRY),deploy/publish.sh $(DIST) $(REGISTRY:/=) $(IMAGE_TAG) "$(ARCHITECTURES)" $(DOCKER_OPTIONS))

$(SYFT)/.ready: deploy/requirements.lock
	$(REQUIRE) python "$(PYTHON)"
	$(PYTHON) -m venv $(SYFT)
	$(SYFT)/bin/pip install --quiet --disable-pip-version-check --require-hashes -r deploy/requirements.lock
	touch $@
