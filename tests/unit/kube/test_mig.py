"""The part of a GPU's compute that a MIG device has."""

import pytest

from vgpu_kube.mig import compute_percent


@pytest.mark.parametrize(
    ("profile", "model", "percent"),
    [
        ("1g.10gb", "NVIDIA H100 80GB HBM3", 14),
        ("3g.40gb+me", "NVIDIA H100 80GB HBM3", 42),
        ("1c.3g.40gb", "NVIDIA H100 80GB HBM3", 14),
        ("7g.80gb", "NVIDIA H100 80GB HBM3", 100),
        ("2g.12gb", "NVIDIA A30", 50),
        ("1g.24gb+me.all", "NVIDIA RTX PRO 6000 Blackwell Server Edition", 25),
        ("2g.48gb-me", "NVIDIA RTX PRO 6000 Blackwell Server Edition", 50),
        ("1g.24gb+gfx", "NVIDIA RTX PRO 5000 Blackwell", 50),
        ("2g.48gb", "NVIDIA RTX PRO 5000 Blackwell", 100),
        ("1c.2g.48gb", "NVIDIA RTX PRO 5000 Blackwell", 50),
        ("1g.12gb", "NVIDIA RTX PRO 5000 Blackwell", 25),
        ("2g.24gb-me", "NVIDIA RTX PRO 5000 Blackwell", 50),
        ("4g.48gb+gfx", "NVIDIA RTX PRO 5000 Blackwell", 100),
        ("1c.2g.24gb", "NVIDIA RTX PRO 5000 Blackwell", 25),
        ("2c.4g.48gb", "NVIDIA RTX PRO 5000 Blackwell", 50),
        ("1g.36gb", "NVIDIA RTX PRO 5000 72GB Blackwell", 50),
        ("1g.18gb", "NVIDIA RTX PRO 5000 72GB Blackwell", 25),
        ("1g.16gb", "NVIDIA RTX PRO 4500 Blackwell Server Edition", 50),
        ("2g.32gb", "NVIDIA RTX PRO 4500 Blackwell Server Edition", 100),
        ("", "", 100),
    ],
)
def test_a_profile_says_how_much_compute_it_has(profile: str, model: str, percent: int) -> None:
    assert compute_percent(profile, model) == percent
