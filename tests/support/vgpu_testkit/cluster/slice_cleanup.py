"""Protects ResourceSlices that a test writes for the real node from kubelet's cleanup."""

from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.vgpu.services import SLICES


def cancel_slice_cleanup(cluster: Cluster) -> None:
    """kubelet deletes a driver's slices 30 s after the driver has stopped, which may have been in an earlier test module.

    A restart cancels that. kubelet then deletes all slices of the node once, so this waits until a marker is gone.
    """
    node = cluster.node_name
    spec = {"driver": "marker.example.com", "nodeName": node, "pool": {"name": node, "generation": 1, "resourceSliceCount": 1}}
    cluster.kill("kubelet")
    cluster.api.create(SLICES, {"metadata": {"name": "marker"}, "spec": spec})
    cluster.restart("kubelet")
    wait_until(lambda: not cluster.api.get(f"{SLICES}?fieldSelector=spec.nodeName%3D{node}")["items"], "the node has no slices")
