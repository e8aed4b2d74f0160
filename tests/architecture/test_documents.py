"""The manual agrees with the code: references are complete, links resolve, and its commands are tested."""

import ast
import importlib.util
import os
import re
import runpy
import subprocess
from functools import cache
from pathlib import Path

import pytest
import yaml

from vgpu_daemon import options
from vgpu_daemon.options import Option
from vgpu_device.settings.command_line import describe_flags
from vgpu_dra.events.documents import Reason
from vgpu_dra.feature_gates import FeatureGates
from vgpu_gpus.health import taints
from vgpu_gpus.process_view import DRIVER_ADVICE
from vgpu_kube.scheduling import holds
from vgpu_kubectl.completion import known_options
from vgpu_kubectl.model.installed.workloads import OPEN_PORTS
from vgpu_testkit import examples, manual
from vgpu_testkit.surface import endpoints

ROOT = Path(__file__).parents[2]
KUSTOMIZE = ROOT / "deploy/kustomize"
_PAGES = sorted([*ROOT.glob("*.md"), *ROOT.glob("docs/**/*.md"), ROOT / "benchmarks/README.md"])
DOCUMENTS = {str(path.relative_to(ROOT)): path.read_text() for path in _PAGES}
_OF_TODAY = [name for name in DOCUMENTS if name != "CHANGELOG.md"]  # which also names what was removed

# Messages of Kubernetes, containerd and NVIDIA's tools.
_FOREIGN_MESSAGES = {
    "cannot allocate all claims",
    "DRA driver manager.nvidia.com is not registered",
    "Driver Not Loaded",
    "endpoint not found in cache for a registered resource",
    "failed calling webhook",
    "failed startup probe",
    "failed to synchronize plugin with split messages",
    "FailedPrepareDynamicResources",
    "ImagePullBackOff",
    "Insufficient manager.nvidia.com/memory",
    "Insufficient nvidia.com/gpu",
    "Insufficient Permissions",
    'no runtime for "nvidia" is configured',
    "UnexpectedAdmissionError",
    "Unknown Error",
    "unresolvable CDI devices",
}

_kubectl_options = cache(known_options)


@cache
def _syntax() -> list[ast.AST]:
    """The calls, strings and expression statements of the services."""
    paths = [*ROOT.glob("services/*/src/**/*.py"), *ROOT.glob("shared/*/src/**/*.py")]
    nodes = (node for path in paths if "_gen" not in path.parts for node in ast.walk(ast.parse(path.read_text())))
    return [node for node in nodes if isinstance(node, ast.Call | ast.Constant | ast.JoinedStr | ast.TemplateStr | ast.Expr)]


def _rows(page: str) -> list[list[str]]:
    return [[cell.strip() for cell in line.split("|")[1:-1]] for line in DOCUMENTS[page].splitlines() if line.startswith("| ")]


def _quoted(text: str) -> set[str]:
    return set(re.findall(r"`([^`]+)`", text))


def _keys(page: str) -> set[str]:
    """The code spans in the first column of the page's tables."""
    return {key for row in _rows(page) for key in _quoted(row[0])}


def _prose(page: str) -> str:
    return re.sub(r"```.*?```", "", DOCUMENTS[page], flags=re.S)


def _links(page: str) -> set[str]:
    """The targets of the page's links and images, from the repository root."""
    links = re.findall(r"\]\(([^):]+)\)", _prose(page)) + re.findall(r'<img src="([^":]+)"', _prose(page))
    return {page + link if link.startswith("#") else os.path.normpath(Path(page).parent / link) for link in links}


def _resolves(target: str) -> bool:
    path, _, anchor = target.partition("#")
    if not anchor:
        return (ROOT / path).exists()
    headings = re.findall(r"^#+ (.*)", _prose(path), re.M) if path in DOCUMENTS else []
    return anchor in {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings}


def test_flag_reference_is_up_to_date() -> None:
    generated = runpy.run_path(str(ROOT / "docs/generate.py"))["flags_page"]()

    assert DOCUMENTS["docs/reference/flags.md"] == generated, "run `make docs`"
    assert [flag for flag, _, services, *_ in _rows("docs/reference/flags.md") if not services] == []


