"""What becomes of `caBundle` in our webhook configurations."""

import base64
from datetime import UTC, datetime, timedelta
from typing import Any

from vgpu_webhook.certificates.policy.pair import make_pair
from vgpu_webhook.entries.policy.trust import with_trust

_NOW = datetime(2026, 12, 23, 3, 0, tzinfo=UTC)
_OLD, _NEW = (make_pair("x", at).authority for at in (_NOW - timedelta(days=200), _NOW))


def _configuration(*bundles: bytes | None, **metadata: Any) -> dict[str, Any]:
    clients = [{} if bundle is None else {"caBundle": base64.b64encode(bundle).decode()} for bundle in bundles]
    entries = [{"name": str(number), "clientConfig": {"service": {}} | client} for number, client in enumerate(clients)]
    return {"metadata": {"name": "vgpu-manager", "resourceVersion": "7", **metadata}, "webhooks": entries}


def test_entries_without_an_authority_get_it_and_the_rest_stays() -> None:
    assert with_trust(_configuration(None, _NEW, b""), _NEW, _NOW) == _configuration(_NEW, _NEW, _NEW)


def test_authority_of_before_stays_until_it_ends() -> None:
    assert with_trust(_configuration(_OLD), _NEW, _NOW) == _configuration(_NEW + _OLD)
    assert with_trust(_configuration(_OLD), _NEW, _NOW + timedelta(days=166)) == _configuration(_NEW)


def test_nothing_is_written_if_the_authority_is_already_present() -> None:
    # An API server leaves out an empty list.
    for right in (_configuration(_OLD + _NEW), _configuration(), {"metadata": {"name": "vgpu-manager"}}):
        assert with_trust(right, _NEW, _NOW) == right


def test_configuration_that_cert_manager_manages_is_left_alone() -> None:
    injected = _configuration(_OLD, annotations={"cert-manager.io/inject-ca-from": "vgpu-manager/webhook"})

    assert with_trust(injected, _NEW, _NOW) == injected


def test_bundle_that_cannot_be_read_is_replaced() -> None:
    assert with_trust(_configuration(b"no certificate"), _NEW, _NOW) == _configuration(_NEW)
