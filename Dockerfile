# The images of the services and of kubectl vgpu. `make images` builds all of them; this builds one:
#   docker build --target registry --tag vgpu-registry:dev .
#
# BASE_IMAGE must have Python 3.14 with pip, and glibc: NVML is loaded from the host's driver, which is built against glibc.
ARG BASE_IMAGE=python:3.14-slim

FROM ${BASE_IMAGE} AS base

# Only the stages from this one run commands, on the builder's architecture. So --platform needs no emulation.
FROM --platform=$BUILDPLATFORM ${BASE_IMAGE} AS builder
ENV PIP_DISABLE_PIP_VERSION_CHECK=1 PIP_NO_CACHE_DIR=1 PIP_NO_DEPS=1 PIP_REQUIRE_HASHES=1 PIP_ROOT_USER_ACTION=ignore
WORKDIR /build

# The enforcement library has a stage of its own, so that neither a change of Python code nor another target fetches the compiler.
FROM builder AS library
# Another index than PyPI, if you have one: --build-arg PIP_INDEX_URL=https://…
ARG PIP_INDEX_URL
COPY library/requirements.lock library/
RUN pip install --no-compile --target compiler --requirement library/requirements.lock
COPY library library
ARG TARGETARCH
# Without its cache, zig compiles its own runtime again after each change, which takes longer than the library.
RUN --mount=type=cache,target=/zig-cache ZIG_GLOBAL_CACHE_DIR=/zig-cache \
    sh library/build.sh "builtin/$TARGETARCH" "$TARGETARCH" /build/compiler/ziglang/zig

FROM builder AS build
ARG BUILDARCH TARGETARCH PIP_INDEX_URL
# A program that its user may run but not read is closed to other processes of that user, from its first moment on. Else a container
# that sees the node's processes could reach the node's files through /proc/<pid>/root while a service starts.
RUN --mount=from=base,target=/base python=$(readlink -f "$(command -v python)") && install -D -m 0311 "/base$python" "unreadable$python"
COPY deploy/pip_install.sh .
COPY services/requirements.lock services/
RUN sh pip_install.sh packages/common services/requirements.lock
COPY services/dra-plugin/requirements.lock services/dra-plugin/
COPY services/webhook/requirements.lock services/webhook/
RUN sh pip_install.sh packages/dra-plugin services/dra-plugin/requirements.lock \
 && sh pip_install.sh packages/webhook services/webhook/requirements.lock
COPY tools/kubectl-vgpu/requirements.lock tools/kubectl-vgpu/
RUN sh pip_install.sh packages/kubectl tools/kubectl-vgpu/requirements.lock
# CEL is large and has no Python files. Two images copy this tree to /, which gives both the same layer. Its file
# times are fixed, because one image may get the layer from an earlier build's cache.
RUN mkdir -p cel-layer/opt/vgpu && mv packages/webhook/cel_expr_python* cel-layer/opt/vgpu \
 && rm -r packages/kubectl/cel_expr_python* && find cel-layer -exec touch -d @1000000000 {} +
COPY deploy/compile_packages.py .
# -OO: the byte code that the services' PYTHONOPTIMIZE=2 loads.
# unchecked-hash: Python uses the byte code without comparing file times, which COPY may change.
RUN python -OO compile_packages.py packages/common packages/dra-plugin packages/webhook \
 && python -m compileall -q --invalidation-mode unchecked-hash packages/kubectl
COPY deploy/compile_stdlib.py .
RUN --mount=from=base,target=/base python -OO compile_stdlib.py /base stdlib
COPY shared shared
COPY services services
COPY tools tools
# chmod: the services may not read a file that only its owner may read, as files are after a clone with a strict umask.
RUN chmod -R a+rX shared services tools \
 && mkdir kubectl && cp -r shared/state/src/. shared/kube/src/. tools/kubectl-vgpu/src/. kubectl \
 && python -m compileall -q --invalidation-mode unchecked-hash kubectl \
 && python -OO compile_packages.py shared services tools/selftest-probe

