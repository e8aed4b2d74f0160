"""Computes what claims are charged against the GPU budget of their namespace. Pure."""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import cached_property

from vgpu_kube import fields
from vgpu_kube.budgets import (
    Amount,
    Deferrals,
    GpuBudget,
    claim_amount,
    is_allocated,
    parse_budget,
    read_origin,
    read_unscheduled_pod,
)
from vgpu_kube.cel import matching
from vgpu_kube.documents import Document
from vgpu_kube.requests import sizes
from vgpu_kube.requests.asked import RequestedDevices
from vgpu_kube.requests.hardware import Hardware, read_slice
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.cluster import WHOLE_PERCENT, Gpu
from vgpu_kubectl.model.objects.claim_usage import read_published
from vgpu_kubectl.model.requests import DEFAULT_CLASSES, DeviceClassIndex, parse_requests
from vgpu_kubectl.model.source import BudgetUse
from vgpu_state import driver
from vgpu_state.errors import MalformedInput
from vgpu_state.units import MIB


def parse_budgets(namespaces: Iterable[Document]) -> Iterator[GpuBudget]:
    """Yields the budgets of these namespaces. It skips a malformed one: the webhook rejects claims there, with the reason."""
    for namespace in namespaces:
        try:
            budget = parse_budget(namespace)
        except MalformedInput:
            continue
        if budget is not None:
            yield budget


def explain_invalid(namespaces: Iterable[Document]) -> dict[str, str]:
    """Returns a note for each malformed budget, by namespace."""
    notes = {}
    for namespace in namespaces:
        try:
            parse_budget(namespace)
        except MalformedInput as error:
            name = namespace["metadata"]["name"]
            notes[name] = f"The budget of namespace {name} is invalid, so its new claims are rejected: {error}."
    return notes


def charged_claims(claims: Sequence[Document], find_unscheduled_pods: Callable[[], Iterable[Document]]) -> Sequence[Document]:
    """Returns the claims of one namespace without the deferred ones. It reads the pods only if a claim is pending."""
    if all(map(is_allocated, claims)):
        return claims
    deferrals = Deferrals(map(read_origin, claims), map(read_unscheduled_pod, find_unscheduled_pods()))
    return [claim for claim in claims if is_allocated(claim) or not deferrals.is_deferred(read_origin(claim))]


def read_fixed_charge(claim: Document) -> Amount | Document:
    """Returns the charge of a claim of allocated shares, which depends on no other object. Returns any other claim unchanged."""
    consumed = [fields.consumed_capacity(result) for result in fields.allocation_results(claim)]
    if consumed and all("memory" in amounts and "cores" in amounts for amounts in consumed):
        return claim_amount(claim, ChargeCalculator(DEFAULT_CLASSES))
    return claim


def sum_fixed_charges(results: Iterable[Amount | Document]) -> tuple[Amount, list[Document]]:
    """Returns the sum of the charges that `read_fixed_charge` has returned, and the other claims."""
    fixed, others = Amount(), []
    for result in results:
        if isinstance(result, Amount):
            fixed += result
        else:
            others.append(result)
    return fixed, others


def sum_charges(
    budgets: Iterable[GpuBudget],
    claims: Iterable[Document],
    gpus: Sequence[Gpu],
    classes: DeviceClassIndex,
    slices: Iterable[Document],
) -> tuple[BudgetUse, ...]:
    """Returns what the webhook charges, by namespace.

    `claims` are the `charged_claims` of each namespace. `slices` are read only if a charge depends on the size of a GPU.
    """
    taken: defaultdict[str, Amount] = defaultdict(Amount)
    notes: dict[str, str] = {}
    known = ChargeCalculator(classes, slices, gpus)
    for claim in claims:
        namespace, known.doubt = claim["metadata"]["namespace"], ""
        taken[namespace] += known.charge(claim)
        if known.doubt:
            notes[namespace] = f"The charge for claim {namespace}/{claim['metadata']['name']} is {known.doubt}."
    ordered = sorted(budgets, key=lambda budget: budget.namespace)
    return tuple(
        BudgetUse(budget=budget, taken=taken[budget.namespace], note=notes.get(budget.namespace, "")) for budget in ordered
    )


