"""Compares the monitor's MIG instances with the claims, while the self-test has a dynamic instance and afterwards."""

from vgpu_kubectl.commands.selftest.policy.check import Check, failed, mib, passed
from vgpu_kubectl.commands.selftest.policy.monitor_check import REMEDY
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.cluster import Gpu
from vgpu_state.usage import NodeUsage

_LEFTOVER_REMEDY = markup(
    "check the logs of dra-plugin and gpu-setup on the node; `nvidia-smi mig -lgi` lists its instances: docs/operate/mig.md"
)


def validate_created(usage: NodeUsage, pod_uid: str) -> Check:
    part = next((part for container in usage.containers if container.pod_uid == pod_uid for part in container.parts), None)
    if part is None or not part.memory_limit_bytes:
        return failed("monitor", "; ".join(["reports no MIG instance for the pod", *usage.unknown]), REMEDY)
    return passed("monitor", f"reports the instance {part.device} with {mib(part.memory_limit_bytes)}")


def validate_destroyed(usage: NodeUsage, gpu: Gpu) -> Check:
    """Checks that the test's instance is gone. `gpu` has the expected instances: static ones, and those of other claims."""
    instances = next((reading.mig_devices for reading in usage.gpus if reading.number == gpu.number), None)
    if instances is None:
        return failed("destroyed", "; ".join([f"the monitor does not report GPU {gpu.number}", *usage.unknown]), REMEDY)
    if instances > gpu.mig_devices:
        return failed(
            "destroyed",
            f"the number of instances on GPU {gpu.number} is {instances}, expected {gpu.mig_devices}",
            _LEFTOVER_REMEDY,
        )
    return passed("destroyed", f"the instance is gone from GPU {gpu.number}")
