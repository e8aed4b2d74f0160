"""With DOCS_URL, a release's alerts, chart and plugin link to the manual. Docker and syft are stand-ins here."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from vgpu_testkit.helm import helm

ROOT = Path(__file__).parents[2]
URL = "https://example.com/gpu/blob/v1.2.3"
OURS, FOREIGN = "see docs/use/why.md#selectors (docs/operate/alerts.md), not ", "docs/use/limits.md"
MESSAGE = OURS + FOREIGN
LINKED = f"see {URL}/docs/use/why.md#selectors ({URL}/docs/operate/alerts.md), not docs/use/limits.md"
PRINT = f"""
from vgpu_kubectl.markup import markup
from vgpu_kubectl.output.terminal import printing
message = markup({OURS!r}) + {FOREIGN!r}
printing.print_all(printing.Printer(), [message])
printing.print_stderr(message)
"""


def run(*command: str | Path, **variables: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, env=os.environ | variables, capture_output=True, text=True, check=False)


@pytest.mark.parametrize(("url", "printed"), [(f"{URL}/", LINKED), ("", MESSAGE)], ids=["address", "none"])
def test_plugin_prints_urls_if_it_was_built_with_an_address(tmp_path: Path, url: str, printed: str) -> None:
    shutil.copytree(ROOT / "tools/kubectl-vgpu/src/vgpu_kubectl", tmp_path / "vgpu_kubectl")
    run(ROOT / "deploy/set_docs_url.sh", tmp_path, DOCS_URL=url).check_returncode()

    done = run(sys.executable, "-c", PRINT, PYTHONPATH=str(tmp_path))

    assert (done.stdout, done.stderr) == (f"{printed}\n", f"{printed}\n")


@pytest.mark.parametrize("url", ["example.com/gpu", f"{URL}?a=1&b=2", f'{URL}"', f"{URL}%20a"])
def test_invalid_address_is_rejected(tmp_path: Path, url: str) -> None:
    done = run(ROOT / "deploy/set_docs_url.sh", tmp_path, DOCS_URL=url)

    assert (done.returncode, f"DOCS_URL '{url}' is invalid" in done.stderr) == (1, True)


@pytest.mark.render
@pytest.mark.parametrize(("url", "home"), [(URL, f"{URL}/README.md"), ("", None)], ids=["address", "none"])
def test_release_with_an_address_has_home_pages_and_a_url_for_each_alert(tmp_path: Path, url: str, home: str | None) -> None:
    docker = f'[ "$1" = save ] || exit 0; cd {tmp_path}; touch oci-layout; tar -cf "$3" oci-layout'
    for name, script in {"docker": docker, "syft": "true"}.items():
        (tmp_path / name).write_text(f"#!/bin/bash\n{script}\n")
        (tmp_path / name).chmod(0o755)
    deploy, dist = ROOT / "deploy", tmp_path / "dist"
    variables = {"PATH": f"{tmp_path}:{os.environ['PATH']}", "OVERLAYS": "device-plugin-only"}

    done = run("bash", deploy / "release.sh", dist, "", "7", ROOT / "Makefile", "1.2.3", DOCS_URL=url, **variables)

    assert done.returncode == 0, done.stderr
    chart = dist / "vgpu-1.2.3.tgz"
    assert yaml.safe_load(helm("show", "chart", chart)).get("home") == home
    assert yaml.safe_load((dist / "vgpu.yaml").read_text())["spec"].get("homepage") == home
    for rules in (
        helm("template", "vgpu", chart, "--namespace=gpu", "--kube-version=1.37.0", "--set=components.prometheus=true"),
        run("tar", "-xOf", dist / "manifests.tar.gz", "./vgpu/components/prometheus/alerts.yaml").stdout,
    ):
        pages = re.findall(r" runbook: (\S+)", rules)
        assert len(pages) == rules.count("- alert: ") > 0
        assert re.findall(r" runbook_url: (\S+)", rules) == [f"{URL}/{page}" for page in pages if url]
