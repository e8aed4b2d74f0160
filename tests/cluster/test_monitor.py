"""The monitor on a real cluster, from its image and its manifests: it agrees with the claims and with NVML."""

import subprocess
from typing import Any

import pytest

from vgpu_simulator.cluster.kubernetes import is_ready
from vgpu_simulator.cluster.vgpu.rollout import NAMESPACE, kubectl
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.vgpu.monitor import usage, usage_with
from vgpu_testkit.cluster.vgpu.pods import SLEEP, Box, Namespace, claim_spec, pod, request
from vgpu_testkit.messages import Mentions

pytestmark = pytest.mark.usefixtures("frees_gpu_memory")

GIB = 1 << 30


def test_a_container_with_a_share_is_shown_with_what_it_uses(namespace: Namespace) -> None:
    cluster, node = namespace.vgpu.cluster, namespace.vgpu.stack.node
    kubectl(cluster, "rollout", "status", "daemonset/vgpu-monitor", "-n", NAMESPACE, "--timeout=60s")
    asked = claim_spec(request("gpu", memory="8Gi", cores="30"))
    name = namespace.run(pod(namespace.template(asked), Box(script=SLEEP)))
    claim = namespace.claim_of(name)
    (allocated,) = claim["status"]["allocation"]["devices"]["results"]
    (pid,) = namespace.processes(name)
    number = int(allocated["device"].removeprefix("vgpu-"))

    # One poll reads the totals before the processes, so it could see only half of a single update.
    node.update_nvml(lambda state: state["gpus"][number].update(used_mib=4096, gpu_percent=25))
    wait_until(lambda: usage(cluster).gpus[number].memory_used_bytes == 4 * GIB, "the monitor has read the GPU's totals")
    node.update_nvml(lambda state: state["gpus"][number].update(processes=[{"pid": pid, "used_mib": 3072, "sm_percent": 20}]))

    found = usage_with(cluster, name, processes=1)

    ((container,), (part,)) = found.containers, found.containers[0].parts
    assert (container.namespace, container.pod, container.container) == ("default", name, "main")
    assert (part.claim, part.device, part.gpu_uuid) == (claim["metadata"]["name"], allocated["device"], found.gpus[number].uuid)
    assert (part.memory_limit_bytes, part.memory_used_bytes) == (8 * GIB, 3 * GIB)
    assert (part.compute_limit_percent, part.compute_used_percent) == (30, 20)
    assert (found.node, found.unknown) == (cluster.node_name, ())
    gpu = found.gpus[number]
    assert (gpu.memory_given_bytes, gpu.memory_used_bytes, gpu.compute_used_percent) == (8 * GIB, 4 * GIB, 25)


def test_no_port_names_a_tenants_pod_without_the_key(namespace: Namespace) -> None:
    cluster = namespace.vgpu.cluster
    name = namespace.run(pod(namespace.template(claim_spec(request("gpu", memory="8Gi", cores="30"))), Box(script=SLEEP)))
    usage_with(cluster, name, processes=0)
    ports = {
        container["name"]: (f"http://{ours['status']['podIP']}:{port['containerPort']}", ours["metadata"]["uid"])
        for ours in filter(is_ready, cluster.api.get(f"/api/v1/namespaces/{NAMESPACE}/pods")["items"])
        for container in ours["spec"]["containers"]
        for port in container.get("ports", ())
        if port["name"].startswith("http")
    }

    def read(service: str, *pages: str) -> str:
        urls = (ports[service][0] + page for page in pages)
        return subprocess.check_output([*cluster.command_prefix, "curl", "--silent", *urls], text=True)

    for service in ports:
        assert name not in read(service, "/metrics", "/usage", "/readyz", "/livez", "/debug/claims", "/debug/partitions")
    for service in ("dra-plugin", "monitor"):
        assert read(service, "/metrics") == Mentions("403", "?key=", "components.public-metrics=true")
        assert read(service, "/livez", "/readyz") == "ok\nok\n"
        assert "vgpu_ready 1.0" in read(service, f"/metrics?key={ports[service][1]}")
    assert name in read("monitor", f"/usage?key={ports['monitor'][1]}")
    assert ports["dra-plugin"][1] not in str(list(cluster.kubelet_root.glob("plugins*/**/*.sock")))  # kubelet's errors name them


def test_a_container_with_a_whole_gpu_is_shown_with_what_it_uses(namespace: Namespace) -> None:
    """Its claim says nothing of containers: kubelet does."""
    asked = claim_spec({"name": "gpu", "exactly": {"deviceClassName": "gpu-manager"}})
    name = namespace.run(pod(namespace.template(asked), Box(script=SLEEP)))
    (allocated,) = namespace.claim_of(name)["status"]["allocation"]["devices"]["results"]
    (pid,) = namespace.processes(name)
    number = int(allocated["device"].removeprefix("gpu-"))

    def compute(state: dict[str, Any]) -> None:
        state["gpus"][number]["processes"] = [{"pid": pid, "used_mib": 2048, "sm_percent": 90}]

    namespace.vgpu.stack.node.update_nvml(compute)

    found = usage_with(namespace.vgpu.cluster, name, processes=1)

    ((container,), (part,)) = found.containers, found.containers[0].parts
    assert (container.pod, container.container, part.device) == (name, "main", allocated["device"])
    assert container.pod_uid == namespace.pod(name)["metadata"]["uid"]
    assert (part.memory_limit_bytes, part.memory_used_bytes, part.compute_used_percent) == (None, 2 * GIB, 90)
