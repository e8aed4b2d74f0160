"""Nodes and persistent volumes in zones."""

from vgpu_testkit.kubectl.documents import Object
from vgpu_testkit.kubectl.tenant import Tenant


def node_in(zone: str, name: str) -> Object:
    return {"metadata": {"name": name, "labels": {"zone": zone}}}


def bind_volume(tenant: Tenant, pod: Object, *, zone: str, is_ephemeral: bool = False) -> None:
    """Gives the pod the volume data-POD, as a StatefulSet does, or the ephemeral volume POD-data."""
    name = ("{}-data" if is_ephemeral else "data-{}").format(pod["metadata"]["name"])
    term = {"matchExpressions": [{"key": "zone", "operator": "In", "values": [zone]}]}
    volume = {"metadata": {"name": name}, "spec": {"nodeAffinity": {"required": {"nodeSelectorTerms": [term]}}}}
    tenant.objects["persistentvolumes"].append(volume)
    tenant.add("PersistentVolumeClaim", name, spec={"volumeName": name})
    source = {"ephemeral": {"volumeClaimTemplate": {}}} if is_ephemeral else {"persistentVolumeClaim": {"claimName": name}}
    pod["spec"]["volumes"] = [{"name": "data", **source}]
