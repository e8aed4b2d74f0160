"""ResourceClaims in protobuf encoding, and their status subresource, for the stand-in API server.

Source: k8s.io/api resource/v1/generated.proto; kubernetes pkg/apis/resource/validation (validateDeviceStatus).
"""

import base64
import copy
import json
from collections.abc import Iterator
from typing import Any

from aiohttp import web
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory

from vgpu_testkit.api.objects import CLAIM, ObjectStore, Route

PROTOBUF = "application/vnd.kubernetes.protobuf"

_PREFIX = b"k8s\x00"
_MESSAGES = {
    "Unknown": "raw=2:bytes",
    "Status": "message=3",
    "Claim": "metadata=1:Meta status=3:ClaimStatus",
    "Meta": "name=1 namespace=3 uid=5 resourceVersion=6",
    "ClaimStatus": "allocation=1:Allocation reservedFor=2:*Consumer devices=4:*Device",
    "Allocation": "devices=1:Results",
    "Results": "results=1:*Result",
    "Result": "request=1 driver=2 pool=3 device=4 shareID=9",
    "Consumer": "resource=3 name=4 uid=5",
    "Device": "driver=1 pool=2 device=3 data=5:Raw shareID=7",
    "Raw": "raw=1:bytes",
}


def _schema() -> descriptor_pool.DescriptorPool:
    kinds, file = descriptor_pb2.FieldDescriptorProto, descriptor_pb2.FileDescriptorProto(name="claim.proto")
    for name, fields in _MESSAGES.items():
        message = file.message_type.add(name=name)
        for text in fields.split():
            field, _, rest = text.partition("=")
            number, _, kind = rest.partition(":")
            added = message.field.add(name=field, number=int(number))
            added.label = kinds.LABEL_REPEATED if kind.startswith("*") else kinds.LABEL_OPTIONAL
            added.type = {"": kinds.TYPE_STRING, "bytes": kinds.TYPE_BYTES}.get(kind, kinds.TYPE_MESSAGE)
            if added.type == kinds.TYPE_MESSAGE:
                added.type_name = kind.lstrip("*")
    pool = descriptor_pool.DescriptorPool()
    pool.Add(file)
    return pool


_POOL = _schema()


class ClaimStore(ObjectStore):
    """Writes to the namespaces in `denied` are forbidden. Without `has_device_status` the feature gate is off."""

    def __init__(self) -> None:
        super().__init__(CLAIM, kind="claim", resource="resourceclaims.resource.k8s.io")
        self.denied: set[str] = set()
        self.has_device_status = True
        self._version = 0

    def routes(self) -> Iterator[Route]:
        yield from super().routes()
        yield "update claim status", "PUT", f"{CLAIM}/status", self._update_status
        yield "list claims", "GET", "/apis/resource.k8s.io/v1/resourceclaims", self._list_all

    def _list_all(self, _request: web.Request, _: Any) -> web.Response:
        return web.json_response({"metadata": {"resourceVersion": str(self._version)}, "items": list(self.stored.values())})

    def put(self, document: dict[str, Any]) -> None:
        self._version += 1
        super().put({**document, "metadata": {**document["metadata"], "resourceVersion": str(self._version)}})

    def _get(self, request: web.Request, body: Any) -> web.Response:
        if request.headers.get("Accept") != PROTOBUF:
            return super()._get(request, body)
        found = copy.deepcopy(self.stored.get((request.match_info["namespace"], request.match_info["name"])))
        if found is None:
            return _failure(404, "not found")
        for entry in found.get("status", {}).get("devices", ()):
            entry["data"] = {"raw": base64.b64encode(json.dumps(entry["data"]).encode()).decode()}
        return _response("Claim", found)

    def _update_status(self, request: web.Request, body: bytes) -> web.Response:
        key = request.match_info["namespace"], request.match_info["name"]
        if key[0] in self.denied:
            return _failure(403, f'resourceclaims.resource.k8s.io "{key[1]}" is forbidden')
        if key not in self.stored:
            return _failure(404, "not found")
        old, new = self.stored[key], _parsed(body)
        if new["metadata"]["resourceVersion"] != old["metadata"]["resourceVersion"]:
            return _failure(409, "the object has been modified")
        results = old["status"].get("allocation", {}).get("devices", {}).get("results", ())
        for entry in new["status"].get("devices", ()):
            raw = base64.b64decode(entry["data"]["raw"])
            if _device_id(entry) not in map(_device_id, results) or len(raw) > 10 * 1024:
                return _failure(422, "status.devices: must be an allocated device in the claim, with at most 10240 bytes")
            entry["data"] = json.loads(raw)
        if not self.has_device_status:
            del new["status"]["devices"]
        self.put({**old, "status": new["status"]})
        return self._get(request, None)


def _device_id(device: dict[str, Any]) -> tuple[object, ...]:
    return device["driver"], device["pool"], device["device"], device.get("shareID")


def _new(kind: str) -> Any:
    return message_factory.GetMessageClass(_POOL.FindMessageTypeByName(kind))()


def _parsed(body: bytes) -> dict[str, Any]:
    assert body.startswith(_PREFIX)
    return json_format.MessageToDict(_new("Claim").FromString(_new("Unknown").FromString(body[len(_PREFIX) :]).raw))


def _response(kind: str, document: dict[str, Any], status: int = 200) -> web.Response:
    envelope = _new("Unknown")
    envelope.raw = json_format.ParseDict(document, _new(kind), ignore_unknown_fields=True).SerializeToString()
    return web.Response(status=status, body=_PREFIX + envelope.SerializeToString(), content_type=PROTOBUF)


def _failure(status: int, message: str) -> web.Response:
    return _response("Status", {"message": message}, status)
