"""Decides which claim's usage to write next. The caller passes the time, in seconds of a monotonic clock.

Each write costs the scheduler time, so a busy node postpones those that can wait. docs/dev/state.md lists the rules.
"""

import math
from collections import deque
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace

from vgpu_daemon.backoff import TokenBucket, delays_s
from vgpu_dra.usage.policy.changes import Key, Readings, has_become_idle, has_deviation, has_event, has_new_peak, key_of
from vgpu_state.ids import ClaimUid
from vgpu_state.objects.claim_usage import HEARTBEAT_S, ClaimReading

_FIRST_OBSERVED_S = 3  # the monitor's first sample of a container usually precedes its first allocation
_FIRST_WAIT_S = 15.0
_BUSY_FIRST_WAIT_S = 75.0  # most containers have allocated their memory by then, and have a compute peak
_BURST = 30
_BUSY_SHARE = 0.2  # of the cap
_BUSY_MEMORY_S = 600.0
_MEAN_S = 60.0
_FIRST_HOLD_S = 60.0
_LONGEST_HOLD_S = 1800.0
_QUIET_S = 120.0
_REFRESH_S = 900.0
_FIRST_RETRY_S = 10.0
_LONGEST_RETRY_S = 600.0


@dataclass(slots=True, kw_only=True)
class _Backoff:
    delays: Iterator[float] = field(default_factory=lambda: delays_s(first_s=_FIRST_RETRY_S, longest_s=_LONGEST_RETRY_S))
    until_s: float = -math.inf

    def fail(self, now_s: float) -> None:
        self.until_s = now_s + next(self.delays)


@dataclass(slots=True, kw_only=True)
class _Claim:
    """The pacing state of one claim.

    A deviation must last `hold_s`, which doubles whenever one is written. So a periodic workload soon causes no writes.
    """

    first_seen_s: float
    current: Readings = field(default_factory=dict)
    published: Readings = field(default_factory=dict)
    compute: dict[Key, deque[tuple[float, int]]] = field(default_factory=dict)
    tried_at_s: float = -math.inf
    is_denied: bool = False
    has_event: bool = False
    has_new_peak: bool = False
    has_become_idle: bool = False
    hold_s: float = _FIRST_HOLD_S
    matched_at_s: float = -math.inf
    deviated_at_s: float = -math.inf
    rate: TokenBucket = field(default_factory=lambda: TokenBucket(burst=8, interval_s=60.0))

    def observe(self, readings: Iterable[ClaimReading], now_s: float) -> None:
        by_key = {
            key_of(reading): reading for reading in sorted(readings, key=lambda reading: not reading.has_exited)
        }  # a running one wins
        self.compute = {key: self.compute.get(key, deque()) for key in by_key}
        self.current = {key: _with_mean(reading, self.compute[key], now_s) for key, reading in by_key.items()}
        self.has_event = has_event(self.published, self.current)
        self.has_new_peak = has_new_peak(self.published, self.current)
        self.has_become_idle = has_become_idle(self.published, self.current)
        if has_deviation(self.published, self.current):
            self.deviated_at_s = now_s
        else:
            self.matched_at_s = now_s
            if now_s - self.deviated_at_s >= _LONGEST_HOLD_S:
                self.hold_s = _FIRST_HOLD_S

    @property
    def has_lasting_deviation(self) -> bool:
        return self.deviated_at_s - self.matched_at_s >= self.hold_s

    def is_urgent(self, now_s: float, *, is_busy: bool) -> bool:
        if self.tried_at_s == -math.inf:
            observed_s, wait_s = (_BUSY_FIRST_WAIT_S, _BUSY_FIRST_WAIT_S) if is_busy else (_FIRST_OBSERVED_S, _FIRST_WAIT_S)
            is_settled = any(reading.has_exited or reading.part.observed_s >= observed_s for reading in self.current.values())
            return is_settled or now_s - self.first_seen_s >= wait_s
        is_overdue = now_s - self.tried_at_s >= (_REFRESH_S if self.has_new_peak else HEARTBEAT_S)
        has_change = self.has_new_peak or self.has_become_idle or self.has_lasting_deviation
        return (self.has_event or is_overdue or (has_change and not is_busy)) and self.rate.allows(now_s)

    def is_refreshable(self, now_s: float) -> bool:
        """Returns whether a refresh is due. For a new container, that is whenever its observed time has doubled.

        So sizing advice is available early.
        """
        observed_s = min(
            (reading.part.observed_s for reading in self.published.values() if not reading.has_exited), default=_REFRESH_S
        )
        return bool(self.published) and now_s - self.tried_at_s >= min(observed_s, _REFRESH_S)


