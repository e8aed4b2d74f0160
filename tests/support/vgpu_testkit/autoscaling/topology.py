"""Volumes and rules between pods that restrict a pod's zone, as the API server stores them."""

from vgpu_kube.scheduling.nodes import REQUIRED
from vgpu_simulator.cluster.api import Object
from vgpu_testkit.autoscaling.world import ZONE

CSI_ZONE = "topology.ebs.csi.aws.com/zone"
_SIZE = {"storage": "1Gi"}


def volume(name: str, *zones: str, key: str = ZONE) -> Object:
    """A PersistentVolume with a term for each zone."""
    terms = [{"matchExpressions": [{"key": key, "operator": "In", "values": [zone]}]} for zone in zones]
    spec = {"accessModes": ["ReadWriteOnce"], "capacity": _SIZE, "csi": {"driver": "disk.test", "volumeHandle": name}}
    affinity = {"nodeAffinity": {"required": {"nodeSelectorTerms": terms}}} if terms else {}
    return {"metadata": {"name": name}, "spec": spec | affinity, "status": {"phase": "Available"}}


def volume_claim(name: str, **spec: str) -> Object:
    return {"metadata": {"name": name}, "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": _SIZE}, **spec}}


def storage_class(name: str, *zones: str, key: str = ZONE, **fields: str) -> Object:
    allowed = {"allowedTopologies": [{"matchLabelExpressions": [{"key": key, "values": list(zones)}]}]} if zones else {}
    return {
        "metadata": {"name": name},
        "provisioner": "disk.test",
        "volumeBindingMode": "WaitForFirstConsumer",
        **allowed,
        **fields,
    }


def mounting(*claims: str) -> Object:
    return {
        "volumes": [{"name": f"v{number}", "persistentVolumeClaim": {"claimName": name}} for number, name in enumerate(claims)]
    }


def near(labels: Object, **fields: object) -> Object:
    return {"affinity": {"podAffinity": {REQUIRED: [_term(labels, fields)]}}}


def apart(labels: Object, **fields: object) -> Object:
    return {"affinity": {"podAntiAffinity": {REQUIRED: [_term(labels, fields)]}}}


def spread(labels: Object, **fields: object) -> Object:
    return {"topologySpreadConstraints": [_term(labels, {"maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule", **fields})]}


def _term(labels: Object, fields: Object) -> Object:
    return {"labelSelector": {"matchLabels": labels}, "topologyKey": ZONE, **fields}
