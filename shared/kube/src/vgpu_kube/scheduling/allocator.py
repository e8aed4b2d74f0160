"""Searches the devices of one node for an allocation of a pod's claims, by the scheduler's rules. Pure.

Source: k8s.io/dynamic-resource-allocation, structured/internal/incubating/allocator_incubating.go.
"""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from decimal import Decimal

from vgpu_kube.scheduling.capacity import ZERO, Amounts
from vgpu_kube.scheduling.claims import Claim, DeviceUse, Request
from vgpu_kube.scheduling.devices import DeviceId, Pool, PoolDevice
from vgpu_kube.scheduling.packing import Demand, cannot_fit
from vgpu_state.objects.messages import Message

MAX_DEVICES = 32  # of one claim
DISTINCT_DEVICES_SINCE = (1, 36)  # older schedulers can allocate a shared device to one request several times
FREE_ADMIN_ACCESS_SINCE = (1, 38)  # older schedulers charge admin access for capacity and counters
_MAX_STEPS = 50_000
_FEW_DEVICES = 2  # for this few, the plain search is fast on any node


class Undecided(Exception):
    """Raised where the scheduler's result cannot be predicted. The message says why."""


class Usage:
    """What is allocated on a node."""

    def __init__(self, allocations: Iterable[DeviceUse]) -> None:
        self.consumed: defaultdict[DeviceId, list[Amounts]] = defaultdict(list)
        for allocation in allocations:
            self.consumed[allocation.device].append(allocation.consumed)
        self._counters_left: dict[Pool, dict[tuple[str, str], Decimal]] = {}

    def free(self, device: PoolDevice, capacity: str) -> Decimal:
        """What is left of a capacity of a shared device."""
        return device.capacities[capacity].total - sum(consumed.get(capacity, ZERO) for consumed in self.consumed[device.id])

    def available(self, device: PoolDevice, capacity: str) -> int:
        """What is left of a capacity, or 0 while an overlapping device is allocated, such as the whole GPU."""
        return max(int(self.free(device, capacity)), 0) if self.has_counters(device) else 0

    def has_counters(self, device: PoolDevice) -> bool:
        """Whether the pool's counters allow one more allocation. A shared device consumes them only once."""
        if not device.counters or (device.is_shared and self.consumed[device.id]):
            return True
        left = self._left(device.pool)
        return all(amount <= left.get(name, ZERO) for name, amount in device.counters.items())

    def _take(self, device: PoolDevice, consumed: Amounts) -> None:
        if not self.consumed[device.id]:
            _add_counters(self._left(device.pool), device, sign=-1)
        self.consumed[device.id].append(consumed)

    def _release(self, device: PoolDevice) -> None:
        """Undoes the last `_take` of the device."""
        self.consumed[device.id].pop()
        if not self.consumed[device.id]:
            _add_counters(self._left(device.pool), device, sign=1)

    def _left(self, pool: Pool) -> dict[tuple[str, str], Decimal]:
        if pool not in self._counters_left:
            self._counters_left[pool] = left = dict(pool.counters)
            for device in (candidate for candidate in pool.devices if self.consumed.get(candidate.id)):
                _add_counters(left, device, sign=-1)
        return self._counters_left[pool]


def allocate(
    claims: Sequence[Claim],
    devices: Sequence[PoolDevice],
    allocations: Iterable[DeviceUse],
    *,
    repeats_devices: bool = False,
    charges_admin_access: bool = True,
) -> list[PoolDevice] | None:
    """Devices that satisfy all claims at once, or None. A device on which a selector fails counts as not matching.

    Of more than two devices the largest are placed first, so the scheduler may choose others.

    Raises:
        Undecided: the search is too long, or the scheduler would abort it.
    """
    chosen = _allocate(claims, devices, allocations, repeats_devices=repeats_devices, charges_admin_access=charges_admin_access)
    return None if chosen is None else [choice.device for choice in chosen]


