"""Classifies an XID (a driver error code) by NVIDIA's catalog and by the operator's rules. Pure.

Source: NVIDIA device plugin, internal/rm/health.go, for the variables, their grammar and their precedence. Two things differ:
there `enable` has no effect once everything is disabled, and a fixed list takes the place of the catalogue.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from enum import Enum

from vgpu_gpus import xid_catalogue
from vgpu_gpus.xid_catalogue import Remedy
from vgpu_state.errors import MalformedInput

# The environment variables of the NVIDIA device plugin.
ENABLE = "DP_ENABLE_HEALTHCHECKS"
DISABLE = "DP_DISABLE_HEALTHCHECKS"

_EVERYTHING = ("all", "xids")
_MAX_CODE = (1 << 64) - 1


class XidClass(Enum):
    """The class of an XID, which decides its effect. The value is its name in the metrics.

    NEEDS_RESET blocks new claims until the GPU is reset, and CRITICAL until the GPU has been clean for a while. MEMORY is a
    memory error, which counts unless a CONTAINED one accompanies it. BENIGN, CONTAINED and IGNORED only inform, and DISABLED does
    nothing. The symptoms that accompany an IGNORED or DISABLED XID do not count.
    """

    NEEDS_RESET = "xid_needs_reset"
    CRITICAL = "xid_critical"
    MEMORY = "xid_memory"
    CONTAINED = "xid_contained"
    BENIGN = "xid_benign"
    IGNORED = "xid_ignored"
    DISABLED = "xid_disabled"


BLOCKING_CLASSES = frozenset({XidClass.NEEDS_RESET, XidClass.CRITICAL})
SILENCED = frozenset({XidClass.IGNORED, XidClass.DISABLED})


@dataclass(frozen=True, slots=True, kw_only=True)
class XidList:
    """Some XIDs, or all of them. `malformed` has the words of the list that are not XIDs."""

    codes: frozenset[int] = frozenset()
    is_everything: bool = False
    malformed: tuple[str, ...] = ()

    def __contains__(self, code: int) -> bool:
        return self.is_everything or code in self.codes


def parse_xids(text: str) -> XidList:
    """The XIDs of a comma-separated list. The word `all` or `xids` stands for every XID; other words do not matter then."""
    words = [word.strip() for word in text.lower().split(",")]
    if any(word in _EVERYTHING for word in words):
        return XidList(is_everything=True)
    known = {word: int(word) for word in words if word.isascii() and word.isdigit()}
    return XidList(
        codes=frozenset(code for code in known.values() if code <= _MAX_CODE),
        malformed=tuple(word for word in words if word and known.get(word, _MAX_CODE + 1) > _MAX_CODE),
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class XidRules:
    """The operator's rules for XIDs. `enabled` wins over all else, and the catalogue comes last."""

    enabled: XidList = XidList()
    disabled: XidList = XidList()
    ignored: Collection[int] = frozenset()

    def classify(self, code: int) -> XidClass:
        if code in self.enabled:
            return XidClass.NEEDS_RESET if _needs_reset(code) else XidClass.CRITICAL
        if code in self.disabled:
            return XidClass.DISABLED
        if code in self.ignored:
            return XidClass.IGNORED
        return _by_catalogue(code)

    @property
    def malformed(self) -> dict[str, tuple[str, ...]]:
        """The words that are not XIDs, by the environment variable that has them."""
        return {name: xids.malformed for name, xids in ((ENABLE, self.enabled), (DISABLE, self.disabled)) if xids.malformed}

    @property
    def checks_anything(self) -> bool:
        """Whether any event of a GPU can change its health."""
        return self.checks_beyond_xids or bool(self.enabled.codes)

    @property
    def checks_beyond_xids(self) -> bool:
        """Whether memory errors and the driver's requests for recovery count too. False where all health checks are off."""
        return self.enabled.is_everything or not self.disabled.is_everything


def parse_rules(environ: Mapping[str, str], *, ignored: str) -> XidRules:
    """Parses the rules from the environment and from the value of --additional-xids-to-ignore.

    Raises:
        MalformedInput: `ignored` has a word that is not an XID.
    """
    also_ignored = parse_xids(ignored)
    if also_ignored.is_everything or also_ignored.malformed:
        raise MalformedInput(f"--additional-xids-to-ignore is {ignored!r}; expected numbers separated by commas")
    return XidRules(
        enabled=parse_xids(environ.get(ENABLE, "")),
        disabled=parse_xids(environ.get(DISABLE, "")),
        ignored=also_ignored.codes,
    )


def _by_catalogue(code: int) -> XidClass:
    if code == xid_catalogue.CONTAINED_MEMORY_ERROR:
        return XidClass.CONTAINED
    if code in xid_catalogue.MEMORY_ERRORS:
        return XidClass.MEMORY
    if _needs_reset(code):
        return XidClass.NEEDS_RESET
    # An XID without a known remedy may indicate a broken GPU. If it does not, half a minute without new claims costs little. If
    # it does, the driver requests a reset meanwhile, or the XID recurs.
    return XidClass.BENIGN if code in xid_catalogue.REMEDIES else XidClass.CRITICAL


def _needs_reset(code: int) -> bool:
    return xid_catalogue.REMEDIES.get(code) in (Remedy.RESET_GPU, Remedy.REPAIR)
