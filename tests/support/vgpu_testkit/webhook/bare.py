"""Constructors for the webhook's parts, as in an installation with the default settings and no other component."""

from functools import partial

from vgpu_webhook.admission import AdmissionResponse
from vgpu_webhook.claims.validator import ClaimValidator
from vgpu_webhook.conversion.converter import LegacyConverter
from vgpu_webhook.conversion.policy.pod_changes import ConversionContext
from vgpu_webhook.conversion.policy.settings import DEFAULTS


async def admit(*_: object) -> AdmissionResponse:
    """An admission handler that allows everything."""
    return AdmissionResponse()


claim_validator = partial(ClaimValidator, validate_owner=admit)
legacy_converter = partial(LegacyConverter, settings=DEFAULTS, has_packing=lambda: False)
conversion_context = partial(
    ConversionContext, settings=DEFAULTS, has_packing=False, scheduler_defects=frozenset(), class_resources=()
)
