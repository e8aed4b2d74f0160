"""What the last release's user docs show is in today's product, or the changelog has an upgrade step that names it.

The user docs are README, the manual without docs/dev, values.yaml, and the `--help` of the commands.
"""

import os
import re
import subprocess
import sys

import pytest
import yaml

from vgpu_testkit.compatibility import commits, release
from vgpu_testkit.surface import cluster, endpoints, inputs, manifests
from vgpu_testkit.surface.source import ROOT

_VALUES = "deploy/helm/vgpu/values.yaml"
_PRODUCT = ("deploy", "library", "services", "shared", "simulator", "tools")
_VARIABLE = r"\b[A-Z][A-Z0-9]*(_[A-Z0-9]+)+\b"
# The manual has these too, but they belong to other programs, to a recipe, or to a user's quota or configuration.
_FOREIGN_LABELS = re.compile(
    r"hami.io/(device-cordon|numa-alignment)|(limits|requests)\..*|manager.nvidia.com/gpu-memory"
    r"|nvidia.com/(gpu.deploy.(dra-driver|mig-manager)|gpu.present|gpu.shared|mig.config.state)"
)
# Runs under both versions.
_HELP = """
import argparse
from vgpu_kubectl.app import cluster_parser, node_parser

for parser in (cluster_parser(), node_parser()):
    for command in parser.get_default("commands").values():
        print(command.prog, command.prog, sep="|")
        for action in command._actions:
            for flag in action.option_strings if action.help != argparse.SUPPRESS else ():
                print(flag, f"{command.prog} {flag} default={action.default or ''}", sep="|")
"""


@pytest.fixture(scope="module")
def documented(tmp_path_factory):
    """By kind and entry, the name that an upgrade step must have. Entries are spelled as in `product`."""
    root = tmp_path_factory.mktemp("release")
    commits.unpack(release.COMMIT, root, "README.md", "docs", _VALUES, "shared", "tools")
    pages = {
        page.name: page.read_text() for page in (root / "README.md", *root.glob("docs/**/*.md")) if page.parent.name != "dev"
    }
    manual = "\n".join(pages.values())
    gates = re.findall(r"(\w+)(?: \| |=)(true|false)\b", pages["flags.md"].partition("## Feature gates")[2])
    alerts = re.findall(r"(?m)^## (\w+)\n\n(\w+)", pages["alerts.md"])
    variables = {match[0] for match in re.finditer(_VARIABLE, manual)} & _variables(release.COMMIT)  # others are not ours
    labels = re.findall(rf"(?<![\w/.-]){cluster.QUALIFIED.pattern}(?![\w*…<-])", manual)
    return {
        "flag": dict(_flags(pages["flags.md"])),
        "variable": {name: name for name in variables},
        "feature gate": {f"{gate}={default}": gate for gate, default in gates},
        "command": _commands(*root.glob("*/*/src")),
        "value": dict(_values(yaml.safe_load((root / _VALUES).read_text()))),
        "component": {folder: folder.partition("/")[2] for folder in _keys(pages["components.md"])},
        "metric": dict(_metrics(pages["metrics.md"])),
        "alert": {f"alert {name} severity={severity.lower()}": name for name, severity in alerts},
        "Event reason": {reason: reason for reason in _keys(pages["events.md"])},
        "label": {name: name for name in labels if not _FOREIGN_LABELS.fullmatch(name)},
    }


@pytest.fixture(scope="module")
def product():
    attributes = re.findall(r"(?:attribute|capacity) (\S+)", "\n".join(cluster.devices()))
    qualified = cluster.QUALIFIED.findall("\n".join([*cluster.labels(), *cluster.taints()]))
    return {
        "flag": set(inputs.flags()),
        "variable": _variables("--untracked"),
        "feature gate": set(inputs.feature_gates()),
        "command": set(_commands()),
        "value": set(dict(_values(yaml.safe_load((ROOT / _VALUES).read_text())))),
        "component": set(manifests.components()),
        "metric": set(endpoints.metrics()),
        "alert": set(manifests.alerts()),
        "Event reason": set(cluster.events()),
        "label": {*qualified, *(f"manager.nvidia.com/{name}" for name in attributes)},
    }


def test_each_documented_name_exists_or_has_an_upgrade_step(documented, product):
    broken = _broken(documented, product, (ROOT / "CHANGELOG.md").read_text())

    assert broken == [], "\n".join(["restore these, or name them under Action required in CHANGELOG.md:", *broken])