def test_metric_reference_is_up_to_date() -> None:
    generated = runpy.run_path(str(ROOT / "docs/generate.py"))["metrics_page"]()

    assert DOCUMENTS["docs/reference/metrics.md"] == generated, "run `make docs`"


def test_metric_reference_has_every_metric_with_its_type_and_labels() -> None:
    gpu = {"node", "gpu", "uuid", "model"}
    short = {"*GPU*": gpu, "*Container*": gpu | {"namespace", "pod", "container", "claim", "device"}}
    rows = [row for row in _rows("docs/reference/metrics.md") if row[0] != "Metric"]
    types = {f"{name.strip('`')} {kind}" for name, kind, _, _ in rows}
    labels = {
        f"{name.strip('`')} label {label}"
        for name, _, cell, _ in rows
        for label in short.get(cell.partition(",")[0], set()) | _quoted(cell)
    }

    assert "vgpu_container_at_limit_seconds_total counter" in types
    assert types | labels == set(endpoints.metrics()), "docs/generate.py must find each metric"


@pytest.mark.parametrize("name", _OF_TODAY)
def test_no_document_names_a_metric_that_is_not_there(name: str) -> None:
    prefixes = "device_plugin|dra|nri|registr|pid|gpu|container|webhook|monitor"
    named = set(re.findall(rf"`(vgpu_(?:{prefixes})[a-z_]*_[a-z_]+)`", DOCUMENTS[name]))

    assert named - _keys("docs/reference/metrics.md") == set()


def test_event_reference_has_every_reason() -> None:
    assert _keys("docs/reference/events.md") == {str(reason) for reason in Reason} | {
        *(holds.REASON_PREEMPTED, holds.REASON_PREEMPTING, holds.REASON_NOT_PREEMPTING, "VgpuNoNodeRequested")
    }, "give each reason a row in docs/reference/events.md"


def test_component_reference_has_every_component_and_overlay() -> None:
    files = [*KUSTOMIZE.glob("components/*/kustomization.yaml"), *KUSTOMIZE.glob("overlays/*/kustomization.yaml")]

    assert _keys("docs/reference/components.md") == {str(file.parent.relative_to(KUSTOMIZE)) for file in files}


def test_feature_gate_reference_has_every_gate_with_its_default() -> None:
    section = DOCUMENTS["docs/reference/flags.md"].partition("## Feature gates")[2]
    listed = {gate: default == "true" for gate, default in re.findall(r"(\w+)(?: \| |=)(true|false)\b", section)}

    assert listed == FeatureGates().states()


def test_kubectl_page_has_every_command() -> None:
    assert {key.split()[2] for key in _keys("docs/use/kubectl-vgpu.md")} == set(_kubectl_options())


def test_each_alert_links_to_a_runbook_with_its_severity() -> None:
    (group,) = yaml.safe_load((KUSTOMIZE / "components/prometheus/alerts.yaml").read_text())["spec"]["groups"]
    alerts = [(r["alert"], r["labels"]["severity"], r["annotations"]["runbook"]) for r in group["rules"] if "alert" in r]
    page = "docs/operate/alerts.md"
    runbooks = re.findall(r"^## (\w+)\n\n(\w+)", DOCUMENTS[page], re.M)

    assert alerts == [(name, severity.lower(), f"{page}#{name.lower()}") for name, severity in runbooks]


def test_health_page_has_every_taint() -> None:
    assert {key for key in _keys("docs/operate/gpu-health.md") if key.startswith("manager.nvidia.com/")} == set(taints.KEYS)


def test_every_platform_has_one_of_the_three_statuses() -> None:
    statuses = {row[1] for row in _rows("docs/reference/compatibility.md") if len(row) == 3 and row[0] != "Platform"}

    assert statuses == {"Tested", "Read in sources only", "Not supported"}


