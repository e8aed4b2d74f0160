"""Describes how two lists of prepared devices differ, for an error message. Pure."""

from __future__ import annotations

from typing import assert_never

from vgpu_state.claims import PreparedGpu, PreparedMig, PreparedResult, PreparedVgpu


def only_in_one(then: tuple[PreparedResult, ...], now: tuple[PreparedResult, ...]) -> tuple[str, str]:
    """The results that are not in both, in words for a message."""
    old, new = [_words(r) for r in then], [_words(r) for r in now]
    gone, come = [w for w in old if w not in new], [w for w in new if w not in old]
    return ", ".join(gone) or "nothing else", ", ".join(come) or "nothing else"


def _words(result: PreparedResult) -> str:
    words = f"{result.request}={result.pool}/{result.device} (GPU {result.gpu_uuid}"
    match result:
        case PreparedVgpu(consumed=consumed):
            return f"{words}, {consumed.cores_percent} cores, {consumed.memory_bytes} bytes, share {result.share_id or 'none'})"
        case PreparedGpu(has_admin_access=has_admin_access):
            return f"{words} with adminAccess)" if has_admin_access else f"{words})"
        case PreparedMig(mig_uuid=mig_uuid):
            return f"{words}, {mig_uuid})" if mig_uuid else f"{words})"
        case never:
            assert_never(never)