def allocate_uses(
    claims: Sequence[Claim], devices: Sequence[PoolDevice], allocations: Iterable[DeviceUse]
) -> list[DeviceUse] | None:
    """Returns what `allocate` would consume of each device, or None if the claims do not fit.

    Raises:
        Undecided: as `allocate` does.
    """
    chosen = _allocate(claims, devices, allocations, repeats_devices=False, charges_admin_access=True)
    return None if chosen is None else [choice.use for choice in chosen]


def _allocate(
    claims: Sequence[Claim],
    devices: Sequence[PoolDevice],
    allocations: Iterable[DeviceUse],
    *,
    repeats_devices: bool,
    charges_admin_access: bool,
) -> list[_Choice] | None:
    used = list(allocations)
    requests = [(number, alternatives) for number, claim in enumerate(claims) for alternatives in claim]
    may_reorder = _may_reorder(requests)
    if may_reorder and len(claims) > 1:
        alone = (allocate([claim], devices, used, repeats_devices=repeats_devices) for claim in claims)
        if any(result is None for result in alone):
            return None
    usage = Usage(used)
    groups = _matching_groups(claims, devices) if may_reorder else [devices]
    for group in groups:
        search = _Search(group, usage, stride=0 if repeats_devices else 1, charges_admin_access=charges_admin_access)
        # Without this, the search would try every combination of the requests before one that can never fit.
        if len(requests) > 1 and not all(any(map(search.has_enough, alternatives)) for _, alternatives in requests):
            continue
        if search.place_largest_first(requests) if may_reorder else search.place(requests):
            return search.chosen
    return None


@dataclass(frozen=True, slots=True)
class _Choice:
    claim: int
    request: Request
    device: PoolDevice

    @property
    def use(self) -> DeviceUse:
        consumed = self.request.consumption(self.device) if self.device.is_shared else None
        return DeviceUse(self.device.id, consumed or {})


_Requests = Sequence[tuple[int, Sequence[Request]]]
_Candidates = Sequence[tuple[PoolDevice, Amounts]]


def _may_reorder(requests: _Requests) -> bool:
    """Whether the search may be long, and its order does not decide whether it succeeds."""
    asked = [request.asked for _, alternatives in requests for request in alternatives]
    return sum(request.count for request in asked) > _FEW_DEVICES and all(
        request.count and not request.has_admin_access for request in asked
    )


def _matching_groups(claims: Sequence[Claim], devices: Sequence[PoolDevice]) -> Iterable[Sequence[PoolDevice]]:
    """The devices by their value of a matchAttribute that binds all requests, such as parentUUID. Without one, all together."""
    constraints = [set(request.constraints) for claim in claims for alternatives in claim for request in alternatives]
    common = sorted(constraint for constraint in set.intersection(*constraints) if not constraint.is_distinct)
    values = [device.known.attribute(common[0].attribute) for device in devices] if common and len(claims) == 1 else []
    if not values or any(isinstance(value, list) for value in values):
        return [devices]
    groups: defaultdict[object, list[PoolDevice]] = defaultdict(list)
    for value, device in zip(values, devices, strict=True):
        groups[value].append(device)
    return groups.values()


def _add_counters(left: dict[tuple[str, str], Decimal], device: PoolDevice, *, sign: int) -> None:
    for name, amount in device.counters.items():
        left[name] = left.get(name, ZERO) + sign * amount


