"""Builds workloads that run a Python program with NVIDIA's cuda-bindings."""

from pathlib import Path

from vgpu_selftest import kernel
from vgpu_simulator.cluster.api import Object
from vgpu_testkit.nvidia import parts

_SERVER = Path(__file__).with_name("cuda_server.py")


def spreading_replicas() -> Object:
    """Four replicas with the one line of the README."""
    labels = {"app": "replica"}
    container = {"name": "main", "resources": {"limits": {"manager.nvidia.com/memory": "8Gi"}}}
    template = {
        "metadata": {"labels": labels, "annotations": {"manager.nvidia.com/gpu-policy": "spread"}},
        "spec": {"terminationGracePeriodSeconds": 0, "containers": [container]},
    }
    spec = {"replicas": 4, "selector": {"matchLabels": labels}, "template": with_server(template, gib=1)}
    return {"metadata": {"name": "replica"}, "spec": spec}


def with_server(document: Object, *, gib: int) -> Object:
    return with_cuda_bindings(document, _SERVER, GIB=str(gib), PTX=kernel.PTX)


def with_cuda_bindings(document: Object, program: Path, **variables: str) -> Object:
    """The cluster reaches no package index, so the pod mounts the packages of `make nvidia`."""
    document["spec"]["volumes"] = [{"name": "packages", "hostPath": {"path": str(parts.site_packages())}}]
    document["spec"]["containers"][0] |= {
        "image": "python:3.14-slim",
        "command": ["python", "-c", program.read_text()],
        "env": [{"name": name, "value": value} for name, value in {"PYTHONPATH": "/packages", **variables}.items()],
        "volumeMounts": [{"name": "packages", "mountPath": "/packages", "readOnly": True}],
    }
    return document