FROM base AS service
# MALLOC_ARENA_MAX: without it, glibc gives many threads a heap of their own.
# PYTHONOPTIMIZE: docstrings, above all the Kubernetes client's, would take a tenth of the memory. It also removes asserts.
ENV PYTHONPATH=/opt/vgpu PYTHONUNBUFFERED=1 PYTHONDONTWRITEBYTECODE=1 PYTHONSAFEPATH=1 MALLOC_ARENA_MAX=2 PYTHONOPTIMIZE=2
COPY --from=build /build/unreadable /
COPY --from=build /build/stdlib /
# All code is owned by the user nobody. So no service can change it, also not as root, because the pod drops CAP_DAC_OVERRIDE.
COPY --from=build --chown=65534:65534 /build/packages/common /opt/vgpu/
COPY --from=build --chown=65534:65534 /build/shared/state/src /build/shared/daemon/src /build/shared/proto/src /opt/vgpu/

# A node stores these layers once. So four images have all of dra-plugin's packages, though not each needs all.
FROM service AS api-client
# aiohttp parses the bundle of public CAs twice at its import, which takes 2 MiB. OpenSSL finds the same CAs in this directory,
# when it needs one. Only a kubeconfig without a CA does.
ENV SSL_CERT_FILE=/dev/null SSL_CERT_DIR=/etc/ssl/certs
COPY --from=build --chown=65534:65534 /build/packages/dra-plugin /opt/vgpu/
COPY --from=build --chown=65534:65534 /build/shared/kube/src /opt/vgpu/

FROM api-client AS device-plugin
COPY --from=build --chown=65534:65534 /build/shared/gpus/src /build/services/device-plugin/src /opt/vgpu/
# The MPS pod, and the probe of `kubectl vgpu selftest` for nodes that do not have the dra-plugin image.
COPY --from=build --chown=65534:65534 /build/services/mps/src /build/tools/selftest-probe/src /opt/vgpu/
# Root, because kubelet's directory, the CDI directory and the records of claims belong to root.
USER 0:0
ENTRYPOINT ["python", "-m", "vgpu_daemon.keeper", "vgpu_device"]

FROM api-client AS dra-plugin
COPY --from=build --chown=65534:65534 /build/shared/gpus/src /build/services/dra-plugin/src /opt/vgpu/
COPY --from=build --chown=65534:65534 /build/services/gpu-setup/src /build/tools/selftest-probe/src /opt/vgpu/
COPY --from=library --chown=65534:65534 /build/builtin /opt/vgpu/vgpu_dra/library/builtin/
# Root, because kubelet's directories, the CDI directory and the claims tree belong to root.
USER 0:0
ENTRYPOINT ["python", "-m", "vgpu_daemon.keeper", "vgpu_dra"]

FROM api-client AS monitor
COPY --from=build --chown=65534:65534 /build/shared/gpus/src /build/services/monitor/src /opt/vgpu/
# Root, because the records of claims belong to root.
USER 0:0
ENTRYPOINT ["python", "-m", "vgpu_daemon.keeper", "vgpu_monitor"]

FROM service AS nri-plugin
COPY --from=build --chown=65534:65534 /build/services/nri-plugin/src /opt/vgpu/
# Root, because the runtime's NRI socket and dra-plugin's private socket belong to root.
USER 0:0
ENTRYPOINT ["python", "-m", "vgpu_daemon.keeper", "vgpu_nri"]

FROM service AS registry
COPY --from=build --chown=65534:65534 /build/services/registry/src /opt/vgpu/
# A user that nobody else is, since every container with a share can send bytes here. The group lets it read who holds a partition.
USER 61871:0
ENTRYPOINT ["python", "-m", "vgpu_daemon.keeper", "vgpu_registry"]

FROM api-client AS webhook
# Owned by root, because the user of the kubectl image is nobody. Neither image runs as root.
COPY --from=build /build/cel-layer /
COPY --from=build --chown=65534:65534 /build/packages/webhook /opt/vgpu/
COPY --from=build --chown=65534:65534 /build/services/webhook/src /build/services/controller/src /opt/vgpu/
# A user that nobody else is, because every pod of the cluster can reach its port.
USER 61872:61872
ENTRYPOINT ["python", "-m", "vgpu_daemon.keeper", "vgpu_webhook"]

# `helm test` runs the self-test in this image, with the pod's service account.
FROM base AS kubectl
ENV PYTHONPATH=/opt/vgpu PYTHONUNBUFFERED=1 PYTHONDONTWRITEBYTECODE=1 PYTHONSAFEPATH=1
COPY --from=build /build/cel-layer /
COPY --from=build /build/packages/kubectl /opt/vgpu/
COPY --from=build /build/kubectl /opt/vgpu/
USER 65534:65534
ENTRYPOINT ["python", "-m", "vgpu_kubectl"]
