"""Shares the evaluation of room between pods with equal requests, and for a while between refreshes. Pure."""

from typing import NamedTuple

from vgpu_kubectl.explain.unscheduled.pending import Fit


class _Evaluation(NamedTuple):
    fit: Fit
    at: float


class SharedFits:
    """The fits by a key with all that they depend on. `evaluations` counts those of the current refresh."""

    def __init__(self) -> None:
        self.evaluations = 0
        self._now = 0.0
        self._by_key: dict[str, _Evaluation] = {}
        self._times: dict[str, float] = {}  # by pod

    def start_refresh(self, now: float, *, kept_s: float) -> None:
        """Keeps only recent shortages. Room that one pod has found may be taken by now."""
        self.evaluations, self._now, self._times = 0, now, {}
        self._by_key = {key: old for key, old in self._by_key.items() if old.fit.fits is False and now - old.at < kept_s}

    def find(self, key: str, pod: str) -> Fit | None:
        if key not in self._by_key:
            return None
        fit, self._times[pod] = self._by_key[key]
        return fit

    def add(self, key: str, fit: Fit) -> None:
        self.evaluations += 1
        self._by_key[key] = _Evaluation(fit, self._now)

    def time_of(self, pod: str) -> float:
        """Returns the time of the facts with which this refresh has explained the pod."""
        return self._times.get(pod, self._now)
