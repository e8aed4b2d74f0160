# The image of components/simulated-gpus. `make images` builds it, or from the repository root:
#   docker build --file simulator/Dockerfile --tag vgpu-simulator .
ARG BASE_IMAGE=python:3.14-slim
# Not BASE_IMAGE: users' containers load these libraries, and a newer glibc here would require a newer one there.
ARG COMPILER_IMAGE=debian:12-slim

FROM --platform=$BUILDPLATFORM ${COMPILER_IMAGE} AS build
ARG TARGETARCH
RUN machine=$(echo "$TARGETARCH" | sed 's/amd64/x86_64/; s/arm64/aarch64/') \
 && packages="gcc-$(echo "$machine" | tr _ -)-linux-gnu libc6-dev-$TARGETARCH-cross" \
 && if [ "$machine" = "$(uname -m)" ]; then packages="gcc libc6-dev"; fi \
 && apt-get update -qq \
 && apt-get install -y -qq --no-install-recommends make $packages \
 && ln -s "/usr/bin/$machine-linux-gnu-gcc" /usr/local/bin/target-gcc
COPY simulator/src/vgpu_simulator/native /native
RUN make --silent --jobs "$(nproc)" -C /native CC=target-gcc OUT=/out node

FROM ${BASE_IMAGE}
ENV PYTHONPATH=/opt/vgpu PYTHONUNBUFFERED=1 PYTHONDONTWRITEBYTECODE=1 PYTHONSAFEPATH=1
COPY --from=build /out /opt/native
COPY simulator/src/vgpu_simulator/installer /opt/vgpu/vgpu_simulator/installer
COPY simulator/src/vgpu_simulator/node /opt/vgpu/vgpu_simulator/node
# Root, because it creates device nodes.
USER 0:0
ENTRYPOINT ["python", "-m", "vgpu_simulator.installer", "/opt/native", "/driver-root"]
