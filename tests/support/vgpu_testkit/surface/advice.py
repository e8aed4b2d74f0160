"""Extracts the product's messages, and finds the names in them that do not exist.

A message is any string of several words, so a new one needs no registration. A flag belongs to the command that precedes it,
to the program in "PROGRAM's --flag", or else to the program that prints the message.
"""

import ast
import importlib
import json
import re
from collections import defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import cache
from typing import Any

import yaml

from vgpu_kubectl.model.messages import explanation
from vgpu_kubectl.output.prose import as_text
from vgpu_kubectl.parser import cluster_parser, node_parser
from vgpu_state.objects import messages as shared
from vgpu_testkit.surface import inputs, source

VALUE = "…"
"""Stands for a part of a message that is known only at run time."""
KUBERNETES_GATE = r"(?:DRA|SchedulerPre)[A-Z]\w+"

_KUSTOMIZE, _CHART = source.ROOT / "deploy/kustomize", source.ROOT / "deploy/helm/vgpu"
_FLAG = r"(?<![\w-])--[a-z][a-z0-9-]*"
_PROGRAMS = (
    "kubectl vgpu|vgpuctl|kubectl|helm|nvidia-ctk|nvidia-smi|nvidia-modprobe|systemctl|chcon|chmod|python3|kubelet(?='s --)"
)
# A command ends with its code span, its clause or its line.
_COMMAND = re.compile(rf"(?<![\w/.-])({_PROGRAMS})(?:'s(?= --))?(?![\w'/.-])((?:(?!, |: |\. | \(| and | or )[^`;\n])*)")
# The engines whose flags `kubectl vgpu why` recommends. They need a GPU, so no test can ask them for their flags.
_ENGINES = ("vLLM", "SGLang", "llama.cpp", "trtllm-serve", "trtllm-build")
# The programs that can print the messages of a package. Any service can print those of the shared packages.
_PRINTED_BY = {
    "vgpu_dra.driver_upgrade": "vgpu-(driver-upgrade|dra-plugin)",
    "vgpu_gpu_setup": "vgpu-(gpu-setup|dra-plugin)",
    "vgpu_hardware_check": "vgpu-demo",
    "vgpu_selftest": "vgpu-dra-plugin",
    "vgpu_dra": "vgpu-dra-plugin",
    "vgpu_mps": "vgpu-(mps|device-plugin)",
    "vgpu_controller": "vgpu-controller",
    "vgpu_device": "vgpu-device-plugin",
    "vgpu_monitor": "vgpu-monitor",
    "vgpu_nri": "vgpu-nri-plugin",
    "vgpu_registry": "vgpu-registry",
    "vgpu_webhook": "vgpu-webhook",
    "vgpu_kubectl.sources.node": "vgpuctl",
    "vgpu_kubectl.explain.unscheduled": "kubectl vgpu why",
    **{f"vgpu_kubectl.commands.{name}": f"kubectl vgpu {name}" for name in cluster_parser().get_default("commands")},
    **dict.fromkeys(("vgpu_kubectl.commands.resize", "vgpu_kubectl.extensions"), "kubectl vgpu (resize|attach|detach)"),
    "vgpu_kubectl": "kubectl vgpu|vgpuctl",
    "vgpu_": "vgpu-",
    "deploy/helm": "helm",
    "simulator/src/vgpu_demo": "vgpu-demo",
}


@dataclass(frozen=True, slots=True)
class Message:
    """A message for users. `origin` is a module's name, or a file's path from the repository root."""

    origin: str
    text: str


@cache
def messages() -> tuple[Message, ...]:
    """Those of the Python code, the manifests, the chart and the web page."""
    found = [*_of_modules(), *_of_manifests(), *_of_chart(), *_of_page()]
    return tuple(message for message in found if " " in message.text.strip())


def commands(program: str) -> set[tuple[str, ...]]:
    """The arguments with which messages recommend another project's program. Prose can follow them."""
    found = (match for message in messages() for match in _COMMAND.finditer(message.text) if match[1] == program)
    return {tuple(stage.split()) for match in found for stage in match[2].split(f" | {program} ") if stage.strip()}


def undocumented_flags(arguments: tuple[str, ...], usage: str) -> list[str]:
    """The flags among the arguments that a program's help text lacks."""
    flags = [word.partition("=")[0].rstrip(").") for word in arguments if re.match(r"--?[a-zA-Z]", word)]
    return [flag for flag in flags if not re.search(rf"(?<![\w-]){re.escape(flag)}(?![\w-])", usage)]


