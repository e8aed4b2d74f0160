"""Writes Kubernetes Events to the API server."""

from urllib.parse import quote

from vgpu_dra.events.documents import CreateEvent, RaiseCount
from vgpu_kube.connection import KubeApi


class ApiEvents:
    """Creates Events and raises their counts. Raises what `KubeApi` raises."""

    def __init__(self, api: KubeApi) -> None:
        self._api = api

    async def write(self, write: CreateEvent | RaiseCount) -> None:
        # Quoted: the namespace is text from kubelet or the container runtime.
        path = f"/api/v1/namespaces/{quote(write.namespace, safe='')}/events"
        match write:
            case CreateEvent(document=document):
                await self._api.request("POST", path, body=document)
            case RaiseCount(name=name, document=document):
                await self._api.request("PATCH", f"{path}/{quote(name, safe='')}", body=document)
