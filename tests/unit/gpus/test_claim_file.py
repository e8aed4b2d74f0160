"""Which files in the CDI directory belong to claims of ours."""

import pytest

from vgpu_gpus import claim_file


@pytest.mark.parametrize(
    ("name", "claim", "is_temporary"),
    [
        ("k8s.manager.nvidia.com-claim_3f0c.json", "3f0c", False),
        (".k8s.manager.nvidia.com-claim_3f0c.new", None, True),
        ("k8s.manager.nvidia.com-claim_3f0c.json.bak", None, False),
        ("k8s.gpu.nvidia.com-claim_3f0c.json", None, False),
        ("nvidia.json", None, False),
        (".hidden.json", None, False),
    ],
)
def test_only_our_own_files_are_taken_for_ours(name: str, claim: str | None, is_temporary: bool) -> None:
    assert claim_file.claim_of_file(name) == claim
    assert claim_file.is_temporary(name) is is_temporary
