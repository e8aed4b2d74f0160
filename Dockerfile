# The images of the six services. `make images` builds all of them; this builds one:
#   docker build --target registry --tag vgpu-registry:0.1.0 .
#
# BASE_IMAGE must have Python 3.11 to 3.13 with pip, and glibc: NVML is loaded from the host's driver, which is built against glibc.
ARG BASE_IMAGE=python:3.11-slim

FROM ${BASE_IMAGE} AS build
# Another index than PyPI, if you have one: --build-arg PIP_INDEX_URL=https://…
ARG PIP_INDEX_URL
ENV PIP_DISABLE_PIP_VERSION_CHECK=1 PIP_NO_CACHE_DIR=1 PIP_NO_COMPILE=1 PIP_NO_DEPS=1 PIP_REQUIRE_HASHES=1 PIP_ROOT_USER_ACTION=ignore
WORKDIR /build
COPY services/requirements.lock services/
RUN pip install --target packages/common --requirement services/requirements.lock
COPY services/dra-plugin/requirements.lock services/dra-plugin/
COPY services/webhook/requirements.lock services/webhook/
RUN pip install --target packages/dra-plugin --requirement services/dra-plugin/requirements.lock \
 && pip install --target packages/webhook --requirement services/webhook/requirements.lock
# unchecked-hash: Python uses the byte code without comparing file times, which COPY may change.
RUN python -m compileall -q --invalidation-mode unchecked-hash packages
COPY shared shared
COPY services services
# chmod: the services may not read a file that only its owner may read, as files are after a clone with a strict umask.
RUN chmod -R a+rX shared services \
 && python -m compileall -q --invalidation-mode unchecked-hash shared services

FROM ${BASE_IMAGE} AS service
# MALLOC_ARENA_MAX: without it, glibc gives many threads a heap of their own.
ENV PYTHONPATH=/opt/vgpu PYTHONUNBUFFERED=1 PYTHONDONTWRITEBYTECODE=1 PYTHONSAFEPATH=1 MALLOC_ARENA_MAX=2
# A program that its user may run but not read is closed to other processes of that user, from its first moment on. Else a container
# that sees the node's processes could reach the node's files through /proc/<pid>/root while a service starts.
RUN chmod a-r "$(readlink -f "$(command -v python)")"
# All code is owned by the user nobody. So no service can change it, also not as root, because the pod drops CAP_DAC_OVERRIDE.
COPY --from=build --chown=65534:65534 /build/packages/common /opt/vgpu/
COPY --from=build --chown=65534:65534 /build/shared/state/src /build/shared/daemon/src /build/shared/proto/src /opt/vgpu/

FROM service AS device-plugin
COPY --from=build --chown=65534:65534 /build/packages/dra-plugin /opt/vgpu/
COPY --from=build --chown=65534:65534 /build/shared/gpus/src /build/shared/kube/src /build/services/device-plugin/src /opt/vgpu/
# Root, because kubelet's directory, the CDI directory and the records of claims belong to root.
USER 0:0
ENTRYPOINT ["python", "-m", "vgpu_daemon.keeper", "vgpu_device"]

FROM service AS dra-plugin
COPY --from=build --chown=65534:65534 /build/packages/dra-plugin /opt/vgpu/
COPY --from=build --chown=65534:65534 /build/shared/gpus/src /build/shared/kube/src /build/services/dra-plugin/src /opt/vgpu/
# Root, because kubelet's directories, the CDI directory and the claims tree belong to root.
USER 0:0
ENTRYPOINT ["python", "-m", "vgpu_daemon.keeper", "vgpu_dra"]

FROM service AS monitor
# The same packages as dra-plugin, though it needs only one of them: so a node has this layer already.
COPY --from=build --chown=65534:65534 /build/packages/dra-plugin /opt/vgpu/
COPY --from=build --chown=65534:65534 /build/shared/gpus/src /build/shared/kube/src /build/services/monitor/src /opt/vgpu/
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

FROM service AS webhook
COPY --from=build --chown=65534:65534 /build/packages/webhook /opt/vgpu/
COPY --from=build --chown=65534:65534 /build/shared/kube/src /build/services/webhook/src /opt/vgpu/
# A user that nobody else is, because every pod of the cluster can reach its port.
USER 61872:61872
ENTRYPOINT ["python", "-m", "vgpu_daemon.keeper", "vgpu_webhook"]
