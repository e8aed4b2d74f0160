"""Finds containers whose GPUs are not all served by one MPS daemon. A process connects to only one. Pure."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from vgpu_kube import device_config
from vgpu_kube.documents import JsonObject
from vgpu_kube.requests.asked import Kind, RequestedDevices
from vgpu_state import ids
from vgpu_state.claims import DeviceKind
from vgpu_state.errors import MalformedInput, PreconditionFailed
from vgpu_webhook.admission import AdmissionResponse
from vgpu_webhook.pods.policy.used_claims import UsedClaim

_GPUS = (Kind.SHARE, Kind.WHOLE, Kind.MIG)
_ADVICE = "use one claim with one MPS entry for both requests, or one container per request: docs/use/sharing.md"


@dataclass(frozen=True, slots=True, kw_only=True)
class _Use:
    """A request for GPUs. `daemon` identifies its MPS entry, and is empty without one.

    `is_binding` is False if the entry is for NVIDIA's driver in a class that is not an alias. Such an entry is optional.
    """

    words: str
    daemon: str
    is_binding: bool


def explain_mps(claims: Sequence[UsedClaim]) -> AdmissionResponse:
    """An error for each container with two daemons, and a warning for each with a GPU that its daemon does not serve."""
    errors, warnings = [], []
    for name, uses in _by_container(claims).items():
        daemons = list({use.daemon: use for use in uses if use.daemon}.values())
        binding = list({use.daemon: use for use in uses if use.daemon and use.is_binding}.values())
        if len(binding) > 1:
            errors.append(_two_daemons(name, binding))
        elif len(daemons) > 1:
            warnings.append(_two_daemons(name, daemons))
        elif daemons and (plain := next((use for use in uses if not use.daemon), None)):
            warnings.append(
                f"container {name} uses MPS for {daemons[0].words}, so CUDA does not see the GPUs of {plain.words}; {_ADVICE}"
            )
    return AdmissionResponse(errors=tuple(errors), warnings=tuple(warnings))


def _by_container(claims: Sequence[UsedClaim]) -> dict[str, list[_Use]]:
    uses: defaultdict[str, list[_Use]] = defaultdict(list)
    for claim in claims:
        for request, use in _uses(claim):
            for container in claim.user.containers:
                if None in container.references or request in container.references:
                    uses[container.name].append(use)
    return uses


def _two_daemons(container: str, uses: Sequence[_Use]) -> str:
    return (
        f"container {container} has two MPS configurations, for {uses[0].words} and {uses[1].words}, but a process connects to "
        f"only one MPS daemon; {_ADVICE}"
    )


def _uses(claim: UsedClaim) -> Iterator[tuple[str, _Use]]:
    """The requests that are for GPUs, and whose MPS entry does not depend on the alternative that they get."""
    configs, _ = device_config.read_configs(JsonObject(doc=claim.source.claim["spec"]).inner("devices").entries("config"))
    for alternatives in claim.requests:
        if not alternatives or any(asked.kind not in _GPUS for asked in alternatives):
            continue
        entry, *others = {_entry(configs, asked) for asked in alternatives}
        if not others:
            request = alternatives[0].request.partition("/")[0]
            is_alias = all(asked.device_class in device_config.NVIDIA_CLASSES for asked in alternatives)
            yield (
                request,
                _Use(
                    words=f"request {request} of claim {claim.name}",
                    daemon=f"{claim.name} {entry.where}" if entry else "",
                    is_binding=entry is not None and (is_alias or not entry.is_for_nvidia),
                ),
            )


def _entry(configs: Sequence[device_config.DeviceConfig], asked: RequestedDevices) -> device_config.DeviceConfig | None:
    try:
        request, kind = ids.parse_request_name(asked.request), DeviceKind(asked.kind)
        config = device_config.sharing_of(configs, request=request, kind=kind, has_admin_access=asked.has_admin_access)
    except MalformedInput, PreconditionFailed:
        return None  # the validator of claims reports it
    return config if config is not None and config.mps is not None else None
