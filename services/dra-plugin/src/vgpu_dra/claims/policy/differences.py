"""Describes how two lists of prepared devices differ, for an error message. Pure."""

from typing import assert_never

from vgpu_state.claims import PreparedGpu, PreparedMig, PreparedResult, PreparedVgpu


def describe_differences(then: tuple[PreparedResult, ...], now: tuple[PreparedResult, ...]) -> tuple[str, str]:
    """Describes the results that are only in `then`, and those that are only in `now`."""
    old, new = [_describe(result) for result in then], [_describe(result) for result in now]
    removed, added = [text for text in old if text not in new], [text for text in new if text not in old]
    return ", ".join(removed) or "nothing else", ", ".join(added) or "nothing else"


def _describe(result: PreparedResult) -> str:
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
