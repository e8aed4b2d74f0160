"""Container states and Events as reasons."""

import pytest

from vgpu_kubectl.model.events import container_symptoms, explain_known_messages, latest_warnings
from vgpu_kubectl.output.prose import as_text
from vgpu_testkit.messages import Mentions


def test_failed_init_container_is_reported_without_the_cuda_hint() -> None:
    status = {"initContainerStatuses": [{"name": "init", "state": {"terminated": {"exitCode": 137}}}]}

    (message,) = (as_text(symptom.explanation) for symptom in container_symptoms({"status": status}))

    assert message == Mentions("init")
    assert message.endswith(" 137")


@pytest.mark.parametrize("field", ["lastTimestamp", "eventTime"])
def test_newest_warning_is_found_by_either_timestamp(field: str) -> None:
    events = [
        {"type": "Warning", "reason": "Failed", "message": year, field: f"{year}-01-01T00:00:00Z"} for year in ("2026", "2025")
    ]

    assert latest_warnings(events) == ["Failed: 2026"]


def test_two_messages_with_one_meaning_are_explained_once() -> None:
    messages = ["failed to find plugin manager.nvidia.com", "DRA driver manager.nvidia.com is not registered"]

    assert list(map(as_text, explain_known_messages(messages))) == [Mentions("dra-plugin")]
