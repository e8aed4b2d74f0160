"""What the monitor of a test cluster's node says, asked through the API server as `kubectl vgpu` does."""

from vgpu_simulator.cluster.kubernetes import Cluster, is_ready
from vgpu_simulator.cluster.vgpu.rollout import NAMESPACE
from vgpu_simulator.polling import wait_until
from vgpu_state.usage import NodeUsage, decode_usage


def usage(cluster: Cluster) -> NodeUsage:
    selector = "app.kubernetes.io/component=monitor"
    pods = f"/api/v1/namespaces/{NAMESPACE}/pods"
    listed = cluster.api.wait_for(f"{pods}?labelSelector={selector}", lambda found: any(map(is_ready, found["items"])))
    monitor = next(filter(is_ready, listed["items"]))["metadata"]
    return decode_usage(cluster.api.call("GET", f"{pods}/{monitor['name']}:9405/proxy/usage?key={monitor['uid']}").encode())


def usage_with(cluster: Cluster, pod: str, *, processes: int) -> NodeUsage:
    """What it says as soon as it knows so many processes of this pod, which is the only one with a GPU.

    Raises:
        NotSettled: it does not.
    """
    found: list[NodeUsage] = []

    def is_shown() -> bool:
        found[:] = [usage(cluster)]
        return [(container.pod, part.processes) for container in found[0].containers for part in container.parts] == [
            (pod, processes)
        ]

    wait_until(is_shown, f"the monitor shows {processes} processes of {pod}")
    return found[0]
