"""Determines which ResourceSlice fields an API server stores, from its version and from a dry run. Pure.

An API server silently drops a field whose feature gate is disabled. When a slice is created with `dryRun`, the API server does
everything except store it, so its response shows which fields a real slice would lose.

Source: kubernetes pkg/registry/resource/resourceslice/strategy.go (dropDisabledFields), pkg/features/kube_features.go.
"""

from dataclasses import dataclass

from vgpu_dra.slices.policy.slice_documents import GROUP_VERSION, KIND, Document
from vgpu_gpus.health.taints import TaintEffect
from vgpu_kube.scheduling.defects import Release as Release
from vgpu_kube.scheduling.defects import SchedulerDefect, defects_of
from vgpu_state import driver
from vgpu_state.ids import NodeName

# Older schedulers do not count the shares that are in use: they also allocate the whole GPU (kubernetes#139034), and some crash
# on a claim for all devices (kubernetes#138885). No release of 1.35 has the fix, up to 1.35.12. 1.34 rejects our counters.
_COUNTERS_SINCE = (1, 36, 2)
_INFORMING_TAINTS_SINCE = (1, 36, 0)


@dataclass(frozen=True, slots=True, kw_only=True)
class Features:
    """Which fields the API server keeps. Without counters the scheduler could allocate one GPU twice: as shares, and whole."""

    has_counters: bool
    has_taints: bool
    has_informing_taints: bool
    confuses_slice_devices: bool = False
    """The scheduler of 1.34 has `vgpu_kube.scheduling.defects.SchedulerDefect.CRASHES`."""


def has_safe_counters(version: Release) -> bool:
    """Returns whether the scheduler of this release never allocates a whole GPU while shares of it are in use."""
    return version >= _COUNTERS_SINCE


def dry_run_slice(node: NodeName, *, version: Release) -> Document:
    """Builds the slice for the dry run on an API server of this version."""
    device: dict[str, object] = {
        "name": "rehearsal",
        "taints": [{"key": f"{driver.NAME}/rehearsal", "effect": str(TaintEffect.NO_SCHEDULE)}],
    }
    if has_safe_counters(version):
        device["consumesCounters"] = [{"counterSet": "rehearsal", "counters": {"memory": {"value": "1"}}}]
    pool = {"name": node, "generation": 1, "resourceSliceCount": 1}
    return {
        "apiVersion": GROUP_VERSION,
        "kind": KIND,
        "metadata": {"generateName": f"rehearsal-{driver.NAME}-"},
        "spec": {"driver": driver.NAME, "nodeName": node, "pool": pool, "devices": [device]},
    }


def derive_features(version: Release, answer: Document) -> Features:
    """Derives the features of an API server from its version and from `answer`, the spec that the dry run returned."""
    device: Document = next(iter(answer.get("devices") or ()), {})
    has_taints = bool(device.get("taints"))
    return Features(
        has_counters=bool(device.get("consumesCounters")),
        has_taints=has_taints,
        has_informing_taints=has_taints and version >= _INFORMING_TAINTS_SINCE,
        confuses_slice_devices=SchedulerDefect.CRASHES in defects_of(version),
    )
