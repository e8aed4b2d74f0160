"""The lock files that the images are installed from. What the images hold is tested by running them, in tests/images."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
LOCKS = ("services/requirements.lock", "services/dra-plugin/requirements.lock")


def _entries(name: str) -> dict[str, str]:
    """The lines of each package: the version, and its hashes. On which Python it is needed depends on who needs it."""
    entries = re.split(r"\n(?=\S)", re.sub(r" ; .*(?= \\)", "", (ROOT / name).read_text()).strip())
    return {entry.partition("==")[0]: entry for entry in entries}


@pytest.mark.parametrize("name", [*LOCKS, "services/webhook/requirements.lock"])
def test_the_images_have_the_versions_that_the_tests_ran_with(name: str) -> None:
    assert _entries(name).items() <= _entries("requirements.lock").items()


def test_only_dra_plugin_has_a_client_of_the_api_server_and_of_the_driver() -> None:
    common, own = (set(_entries(name)) for name in LOCKS)

    assert {"aiohttp", "certifi", "kubernetes-asyncio", "nvidia-ml-py", "pyyaml", "urllib3"} <= own
    assert common & (own | {"pytest", "mypy", "ruff", "grpcio-tools", "hatchling"}) == set()
