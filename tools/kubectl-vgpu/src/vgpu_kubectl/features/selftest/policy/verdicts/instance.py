"""Compares the monitor's MIG instances with the claims, while the self-test has a dynamic instance and afterwards."""

from __future__ import annotations

from vgpu_kubectl.features.selftest.policy.check import Check, failed, mib, passed
from vgpu_kubectl.features.selftest.policy.monitor_check import REMEDY
from vgpu_kubectl.model.cluster import Gpu
from vgpu_state.usage import NodeUse

_LEFT = "check the logs of dra-plugin and gpu-setup on the node; `nvidia-smi mig -lgi` lists its instances: docs/operate/mig.md"


def judge_created(usage: NodeUse, pod_uid: str) -> Check:
    part = next((part for one in usage.containers if one.pod_uid == pod_uid for part in one.parts), None)
    if part is None or not part.memory_limit_bytes:
        return failed("monitor", "; ".join(["reports no MIG instance for the pod", *usage.unknown]), REMEDY)
    return passed("monitor", f"reports the instance {part.device} with {mib(part.memory_limit_bytes)}")


def judge_destroyed(usage: NodeUse, gpu: Gpu) -> Check:
    """`gpu` has the instances that other claims and the administrator account for."""
    found = next((one.mig_devices for one in usage.gpus if one.number == gpu.number), None)
    if found is None:
        return failed("destroyed", "; ".join([f"the monitor does not report GPU {gpu.number}", *usage.unknown]), REMEDY)
    if found > gpu.mig_devices:
        return failed("destroyed", f"the number of instances on GPU {gpu.number} is {found}, expected {gpu.mig_devices}", _LEFT)
    return passed("destroyed", f"the instance is gone from GPU {gpu.number}")
