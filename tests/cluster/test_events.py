"""A real API server accepts our Events, and a user finds them by describing the object that was rejected."""

from vgpu_simulator.cluster.api import Object
from vgpu_testkit.cluster.vgpu.pods import Namespace, claim_spec, pod, request


def test_container_rejection_is_reported_as_a_pod_event(namespace: Namespace) -> None:
    used = namespace.claim(claim_spec(request("gpu", memory="1Gi", cores="10")))
    first = namespace.run(pod(used))

    second = namespace.create(pod(used, restart="Always"))

    namespace.wait_event(second, "VgpuPartitionRefused: container main of pod default/")
    (event,) = _described(namespace, second)
    assert f"which container main of pod default/{first} holds" in event["message"]
    assert (event["type"], event["source"]) == (
        "Warning",
        {"component": "vgpu-dra-plugin", "host": namespace.vgpu.cluster.node_name},
    )
    assert (event["reportingComponent"], event["count"]) == ("vgpu-dra-plugin", 1)
    namespace.wait_event(second, "Failed: Error: ")
    (of_kubelet, *_) = [line for line in namespace.story(second) if "Failed: Error: " in line]
    assert f"container main of pod default/{first}" in of_kubelet


def _described(namespace: Namespace, name: str) -> list[Object]:
    """Our Events of a pod, found as kubectl describe finds them."""
    uid = namespace.pod(name)["metadata"]["uid"]
    selector = f"involvedObject.name={name},involvedObject.namespace=default,involvedObject.uid={uid}"
    found = namespace.vgpu.cluster.api.get(f"/api/v1/namespaces/default/events?fieldSelector={selector}")["items"]
    return [event for event in found if event["reportingComponent"] == "vgpu-dra-plugin"]
