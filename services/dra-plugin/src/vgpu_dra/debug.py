"""What /debug/claims and /debug/partitions show. Neither shows a nonce, the secret part of a grant."""

from typing import Any

from vgpu_dra.tree.ledger import Ledger
from vgpu_state.claims import ClaimRecord


def claims(ledger: Ledger) -> dict[str, Any]:
    """Prepared and quarantined claims by uid. `unused_grants` are the requests of a prepared claim that no container holds."""
    # Copies: worker threads change both dicts meanwhile.
    prepared: dict[str, Any] = {uid: _claim(record, ledger) for uid, record in dict(ledger.records).items()}
    return prepared | {uid: {"state": "quarantined", "reason": entry.reason} for uid, entry in dict(ledger.quarantined).items()}


def partitions(ledger: Ledger) -> list[dict[str, Any]]:
    """Every partition that a container holds, with the container."""
    return [
        {
            "claim_uid": uid,
            "partition": name,
            "container_id": binding.runtime_id,
            "state": binding.state.value,
            "started": binding.is_started,
            **({} if binding.home is None else {"home": binding.home}),
        }
        for uid, name, binding in ledger.all_bindings()
    ]


def _claim(record: ClaimRecord, ledger: Ledger) -> dict[str, Any]:
    held = {key for binding in ledger.bindings(record.claim.uid).values() for key in binding.grants}
    return {
        "claim": f"{record.claim.namespace}/{record.claim.name}",
        "state": record.state.value,
        "mode": record.mode.value,
        **_eager(record),
        "devices": [f"{result.request}={result.device}" for result in record.results],
        "unused_grants": [result.request for result in record.vgpus if result.grant.key not in held and record.extension is None],
        **(
            {"extends": str(record.extension.target), "extension_state": record.extension.state.value} if record.extension else {}
        ),
    }


def _eager(record: ClaimRecord) -> dict[str, Any]:
    if record.eager is None:
        return {}
    return {
        "eager_reason": record.eager.reason.value,
        "partitions": {
            partition.name: [container.name for container in partition.containers] for partition in record.eager.partitions
        },
    }