def errors(message: Message) -> list[str]:
    """What the message names, and does not exist."""
    found = [*_command_errors(message.text), *_flag_errors(message)]
    for kind, (pattern, exists) in _NAMES.items():
        found += [f"no {kind} {name}" for name in re.findall(pattern, message.text) if VALUE not in name and not exists(name)]
    if message.origin.startswith("deploy/helm"):
        found += [f"no Helm value {name}" for name in re.findall(r"\bset ([\w.-]+)=", message.text) if not _is_value(name)]
    lacking = re.findall(r"\b(?:adds?|remove) (components/[\w-]+)(?![\w-]| \(Helm: )", message.text)
    return list(dict.fromkeys([*found, *(f"{name} lacks its Helm value: append (Helm: VALUE=...)" for name in lacking)]))


def _of_modules() -> Iterator[Message]:
    extra = [*source.ROOT.glob("tools/*/*.py"), *_CHART.glob("files/*.py"), *source.ROOT.glob("simulator/src/vgpu_demo/**/*.py")]
    for module, text in (source.modules() | {str(file.relative_to(source.ROOT)): file.read_text() for file in extra}).items():
        yield from (Message(module, text_found) for text_found in strings(module, ast.parse(text)))


def strings(module: str, node: ast.AST) -> Iterator[str]:
    """The strings below a node, without docstrings and patterns. In f-strings, the module's constants have their values."""
    match node:
        case ast.Expr(value=ast.Constant()) | ast.Call(func=ast.Attribute(value=ast.Name(id="re"))):
            return
        case ast.Constant(value=str(text)):
            yield text
        case ast.Call(func=ast.Name(id="add_component" | "remove_component" as function), args=[ast.Constant(value=str(name))]):
            yield as_text(getattr(explanation, function)(name))
        case ast.Call(func=ast.Name(id="AddComponent"), args=[ast.Constant(), *_] as arguments):
            yield as_text(explanation.from_message(shared.Message(shared.AddComponent(*map(ast.literal_eval, arguments)))))
        case ast.JoinedStr(values=parts) | ast.TemplateStr(values=parts):
            yield "".join(str(part.value) if isinstance(part, ast.Constant) else _filled(module, part.value) for part in parts)
            yield from (text for part in parts if not isinstance(part, ast.Constant) for text in strings(module, part))
        case _:
            yield from (text for child in ast.iter_child_nodes(node) for text in strings(module, child))


def _filled(module: str, expression: ast.expr) -> str:
    name = re.sub(r"^Link\((.*)\)$", r"\1", ast.unparse(expression))
    if not re.fullmatch(r"(\w+\.)*[A-Z_][A-Z_0-9]+", name) or module not in source.modules():
        return VALUE
    value: Any = importlib.import_module(module)
    for part in name.split("."):
        value = getattr(value, part, None)
    return value if isinstance(value, str) else VALUE


def _of_manifests() -> Iterator[Message]:
    for path in (*_KUSTOMIZE.rglob("*.yaml"), *_KUSTOMIZE.rglob("*.json")):
        for document in yaml.load_all(path.read_text(), yaml.CSafeLoader):
            yield from (Message(str(path.relative_to(source.ROOT)), text) for text in _scalars(document))


def _scalars(value: Any) -> Iterator[str]:
    if isinstance(value, dict):
        yield from _scalars([item for key, item in value.items() if key not in ("command", "args")])
    elif isinstance(value, list):
        yield from (text for item in value for text in _scalars(item))
    elif isinstance(value, str):
        yield value


def _of_chart() -> Iterator[Message]:
    for path in (file for file in (_CHART / "templates").rglob("*") if file.is_file()):
        origin, text = str(path.relative_to(source.ROOT)), re.sub(r"/\*.*?\*/", "", path.read_text(), flags=re.S)
        yield from (Message(origin, re.sub(r"%[svqd]", VALUE, literal)) for literal in re.findall(r'"((?:[^"\\\n]|\\.)*)"', text))
        if path.name == "NOTES.txt":
            yield from (Message(origin, line) for line in re.sub(r"\{\{.*?\}\}", VALUE, text).splitlines())


def _of_page() -> Iterator[Message]:
    for path in source.ROOT.glob("tools/*/src/*/commands/ui/page/**/*"):
        pattern = {".js": r"'([^'\n]*)'|`([^`\n]*)`", ".html": r">([^<]+)<()"}.get(path.suffix)
        if not pattern:
            continue
        for groups in re.findall(pattern, path.read_text()):
            yield Message("vgpu_kubectl.commands.ui.page", re.sub(r"\$\{.*?\}", VALUE, "".join(groups)))


