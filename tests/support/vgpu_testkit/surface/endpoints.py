"""Extracts what the services serve: metrics, HTTP routes and RPCs."""

from __future__ import annotations

import ast
import importlib
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from google.protobuf.descriptor_pb2 import DescriptorProto, FieldDescriptorProto, FileDescriptorSet

from vgpu_monitor.metrics import make_registry
from vgpu_state import usage
from vgpu_testkit.surface import source

SERVICES = {
    "controller": "vgpu_controller",
    "device-plugin": "vgpu_device",
    "dra-plugin": "vgpu_dra",
    "monitor": "vgpu_monitor",
    "nri-plugin": "vgpu_nri",
    "registry": "vgpu_registry",
    "webhook": "vgpu_webhook",
}


def metrics() -> Iterator[str]:
    """Metrics with their types and labels."""
    for name, kind, labels in _families():
        exported = f"{name}_total" if kind == "counter" else name
        yield f"{exported} {kind}"
        yield from (f"{exported} label {label}" for label in labels)


def routes() -> Iterator[str]:
    """HTTP routes, and the debug sockets below --run-dir that serve them."""
    for service, package in SERVICES.items():
        paths = [*source.dict_keys(source.definition("vgpu_daemon.http.endpoint:_pages")), *debug_pages(service)]
        if "usage.PATH:" in source.modules()[f"{package}.app"]:
            paths.append(usage.PATH)
        yield from (f"{service} GET {path}" for path in paths)
        config = object.__new__(importlib.import_module(f"{package}.config").Config)
        object.__setattr__(config, "run_dir", Path())
        yield f"{service} socket {config.debug_socket}"
    yield from (f"webhook POST /SECRET/{name}" for name in source.dict_keys(source.definition("vgpu_webhook.app:_judges")))
    for node in ast.walk(source.definition("vgpu_kubectl.features.ui.server")):
        match node:
            case ast.Compare(left=ast.Attribute(attr="path"), comparators=[ast.Constant(value=str(path))]):
                yield f"kubectl vgpu ui GET {path}"


def debug_pages(service: str) -> dict[str, ast.expr]:
    """The expression that serves each /debug route of the service."""
    for node in ast.walk(source.definition(f"{SERVICES[service]}.app")):
        match node:
            case (
                ast.keyword(arg="debug", value=ast.Dict() as pages)
                | ast.Assign(targets=[ast.Name(id="debug")], value=ast.Dict() as pages)
                | ast.FunctionDef(name="_debug", body=[*_, ast.Return(value=ast.Dict() as pages)])
            ):
                return {f"/debug/{ast.literal_eval(k)}": page for k, page in zip(pages.keys, pages.values, strict=True) if k}
    return {}


def rpcs() -> Iterator[str]:
    """RPCs, message fields and enum values, with their wire numbers."""
    for proto in source.ROOT.glob("shared/proto/protos/*/*.proto"):
        with tempfile.NamedTemporaryFile() as compiled:
            protoc = importlib.import_module("grpc_tools.protoc")  # not every Python has it
            assert protoc.main(["protoc", f"-I{proto.parent}", f"-o{compiled.name}", str(proto)]) == 0
            (file,) = FileDescriptorSet.FromString(compiled.read()).file
        entries = [entry for message in file.message_type for entry in _fields(message)]
        entries += [f"{enum.name}.{value.name} = {value.number}" for enum in file.enum_type for value in enum.value]
        for service in file.service:
            for rpc in service.method:
                response = "stream " * rpc.server_streaming + _short(rpc.output_type)
                entries.append(f"/{file.package}.{service.name}/{rpc.name}({_short(rpc.input_type)}) {response}")
        yield from (f"{proto.stem} {entry}" for entry in entries)


def _families() -> Iterator[tuple[str, str, list[str]]]:
    """The monitor's metrics come from its registry. The others come from the source: some are only registered at startup."""
    families: Any = make_registry(lambda: usage.NodeUsage(node="", gpus=(), containers=()), lambda: {"health": True}).collect()
    yield from ((family.name, family.type, family._labelnames) for family in families)
    for _, node in source.nodes("prometheus_client", ".gauge("):
        match node:
            case ast.Call(func=ast.Name(id=kind) | ast.Attribute(attr=kind), args=[ast.Constant(value=str(name)), *rest]):
                if kind.lower() in ("counter", "gauge", "histogram", "summary"):
                    labels = [
                        label
                        for argument in rest
                        if isinstance(argument, ast.List | ast.Tuple)
                        for label in ast.literal_eval(argument)
                    ]
                    yield name, kind.lower(), labels


def _fields(message: DescriptorProto) -> Iterator[str]:
    for field in message.field:
        kind = _short(field.type_name) or FieldDescriptorProto.Type.Name(field.type).removeprefix("TYPE_").lower()
        yield f"{message.name}.{field.name} = {field.number} {'repeated ' * (field.label == field.LABEL_REPEATED)}{kind}"
    yield from (f"{message.name}.{entry}" for nested in message.nested_type for entry in _fields(nested))
    yield from (f"{message.name}.{value.name} = {value.number}" for enum in message.enum_type for value in enum.value)


def _short(name: str) -> str:
    return name.rpartition(".")[2]
