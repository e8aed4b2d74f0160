"""Detects which ResourceSlice fields the API server stores, and caches the result."""

from collections.abc import Callable
from dataclasses import replace

import structlog

from vgpu_dra.slices.api import ApiSlices
from vgpu_dra.slices.policy import features
from vgpu_dra.slices.policy.features import Features, Release
from vgpu_state.ids import NodeName

_log = structlog.get_logger()


class ServerFeatures:
    """The features of the API server. They may change while we run: it may be upgraded, or restarted with other feature gates.

    A newer release counts only once no older one has responded for `upgrade_s` seconds. During an upgrade, API servers of both
    releases respond, and the scheduler, whose version is not visible, is upgraded after them.
    """

    def __init__(self, api: ApiSlices, *, node: NodeName, upgrade_s: float, clock: Callable[[], float]) -> None:
        self._api = api
        self._node = node
        self._upgrade_s = upgrade_s
        self._clock = clock
        self._release: Release | None = None
        self._newer_since_s: float | None = None
        self._known: Features | None = None
        self._is_stale = False

    async def detect(self) -> tuple[Features, bool]:
        """Returns the features, and whether this call detected them: at the first call, after `forget`, or after an upgrade."""
        release = self._settled(await self._api.version())
        if self._known is not None and release == self._release and not self._is_stale:
            return self._known, False
        detected = features.derive_features(
            release, await self._api.rehearse(features.dry_run_slice(self._node, version=release))
        )
        if detected != self._known:
            _log_features(release, detected)
        self._release, self._known, self._is_stale = release, detected, False
        return detected, True

    def forget(self) -> None:
        """Makes the next `detect` query the features again, because the API server may now have other feature gates."""
        self._is_stale = True

    def lose_counters(self) -> None:
        """Records that the API server has dropped the counters of a slice, although the dry run kept them.

        `detect` then reports no counters, until it repeats the dry run.
        """
        if self._known is not None:
            self._known = replace(self._known, has_counters=False)

    def _settled(self, answered: Release) -> Release:
        """Returns the release to assume, given that an API server of release `answered` has responded."""
        if self._release is None or answered <= self._release:
            self._newer_since_s = None
            return answered
        if self._newer_since_s is None:
            self._newer_since_s = self._clock()
        return answered if self._clock() - self._newer_since_s >= self._upgrade_s else self._release


def _log_features(release: Release, found: Features) -> None:
    version = ".".join(map(str, release))
    _log.info("API server", version=version, counters=found.has_counters, taints=found.has_taints)
    if not features.has_safe_counters(release):
        _log.warning(
            "each GPU is published as one device type only",
            reason=f"the scheduler of Kubernetes {version} would allocate whole GPUs while shares of them are in use; upgrade "
            "Kubernetes to 1.36.2 or newer",
        )
