"""Reads the record that the MPS pod keeps of each control daemon."""

from pathlib import Path

import structlog

from vgpu_gpus.mps import paths
from vgpu_state.errors import VgpuError
from vgpu_state.objects.sharing import DaemonPlan, decode_plans

_log = structlog.get_logger()


def read_record(root: Path, resource: str) -> DaemonPlan | None:
    """Returns the plan that the daemon of a resource last applied. None if the record is missing or invalid."""
    try:
        return decode_plans(paths.record(root, resource).read_bytes()).get(resource)
    except FileNotFoundError:
        return None
    except VgpuError as exc:
        _log.warning("record of an MPS daemon ignored", resource=resource, reason=str(exc))
        return None
