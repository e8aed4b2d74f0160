"""Finds the version in which the API server has a resource that not every cluster has."""

from collections.abc import Iterable
from contextlib import suppress

from vgpu_kube.connection import KubeApi
from vgpu_kube.errors import ApiNotFound


async def find_served(api: KubeApi, paths: Iterable[str]) -> str | None:
    """Returns the first of the paths that can be listed, or None if the API server has none.

    Raises:
        ApiUnavailable, ApiRejected: that is unknown.
    """
    for path in paths:
        with suppress(ApiNotFound):
            await api.request("GET", path, query={"limit": "1"})
            return path
    return None