@pytest.mark.parametrize(
    ("kind", "entry", "name"),
    [
        ("flag", 'vgpu-dra-plugin --gpu-poll VGPU_GPU_POLL default="10"', "--gpu-poll"),
        ("flag", 'vgpu-device-plugin --mig-strategy MIG_STRATEGY default="none"', "--mig-strategy"),
        ("variable", "EXTRA_FEATURE_GATES", "EXTRA_FEATURE_GATES"),
        ("feature gate", "GPUHotplug=false", "GPUHotplug"),
        ("command", "kubectl vgpu quiet", "kubectl vgpu quiet"),
        ("command", "kubectl vgpu resize --force default=", "--force"),
        ("value", "webhook.replicas default=2", "webhook.replicas"),
        ("component", "components/grafana", "grafana"),
        ("component", "overlays/k3s", "k3s"),
        ("metric", "vgpu_container_admin_access gauge", "vgpu_container_admin_access"),
        ("metric", "vgpu_container_admin_access label pod", "vgpu_container_admin_access"),
        ("alert", "alert VgpuClaimQuarantined severity=warning", "VgpuClaimQuarantined"),
        ("Event reason", "VgpuResized", "VgpuResized"),
        ("label", "manager.nvidia.com/gpu-policy", "manager.nvidia.com/gpu-policy"),
    ],
)
def test_removal_fails_until_an_upgrade_step_of_the_next_release_names_it(documented, kind, entry, name):
    without = {key: set(entries) - {entry} for key, entries in documented.items()}
    step = f"### Action required\n\n* Remove `{name}`.\n"
    elsewhere = f"## 2\n\n### Action required\n\n* Use `{name}-new`.\n\n### Fixed\n\n* `{name}`\n\n## 1\n\n{step}"

    assert _broken(documented, without, elsewhere) == [f"{kind}: {entry}"]
    assert _broken(documented, without, f"## 2\n\n{step}") == []


def test_changed_default_fails(documented):
    changed = {kind: {entry.replace(":9443", ":8443") for entry in entries} for kind, entries in documented.items()}

    assert _broken(documented, changed, "## 2\n") == ['flag: vgpu-webhook --webhook-listen VGPU_WEBHOOK_LISTEN default=":9443"']


def _broken(documented, product, changelog):
    steps = changelog.partition("## ")[2].partition("\n## ")[0].partition("### Action required")[2].partition("\n### ")[0]
    named = " ".join(re.findall(r"`[^`]+`", steps.replace("```", "`")))
    gone = [(kind, entry, name) for kind in documented for entry, name in documented[kind].items() if entry not in product[kind]]
    return sorted(
        f"{kind}: {entry}" for kind, entry, name in gone if not re.search(rf"(?<![\w-]){re.escape(name)}(?![\w-])", named)
    )


def _keys(page):
    """Returns the code spans in the first column of the page's tables."""
    return [key for cell in re.findall(r"(?m)^\| (.*?) \|", page) for key in re.findall(r"`([^`]+)`", cell)]


def _flags(page):
    for flag, variable, default, services in re.findall(r"(?m)^\| `(--\S+)`<br>`(\w+)` \| `?(.*?)`? \| (.*?) \|", page):
        yield from ((f'vgpu-{service} {flag} {variable} default="{default}"', flag) for service in services.split(", "))
    nvidia = re.sub(r"\n {8}", " ", re.sub(r"-\n {8}", "-", page))
    for flag, variable, default in re.findall(r"(?m)^  (--\S+) .*\[(\w+).*?(?:; default (.*))?\]$", nvidia):
        yield f'vgpu-device-plugin {flag} {variable} default="{default}"', flag


def _variables(where):
    """Returns the names in upper case that the product's files have. Templates and scripts read variables too."""
    search = ["git", "grep", "-hIoE", "-e", _VARIABLE, where, "--", *_PRODUCT, ":!*.md"]
    return set(subprocess.check_output(search, cwd=ROOT, text=True).split())


def _commands(*sources):
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(map(str, sources))}
    lines = subprocess.check_output([sys.executable, "-c", _HELP], env=environment, text=True).splitlines()
    return {entry: name for name, entry in (line.split("|") for line in lines)}


def _values(values, prefix=""):
    for key, value in values.items():
        is_map = isinstance(value, dict)
        yield f"{prefix}{key} default={'' if is_map else value or ''}", prefix + key
        if is_map:
            yield from _values(value, f"{prefix}{key}.")


def _metrics(page):
    for name, kind, cell in re.findall(r"(?m)^\| `(\w+)` \| (\w+) \| (.*?) \|", page):
        cell = cell.replace("*Container*", "*GPU* namespace pod container claim device").replace("*GPU*", "node gpu uuid model")
        yield f"{name} {kind}", name
        yield from ((f"{name} label {label}", name) for label in re.findall(r"\w+", cell))