class ChargeCalculator:
    """Computes what the webhook charges for claims. `slices` are read only if a charge depends on the size of a GPU.

    It implements `vgpu_kube.budgets.GpuSizes` with what the user can see, and sets `doubt` if the webhook's result may differ.
    """

    def __init__(self, classes: DeviceClassIndex, slices: Iterable[Document] = (), gpus: Sequence[Gpu] = ()) -> None:
        self.doubt = ""
        self._classes = classes
        self._slices = slices
        self._whole = {(gpu.node, f"gpu-{gpu.number}"): gpu.memory_bytes for gpu in gpus if gpu.uuid}
        self._reported: dict[tuple[str, str], Amount] = {}

    def exact(self, claims: Iterable[Document]) -> list[Amount] | None:
        """Returns the charge for each claim, or None if the user cannot see the size of a GPU that it depends on."""
        self.doubt = ""
        amounts = list(map(self.charge, claims))
        return None if self.doubt else amounts

    def has_one_size(self, claims: Iterable[Document]) -> bool:
        """Returns whether each pending claim is charged the same, whichever devices it is allocated."""
        requests = (request for claim in claims if not is_allocated(claim) for request in parse_requests(claim))
        return all(len(request) == 1 and self._has_one_size(request[0]) for request in requests)

    def charge(self, claim: Document) -> Amount:
        self._reported = dict(_reported_sizes(claim))
        return claim_amount(claim, self)

    def _has_one_size(self, asked: RequestedDevices) -> bool:
        if sizes.has_fixed_size(asked):
            return True
        devices = (device for device in self._hardware.devices if device.kind is asked.kind and device.may_match(asked.selectors))
        return bool(asked.count) and len(set(map(sizes.size_of, devices))) == 1

    def read_requests(self, spec: Document) -> Iterable[Sequence[RequestedDevices]]:
        requests = parse_requests({"spec": spec}, self._classes)
        if all(sizes.has_fixed_size(asked) for request in requests for asked in request):
            return requests
        return parse_requests({"spec": spec}, self._classes, self._hardware.devices)

    def largest(self, asked: RequestedDevices) -> tuple[Amount, int]:
        if sizes.has_fixed_size(asked):
            return Amount(), 0
        selectors, devices = (*self._classes.selectors.get(asked.device_class, ()), *asked.selectors), self._hardware.devices
        if not devices:
            self.doubt = "incomplete, because no GPU sizes are visible"
        elif not self._classes.is_complete and asked.device_class not in self._classes.selectors:
            self.doubt = "an upper bound, because you lack permission to list DeviceClasses"
        elif sizes.may_overestimate(asked, selectors, self._hardware):
            self.doubt = markup(
                "an upper bound, because a selector on a UUID or PCI address narrows it only with `==` or `in` and known values"
            )
        for result in (matching.evaluate(selectors, device.known) for device in devices):
            if isinstance(result, matching.Unknown):
                self.doubt = f"an upper bound, because a selector cannot be evaluated: {result.reason}"
        return sizes.largest_for(asked, selectors, self._hardware)

    def size(self, pool: str, device: str) -> Amount | None:
        if (pool, device) in self._whole:
            return Amount(memory_bytes=self._whole[pool, device], cores_percent=WHOLE_PERCENT)
        model = self._hardware.device(pool, device)
        return self._reported.get((pool, device)) if model is None else sizes.size_of(model)

    @cached_property
    def _hardware(self) -> Hardware:
        hardware = Hardware()
        for resource_slice in self._slices:
            if resource_slice["spec"].get("driver") == driver.NAME:
                hardware.note(None, None, read_slice(resource_slice))
        return hardware


def _reported_sizes(claim: Document) -> Iterator[tuple[tuple[str, str], Amount]]:
    """Yields the sizes of the claim's whole GPUs and MIG devices, by pool and device, from the usage in its status.

    That is the only source for a tenant, who cannot read ResourceSlices. A size does not expire with the usage.
    """
    if all(map(fields.consumed_capacity, fields.allocation_results(claim))):
        return
    for published in read_published([claim]):
        part = published.reading.part
        memory_bytes, percent = part.gpu_memory_bytes, WHOLE_PERCENT
        if "-mig-" in part.device:
            memory_bytes, percent = part.memory_limit_bytes, part.compute_limit_percent or 0
        if memory_bytes and percent:  # dra-plugin publishes whole MiB
            yield (published.node, part.device), Amount(memory_bytes=memory_bytes // MIB * MIB, cores_percent=percent)
