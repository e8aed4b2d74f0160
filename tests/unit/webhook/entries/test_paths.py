"""Where the API server asks: at which paths, and when they are replaced."""

from datetime import UTC, datetime, timedelta
from typing import Any

from vgpu_webhook.entries.policy.paths import secret_paths, with_secret_paths

_NOW = datetime(2026, 12, 23, 3, 0, tzinfo=UTC)
_WORD, _NEXT_WORD = f"{0xFEED:032x}", f"{0xBEEF:032x}"


def _configuration(*paths: str) -> dict[str, Any]:
    clients = [{"service": {"name": "vgpu-webhook"} | ({"path": path} if path else {})} for path in paths]
    names = ("claims.manager.nvidia.com", "pods.manager.nvidia.com")
    return {"webhooks": [{"name": name, "clientConfig": client} for name, client in zip(names, clients, strict=False)]}


def test_entries_without_a_path_get_one_with_an_unguessable_token() -> None:
    asked = with_secret_paths(_configuration("", ""), _NOW, _WORD)

    assert asked == _configuration(f"/1797994800-{_WORD}/claims", f"/1797994800-{_WORD}/pods")
    assert secret_paths(asked) == {f"/1797994800-{_WORD}/claims": "claims", f"/1797994800-{_WORD}/pods": "pods"}


def test_path_is_replaced_after_ten_minutes() -> None:
    asked = with_secret_paths(_configuration("", ""), _NOW, _WORD)

    assert with_secret_paths(asked, _NOW + timedelta(seconds=599), _NEXT_WORD) == asked
    later = with_secret_paths(asked, _NOW + timedelta(minutes=10), _NEXT_WORD)
    assert later == _configuration(f"/1797995400-{_NEXT_WORD}/claims", f"/1797995400-{_NEXT_WORD}/pods")


def test_path_that_could_be_guessed_or_is_of_another_entry_is_replaced() -> None:
    for wrong in ("/", "/claims", "/claims/validate", f"/1797994800-{_WORD}/pods", "/1797994800-feed/claims"):
        assert with_secret_paths(_configuration(wrong), _NOW, _WORD) == _configuration(f"/1797994800-{_WORD}/claims")
    assert secret_paths(_configuration("/claims", "")) == {}


def test_configuration_without_entries_stays_as_the_api_server_writes_it() -> None:
    assert with_secret_paths({"metadata": {}}, _NOW, _WORD) == {"metadata": {}}


def test_webhook_outside_of_the_cluster_is_asked_at_a_secret_path_too() -> None:
    entry = {"name": "claims.manager.nvidia.com", "clientConfig": {"url": "https://gpu.example.com:9443"}}

    asked = with_secret_paths({"webhooks": [entry]}, _NOW, _WORD)

    assert asked["webhooks"][0]["clientConfig"] == {"url": f"https://gpu.example.com:9443/1797994800-{_WORD}/claims"}
    assert secret_paths(asked) == {f"/1797994800-{_WORD}/claims": "claims"}