def test_troubleshooting_and_runbooks_quote_messages_as_the_code_has_them() -> None:
    """An ellipsis stands for a value in an f-string. Docstrings and comments do not count."""
    docstrings = {node.value for node in _syntax() if isinstance(node, ast.Expr)}
    strings = [
        node for node in _syntax() if isinstance(node, ast.Constant | ast.JoinedStr | ast.TemplateStr) and node not in docstrings
    ]
    parts = [node.values if not isinstance(node, ast.Constant) else [node] for node in strings]
    messages = ["".join(str(part.value) if isinstance(part, ast.Constant) else "…" for part in pieces) for pieces in parts]
    names = [name for file in KUSTOMIZE.glob("**/*.yaml") for name in re.findall(r"name: (\S+)", file.read_text())]
    preflight = [file.read_text() for file in ROOT.glob("deploy/helm/vgpu/templates/_preflight*.tpl")]
    known = "\n".join([*messages, *names, *preflight])
    quoted = _keys("docs/operate/troubleshooting.md") | set(re.findall(r'log for "(.*?)"', DOCUMENTS["docs/operate/alerts.md"]))

    assert quoted > _FOREIGN_MESSAGES
    assert {message for message in quoted - _FOREIGN_MESSAGES if message not in known} == set(), "quote the code's words"


@pytest.mark.parametrize("name", DOCUMENTS)
def test_every_link_and_anchor_resolves(name: str) -> None:
    assert {link for link in _links(name) if not _resolves(link)} == set(), "correct the link"


def test_pages_named_in_source_manifests_and_alerts_exist() -> None:
    pattern = r"(^|[^/A-Za-z_])(docs/[a-z/-]+|[A-Z]+)\.md(#[a-z0-9-]+)?"
    found = subprocess.check_output(["git", "grep", "--untracked", "-IoE", pattern], cwd=ROOT, text=True)
    named = set(re.findall(r"^(.*?):[^A-Za-z]?(.*)$", found, re.M))
    foreign = {"PROTOCOL.md"}  # of ttrpc

    assert len(named) > 50
    assert {(file, page) for file, page in named if page not in foreign and not _resolves(page)} == set()


def test_the_requirements_have_the_drivers_and_ports_that_the_messages_advise() -> None:
    drivers, ports = re.search(r"[\d., ]{20,}\d", DRIVER_ADVICE), re.search(r"\d+-\d+", OPEN_PORTS)
    page = " ".join(DOCUMENTS["docs/operate/requirements.md"].split())

    assert drivers[0] in page
    assert f"| {ports[0]} |" in page
    assert " or".join(drivers[0].rsplit(",", 1)) in " ".join(DOCUMENTS["README.md"].split())


def test_readme_links_the_index_which_lists_every_page_for_users() -> None:
    for_users = {page for page in DOCUMENTS if page.startswith("docs/") and not page.startswith("docs/dev/")}
    listed = _links("docs/README.md")

    assert "docs/README.md" in _links("README.md")
    assert for_users - listed == {"docs/README.md"}, "give the page a line in docs/README.md"


def test_every_page_is_within_two_clicks_of_the_index() -> None:
    reached = {"docs/README.md"}
    for _ in range(2):
        reached |= {link.partition("#")[0] for page in reached & DOCUMENTS.keys() for link in _links(page)}

    assert DOCUMENTS.keys() - reached <= {"README.md"}, "link the page from docs/README.md or from a page that it lists"


def test_every_documented_command_runs_on_the_cluster_or_has_a_reason_not_to() -> None:
    pages = DOCUMENTS.keys() - set(manual.ONE_NODE_PAGES)
    documented = {command for page in pages for step in manual.steps_of(page) for command in step.commands}
    run = {command for step in manual.steps_in_order() for command in step.commands}

    assert documented == run | manual.NOT_RUN.keys(), "NOT_RUN in vgpu_testkit/manual.py must say which test runs the command"


def test_every_block_of_commands_stops_at_its_first_failure() -> None:
    """A shell runs each pasted line, whatever the one before returned. By default, zsh also passes a comment as arguments."""
    blocks = [(page.name, lines) for page in examples.PAGES for lines in manual.command_blocks(page.read_text())]

    assert len(blocks) > 30
    assert [(page, line) for page, lines in blocks for line in lines[:-1] if not line.endswith("&&")] == []
    assert [(page, line) for page, lines in blocks for line in lines if " # " in line] == []


