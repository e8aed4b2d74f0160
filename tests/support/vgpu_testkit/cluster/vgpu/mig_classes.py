"""The DeviceClasses by which `components/extended-resource` serves NVIDIA's resource names for MIG devices."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import yaml

from vgpu_simulator.cluster.api import Api

_FILE = Path(__file__).parents[5] / "deploy/kustomize/components/extended-resource/mig-classes.yaml"
_CLASSES = "/apis/resource.k8s.io/v1/deviceclasses"


@contextmanager
def mig_classes(api: Api) -> Iterator[None]:
    """In the block, the cluster has them all."""
    names = [api.create(_CLASSES, device_class)["metadata"]["name"] for device_class in yaml.safe_load_all(_FILE.read_text())]
    try:
        yield
    finally:
        for name in names:
            api.delete(f"{_CLASSES}/{name}")