def _command_errors(text: str) -> Iterator[str]:
    for program, rest in _COMMAND.findall(text):
        subcommand = re.match(r" ([a-z][a-z-]*)", rest)
        if program not in ("kubectl vgpu", "vgpuctl") or not subcommand:
            continue
        command = f"{program} {subcommand[1]}"
        if command in _flags():
            yield from (f"no flag {flag} of {command}" for flag in undocumented_flags(rest.split(), " ".join(_flags()[command])))
        elif subcommand[1] not in ("cannot", "needs"):  # the program is the subject of a sentence
            yield f"no command {command}"


def _flag_errors(message: Message) -> Iterator[str]:
    printer = next((command for package, command in _PRINTED_BY.items() if message.origin.startswith(package)), "no program")
    pattern = rf"(?:([\w.-]+)'s )?({_FLAG}|(?<=use )-[a-zA-Z]\b)(?![\w{VALUE}-])"
    for owner, flag in re.findall(pattern, _COMMAND.sub("", message.text)):
        program = f"vgpu-{owner}" if owner else printer
        if owner in _ENGINES:
            continue
        if program != "helm" and not any(flag in flags for name, flags in _flags().items() if re.match(program, name)):
            yield f"no flag {flag} of {program}"


@cache
def _flags() -> dict[str, set[str]]:
    """By service or subcommand."""
    found: defaultdict[str, set[str]] = defaultdict(lambda: {"--help"})
    for program, flag, *_ in map(str.split, inputs.flags()):
        found[program].add(flag)
    demo = "".join(file.read_text() for file in source.ROOT.glob("simulator/src/vgpu_demo/**/*.py"))
    found["vgpu-demo"].update(re.findall(r'add_argument\(\s*"(--[\w-]+)"', demo))
    for parser in (cluster_parser(), node_parser()):
        found |= {command.prog: set(command._option_string_actions) for command in parser.get_default("commands").values()}
    return dict(found)


@cache
def _variables() -> set[str]:
    """Also those that the code has as a whole string: it sets them for other programs, or reads them."""
    literals = (word for text in source.modules().values() for word in re.findall(r'"([A-Z][A-Z_]+)"', text))
    return {*literals, *(word for line in (*inputs.flags(), *inputs.variables()) for word in line.split())}


@cache
def _schema() -> dict[str, Any]:
    return dict(json.loads((_CHART / "values.schema.json").read_text()))


def _is_value(path: str) -> bool:
    """values.yaml has every value, apart from those that all services take."""
    if path.startswith("featureGates."):  # values.yaml has no keys in this map
        return _is_gate(path.removeprefix("featureGates."))
    value = _values()
    for key in path.rstrip(".").split("."):
        if not isinstance(value, dict) or key not in value:
            return key in _schema()["definitions"]["service"]["properties"]
        value = value[key]
    return True


@cache
def _values() -> Any:
    return yaml.safe_load((_CHART / "values.yaml").read_text())


def _is_page(target: str) -> bool:
    path, _, anchor = target.partition("#")
    if not (source.ROOT / path).is_file():
        return False
    headings = re.findall(r"^#+ (.*)", (source.ROOT / path).read_text(), re.M)
    return not anchor or anchor in {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings}


def _is_gate(name: str) -> bool:
    """Kubernetes' gates are checked against its API server, in tests/cluster."""
    return bool(re.fullmatch(KUBERNETES_GATE, name)) or any(gate.startswith(f"{name}=") for gate in inputs.feature_gates())


def _is_class(name: str) -> bool:
    return any(
        re.search(rf"kind: DeviceClass\nmetadata:\n  name: {name}\n", file.read_text()) for file in _KUSTOMIZE.rglob("*.yaml")
    )


_NAMES: dict[str, tuple[str, Callable[[str], bool]]] = {
    "component": (rf"(?<![\w/])((?:components|overlays)/[\w{VALUE}-]+)", lambda name: (_KUSTOMIZE / name).is_dir()),
    "Helm value": (rf"(?:Helm: |Helm value |--set[ =]|\b(?=components\.\w))([\w.{VALUE}-]+)", _is_value),
    "variable": (rf"\b((?:KUBECTL_)?VGPU_[A-Z_{VALUE}]+)", lambda name: name in _variables()),
    "feature gate": (r"\bgate ([A-Z]\w+)", _is_gate),
    "page": (rf"\b(docs/[\w/-]+\.md(?:#[\w{VALUE}-]+)?)", _is_page),
    "device class": (r"(?:device class|DeviceClass|the class) (\w+-[\w-]+)", _is_class),
}