class Pacer:
    """The write decisions of one node. Report the outcome of each write that `plan_write` returns before you call it again."""

    def __init__(self, writes_per_minute: int) -> None:
        self._claims: dict[ClaimUid, _Claim] = {}
        self._rate = TokenBucket(burst=_BURST, interval_s=60 / writes_per_minute)
        # The node is busy while this bucket is empty. Writes that cannot wait overdraw it.
        self._idle_rate = TokenBucket(burst=_BURST, interval_s=60 / (_BUSY_SHARE * writes_per_minute))
        self._tried_at_s = -math.inf
        self._outage = _Backoff()
        self._denials = _Backoff()

    @property
    def has_denials(self) -> bool:
        return any(claim.is_denied for claim in self._claims.values())

    def is_denied(self, uid: ClaimUid) -> bool:
        return self._claims[uid].is_denied

    def observe(self, readings: Mapping[ClaimUid, list[ClaimReading]], now_s: float) -> None:
        """Takes the current readings of all prepared claims, and forgets other claims."""
        known = self._claims
        self._claims = {uid: known.get(uid) or _Claim(first_seen_s=now_s) for uid in readings if readings[uid] or uid in known}
        for uid, claim in self._claims.items():
            claim.observe(readings[uid], now_s)

    def plan_write(self, now_s: float) -> tuple[ClaimUid, list[ClaimReading]] | None:
        """The claim that has waited longest of those that are due, with what to write."""
        if now_s < self._outage.until_s or not self._rate.allows(now_s):
            return None
        due = [(claim.tried_at_s, uid) for uid, claim in self._claims.items() if self._is_due(claim, now_s)]
        if not due:
            return None
        _, uid = min(due)
        return uid, list(self._claims[uid].current.values())

    def note_written(self, uid: ClaimUid, now_s: float) -> None:
        claim = self._note_response(uid, now_s)
        if claim.is_denied:
            self._denials = _Backoff()
        if claim.has_lasting_deviation:
            claim.hold_s = min(2 * claim.hold_s, _LONGEST_HOLD_S)
        claim.published, claim.matched_at_s = claim.current, now_s
        claim.has_event = claim.has_new_peak = claim.has_become_idle = claim.is_denied = False

    def note_denied(self, uid: ClaimUid, now_s: float) -> None:
        """Records a denied write. Denied claims are retried one at a time, with one backoff, and do not delay other claims."""
        self._note_response(uid, now_s).is_denied = True
        self._denials.fail(now_s)

    def note_unreachable(self, now_s: float) -> None:
        self._outage.fail(now_s)

    def _is_due(self, claim: _Claim, now_s: float) -> bool:
        if not claim.current:  # one of the monitor's sources may be down; the published values remain until they expire
            return False
        if claim.is_denied:
            return now_s >= self._denials.until_s
        is_busy = not self._idle_rate.allows(now_s)
        is_quiet = not is_busy and now_s - self._tried_at_s >= _QUIET_S
        return claim.is_urgent(now_s, is_busy=is_busy) or (is_quiet and claim.is_refreshable(now_s))

    def _note_response(self, uid: ClaimUid, now_s: float) -> _Claim:
        claim = self._claims[uid]
        claim.tried_at_s = self._tried_at_s = now_s
        claim.rate.take(now_s)
        self._rate.take(now_s)
        if self._idle_rate.wait_s(now_s) < _BUSY_MEMORY_S:
            self._idle_rate.take(now_s)
        self._outage = _Backoff()
        return claim


def _with_mean(reading: ClaimReading, samples: deque[tuple[float, int]], now_s: float) -> ClaimReading:
    """The reading with the mean compute usage of the last minute, because one sample says little. Updates `samples`."""
    if (percent := reading.part.compute_used_percent) is None:
        return reading
    samples.append((now_s, percent))
    while now_s - samples[0][0] >= _MEAN_S:
        samples.popleft()
    mean = round(sum(value for _, value in samples) / len(samples))
    return replace(reading, part=replace(reading.part, compute_used_percent=mean))
