"""Writes the node's labels through the API server. The API client doubles the memory usage of the process."""

from collections.abc import Mapping

from vgpu_device.labels.features import is_ours
from vgpu_kube.connection import KubeApi
from vgpu_kube.documents import JsonObject
from vgpu_kube.errors import ApiUnavailable
from vgpu_state.errors import MalformedInput
from vgpu_state.ids import NodeName


class NodeLabels:
    """The labels of the Node object. They remain when the plugin exits, or a restart would evict DaemonSets that select them."""

    def __init__(self, api: KubeApi, node: NodeName) -> None:
        self._api = api
        self._path = f"/api/v1/nodes/{node}"

    async def ensure(self, labels: Mapping[str, str]) -> bool:
        node = JsonObject(doc=await self._api.request("GET", self._path))
        try:
            metadata = node.inner("metadata")
            present = metadata.inner("labels").doc if metadata.has("labels") else {}
        except MalformedInput as exc:
            raise ApiUnavailable(f"cannot parse the Node in the API server's response: {exc}") from exc
        changes: dict[str, str | None] = {name: None for name in present if is_ours(name) and name not in labels}
        changes |= {name: value for name, value in labels.items() if present.get(name) != value}
        if changes:
            await self._api.request("PATCH", self._path, body={"metadata": {"labels": changes}})
        return bool(changes)

    def leave(self) -> None:
        pass
