"""Validates what MIG needs on the node, from dra-plugin's metrics: a listener for XIDs, and a fast poll in gpu-setup."""

from vgpu_kubectl.commands.selftest.policy.check import Check, failed, passed, skipped
from vgpu_kubectl.installation.samples import parse_samples
from vgpu_kubectl.markup import markup
from vgpu_state import driver

_XIDS, _POLL = "xids", "setup-poll"
_SLOW_S = 5.0  # half of the deadline of a call to gpu-setup
_POLL_DURATION = "vgpu_dra_gpu_setup_poll_seconds"
_TAINTED_GPUS = "vgpu_dra_tainted_gpus"
_FEATURE_GATE = "vgpu_dra_feature_gate"
_LISTENER = markup(
    "check that the node's vgpu-gpu-setup pod is ready and has dra-plugin's version: docs/operate/gpu-health.md#mig"
)
_SLOW = markup("Prepare may time out and be retried; check the node for programs that query NVML often: docs/operate/mig.md")


def validate_node(metrics: bytes) -> list[Check]:
    """Returns the checks `xids` and `setup-poll` for metrics in Prometheus' text format."""
    poll_s = _value(metrics, _POLL_DURATION)
    if poll_s is None:
        return unchecked("dra-plugin does not report them yet; retry when it has started")
    return [_validate_xids(metrics), _validate_poll(poll_s)]


def unchecked(reason: str) -> list[Check]:
    return [skipped(name, reason) for name in (_XIDS, _POLL)]


def _validate_xids(metrics: bytes) -> Check:
    if _value(metrics, _FEATURE_GATE, gate="NVMLDeviceHealthCheck") == 0:
        remedy = markup("enable the feature gate NVMLDeviceHealthCheck: docs/operate/gpu-health.md#ignore-errors")
        return Check(name=_XIDS, result="warn", message="health checks are disabled, so an XID taints no device", remedy=remedy)
    if count := _value(metrics, _TAINTED_GPUS, effect="None", key=f"{driver.NAME}/unmonitored"):
        return failed(_XIDS, f"nobody receives the XIDs of {count:g} of the node's GPUs", _LISTENER)
    return passed(_XIDS, "every GPU of the node has a listener for XIDs")


def _validate_poll(poll_s: float) -> Check:
    if not poll_s:
        return skipped(_POLL, "the node has no gpu-setup, or it has reported no duration")
    message = f"gpu-setup's last poll took {poll_s * 1000:.0f} ms"
    return Check(name=_POLL, result="warn", message=message, remedy=_SLOW) if poll_s > _SLOW_S else passed(_POLL, message)


def _value(metrics: bytes, name: str, **labels: str) -> float | None:
    samples = parse_samples(metrics, name)[name]
    return next((sample.value for sample in samples if labels.items() <= sample.labels.items()), None)
