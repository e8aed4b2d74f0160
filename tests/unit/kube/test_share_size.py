"""The minimum share of a GPU, and the error message for a smaller request."""

import pytest

from vgpu_kube import share_size
from vgpu_kube.quantity import parse_exactly
from vgpu_state.errors import MalformedInput


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("8192", "memory is 8192 bytes, but the minimum for a GPU share is 256Mi; did you mean 8192Mi?"),
        ("8k", "memory is 8000 bytes, but the minimum for a GPU share is 256Mi; did you mean 8000Mi?"),  # "8000", as it is stored
        ("8192m", "memory is 8.192 bytes, but the minimum for a GPU share is 256Mi; did you mean 8192Mi?"),
        ("256", "memory is 256 bytes, but the minimum for a GPU share is 256Mi; did you mean 256Mi?"),
        ("80", "memory is 80 bytes, but the minimum for a GPU share is 256Mi; did you mean 80Gi?"),
        ("0", "memory is 0 bytes, but the minimum for a GPU share is 256Mi"),
        ("0.3", "memory is 0.3 bytes, but the minimum for a GPU share is 256Mi"),
        ("8M", "memory is 8000000 bytes, but the minimum for a GPU share is 256Mi"),
        ("100Mi", "memory is 100Mi, but the minimum for a GPU share is 256Mi"),
        ("-8Gi", "memory is -8192Mi, but the minimum for a GPU share is 256Mi"),
    ],
)
def test_memory_too_small_for_a_cuda_program_is_rejected_with_a_suggestion(text: str, words: str) -> None:
    with pytest.raises(MalformedInput) as rejection:
        share_size.check_memory(parse_exactly(text, field="memory"), who="request gpu")

    assert str(rejection.value) == f"request gpu: {words}"


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("300m", "cores is 0.3, but the minimum for a GPU share is 1 percent; did you mean 30?"),
        ("0.25", "cores is 0.25, but the minimum for a GPU share is 1 percent; did you mean 25?"),
        ("1m", "cores is 0.001, but the minimum for a GPU share is 1 percent"),
        ("0", "cores is 0, but the minimum for a GPU share is 1 percent"),
    ],
)
def test_less_than_a_percent_of_compute_is_rejected_with_a_suggestion(text: str, words: str) -> None:
    with pytest.raises(MalformedInput) as rejection:
        share_size.check_cores(parse_exactly(text, field="cores"), who="request gpu")

    assert str(rejection.value) == f"request gpu: {words}"


def test_the_least_share_and_a_percent_and_a_half_are_accepted() -> None:
    share_size.check_memory(parse_exactly("256Mi", field="memory"), who="request gpu")
    share_size.check_cores(parse_exactly("1", field="cores"), who="request gpu")
    share_size.check_cores(parse_exactly("1.5", field="cores"), who="request gpu")