class _Search:
    """A backtracking search for devices. `stride` is 0 if a request can get the same device again."""

    def __init__(self, devices: Sequence[PoolDevice], usage: Usage, *, stride: int, charges_admin_access: bool) -> None:
        self.chosen: list[_Choice] = []
        self._devices = [device for device in devices if not device.pool.missing_slices]
        self._usage = usage
        self._stride = stride
        self._charges_admin_access = charges_admin_access
        self._steps = 0

    def has_enough(self, request: Request) -> bool:
        return len(self._available(request)) >= max(request.asked.count * self._stride, 1)

    def place_largest_first(self, requests: _Requests) -> bool:
        """Places the largest requests first, or a large one would fail only after all combinations of small MIG devices."""
        demands = {
            alternatives[0]: Demand(
                min(request.asked.count for request in alternatives),
                [device for request in alternatives for device in self._available(request)],
            )
            for _, alternatives in requests
        }
        return not cannot_fit(demands.values()) and self.place(sorted(requests, key=lambda entry: -demands[entry[1][0]].size))

    def place(self, requests: _Requests) -> bool:
        if not requests:
            return True
        claim, alternatives = requests[0]
        for request in alternatives:
            candidates = self._candidates(request)
            count = request.asked.count or len(candidates)
            if request.asked.count > 1:  # otherwise `_choose` can stop at the first that is available
                candidates = [
                    candidate
                    for candidate in candidates
                    if self._is_available(_Choice(claim, request, candidate[0]), candidate[1])
                ]
            limit = MAX_DEVICES - sum(choice.claim == claim for choice in self.chosen)
            if 0 < count <= limit and self._choose(request, candidates, count, requests):
                return True
        return False

    def _available(self, request: Request) -> list[PoolDevice]:
        return [
            device for device, consumed in self._candidates(request) if self._is_available(_Choice(0, request, device), consumed)
        ]

    def _candidates(self, request: Request) -> _Candidates:
        return [(device, consumed) for device in self._devices if (consumed := request.consumption(device)) is not None]

    def _choose(self, request: Request, candidates: _Candidates, count: int, requests: _Requests) -> bool:
        if not count:
            return self.place(requests[1:])
        stride, is_charged = self._stride if request.asked.count else 1, self._is_charged(request)
        for index in range(len(candidates) - (count - 1) * stride):
            device, consumed = candidates[index]
            choice = _Choice(requests[0][0], request, device)
            if self._is_available(choice, consumed) and self._meets_constraints(choice):
                self.chosen.append(choice)
                if is_charged:
                    self._usage._take(device, consumed)  # noqa: SLF001
                if self._choose(request, candidates[index + stride :], count - 1, requests):
                    return True
                if is_charged:
                    self._usage._release(device)  # noqa: SLF001
                self.chosen.pop()
        return False

    def _is_charged(self, request: Request) -> bool:
        return self._charges_admin_access or not request.asked.has_admin_access

    def _is_available(self, choice: _Choice, consumed: Amounts) -> bool:
        """Whether the device can serve the choice now.

        Admin access ignores other claims on an exclusive device. If it is charged, it still needs capacity and counters.
        """
        self._steps += 1
        if self._steps > _MAX_STEPS:
            raise Undecided("its requests have too many combinations of devices")
        device, is_charged = choice.device, self._is_charged(choice.request)
        if device.is_shared:
            is_free = not is_charged or all(value <= self._usage.free(device, name) for name, value in consumed.items())
        elif self._usage.consumed[device.id] and not choice.request.asked.has_admin_access:
            is_free = False
        else:
            is_free = not any(chosen.device is device and chosen.claim == choice.claim for chosen in self.chosen)
        is_usable = is_free and not device.blocking_taints(choice.request.tolerations)
        return is_usable and (not is_charged or self._usage.has_counters(device))

    def _meets_constraints(self, choice: _Choice) -> bool:
        for constraint in choice.request.constraints:
            value = choice.device.known.attribute(constraint.attribute)
            if isinstance(value, list):
                raise Undecided(f"a constraint uses the list attribute {constraint.attribute}")
            bound = (
                chosen.device
                for chosen in self.chosen
                if chosen.claim == choice.claim and constraint in chosen.request.constraints
            )
            equal = (device.known.attribute(constraint.attribute) == value for device in bound)
            if value is None or (any(equal) if constraint.is_distinct else not all(equal)):
                if not choice.request.asked.count:
                    fact = (
                        f"{choice.request.asked.who} has allocationMode All, and a device of {choice.device.node} "
                        f"violates the constraint on {constraint.attribute}"
                    )
                    raise Undecided(Message(fact, "the scheduler treats that as an error"))
                return False
        return True
