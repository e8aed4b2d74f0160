"""Names the setting that lets more shares use a GPU whose compute is reserved while it has free memory. Pure."""

from vgpu_kube.pods.short_form import DEFAULT_CORES_PERCENT
from vgpu_kubectl.markup import markup

_PAGE = markup("docs/use/claims.md#more-than-ten-shares")
_STEP_PERCENT = 200
_MAX_RATIO_PERCENT = 1000


def advise_ratio(*, needed_percent: int, free_percent: int, ratio_percent: int | None) -> str:
    """Returns the advice for a request that fits a GPU's free memory. It is "" unless a small reservation of compute is missing.

    `ratio_percent` is the GPU's capacity `cores`, or None if the user cannot read it. A request for more than the default
    reservation gets no advice: its author wants that compute, and a higher ratio adds none.
    """
    if not free_percent < needed_percent <= DEFAULT_CORES_PERCENT or (ratio_percent or 0) >= _MAX_RATIO_PERCENT:
        return ""
    value = markup("a higher `deviceCoresRatio`")
    if ratio_percent is not None:
        value = markup(t"`deviceCoresRatio: {min(ratio_percent + _STEP_PERCENT, _MAX_RATIO_PERCENT)}`")
    return markup(t"an administrator can let more shares reserve compute with {value}, which restarts nothing: {_PAGE}")
