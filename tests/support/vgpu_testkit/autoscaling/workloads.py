"""The pods of the autoscaling tests, in a namespace of their own."""

from vgpu_simulator.cluster.api import Object
from vgpu_testkit.cluster.packing import TIMEOUT_S, Site
from vgpu_testkit.cluster.retries import create_retrying
from vgpu_testkit.kubectl.scheduling import share

NODE_TIMEOUT_S = 150  # for Cluster Autoscaler to add or remove a node
ON_A100 = share(8, 10, "device.attributes['manager.nvidia.com'].productName == 'NVIDIA A100'")


def submit(site: Site, wanted: str | Object, *, count: int = 1, cpu: str = "1", **spec: object) -> list[str]:
    """Creates pods with a claim from the template of that name, or with these limits, and returns their paths."""
    paths = []
    for _ in range(count):
        pod = site.pod(str(wanted), nodeSelector={}, tolerations=[], **spec)
        resources = pod["spec"]["containers"][0]["resources"]
        resources["requests"]["cpu"] = cpu
        if not isinstance(wanted, str):
            del pod["spec"]["resourceClaims"], resources["claims"]
            resources["limits"] = wanted
        paths.append(f"{site.pods}/{create_retrying(site.api, site.pods, pod)['metadata']['name']}")
    return paths


def wait_bound(site: Site, count: int) -> set[str]:
    """Returns the nodes of the namespace's pods, once this many have one."""

    def nodes(pods: Object) -> list[str]:
        return [pod["spec"]["nodeName"] for pod in pods["items"] if "nodeName" in pod["spec"]]

    return set(nodes(site.api.wait_for(site.pods, lambda pods: len(nodes(pods)) == count, timeout_s=NODE_TIMEOUT_S)))


def wait_denial(site: Site, path: str) -> str:
    """The message of the pod's Event VgpuNoNodeRequested, once it has one."""
    selector = f"reason=VgpuNoNodeRequested,involvedObject.name={path.rpartition('/')[2]}"
    events = f"/api/v1/namespaces/{site.name}/events?fieldSelector={selector}"
    return str(site.api.wait_for(events, lambda found: bool(found["items"]), timeout_s=TIMEOUT_S)["items"][0]["message"])