def test_a_helm_command_that_changes_a_value_keeps_the_installed_version() -> None:
    command = re.compile(r"helm upgrade vgpu (\S+)[^\n`]* --(?:set|values)")
    pages = DOCUMENTS.keys() - {"docs/operate/upgrade.md"}
    charts = [(page, chart) for page in pages for chart in command.findall(DOCUMENTS[page].replace("\\\n", ""))]

    assert charts != []
    assert [page for page, chart in charts if chart.startswith("oci://")] == [], "write CHART, as docs/operate/helm.md does"


def test_every_flag_that_a_document_gives_to_a_service_exists() -> None:
    known = {f"--{option.name}" for option in vars(options).values() if isinstance(option, Option)}
    known |= set(re.findall(r"--[a-z-]+", describe_flags()))
    services = "|".join(folder.name for folder in (ROOT / "services").iterdir())
    given = _flags_in(rf"extraArgs: .*|(?<![\w-])(?:{services})(?:'s)?(?: flags?| with)?\s`?--[^`\n]*")

    assert given != set()
    assert {(page, flag) for page, flag in given if flag not in known} == set()


def test_every_flag_that_a_document_gives_to_the_plugin_exists() -> None:
    given = {command: _flags_in(rf"kubectl[ -]vgpu {command}\b[^`|&\n]*") for command in _kubectl_options()}

    assert any(given.values())
    for command, known in _kubectl_options().items():
        assert {(page, flag) for page, flag in given[command] if flag not in known} == set(), command


def _flags_in(pattern: str) -> set[tuple[str, str]]:
    """Returns each flag in a match of the pattern, with its page."""
    matches = [(page, match) for page, text in DOCUMENTS.items() for match in re.findall(pattern, text.replace("\\\n", ""))]
    return {(page, flag) for page, match in matches for flag in re.findall(r"(?<![\w-])--[a-z][a-z-]+", match)}


def test_every_home_of_a_rule_is_a_module() -> None:
    table = DOCUMENTS["docs/dev/rules.md"]
    homes = {package for named in re.findall(r"`(vgpu_[a-z_.{},]+)`", table) for package in _spelled_out(named)}

    assert len(homes) > 10
    assert {home for home in homes if importlib.util.find_spec(home) is None} == set()


def _spelled_out(name: str) -> list[str]:
    """Expands `a.{b,c}` to a.b and a.c."""
    before, brace, after = name.partition("{")
    return [before + suffix for suffix in after.removesuffix("}").split(",")] if brace else [name]


@pytest.mark.parametrize("name", DOCUMENTS)
def test_every_file_that_a_document_names_is_there(name: str) -> None:
    paths = set(re.findall(r"`((?:deploy|examples|benchmarks|components|overlays|tests)/[\w./-]+)`", DOCUMENTS[name]))

    assert {path for path in paths if not any((place / path).exists() for place in (ROOT, KUSTOMIZE))} == set()


@pytest.mark.parametrize("name", _OF_TODAY)
def test_every_make_target_that_a_document_names_is_there(name: str) -> None:
    targets = set(re.findall(r"^([a-z-]+):", (ROOT / "Makefile").read_text(), re.M))
    named = {word for words in re.findall(r"`?make ([a-z-]+(?: [a-z-]+)*)`", DOCUMENTS[name]) for word in words.split()}

    assert named - targets == set()


def test_images_of_examples_name_their_registry() -> None:
    """CRI-O rejects a short name that more than one of its registries could have."""
    manifests = [path.read_text() for folder in ("examples", "recipes") for path in (ROOT / folder).rglob("*.yaml")]
    images = {image for text in (*manifests, *DOCUMENTS.values()) for image in re.findall(r"(?m)^[ -]+image: (\w\S+)", text)}

    assert "docker.io/library/python:3.14-slim" in images
    assert {image for image in images if not re.match(r"[\w-]+\.[\w.:-]+/", image)} == set()
