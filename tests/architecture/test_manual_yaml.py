"""The manual's values render, and its kustomizations build. tests/cluster/test_manual_examples.py applies its manifests."""

import os
import re
import subprocess
from pathlib import Path

import pytest
import yaml

import vgpu_controller.config
from vgpu_device.settings.parse import parse_settings
from vgpu_dra.config import parse_config
from vgpu_dra.pools.policy import parse_configuration
from vgpu_testkit.dra.values import h100
from vgpu_testkit.examples import PAGES, ROOT, Kind, examples, parse_examples
from vgpu_testkit.helm import CHART, MAJORS, helm, parse_objects, template

pytestmark = pytest.mark.render

VALUES, KUSTOMIZATIONS = examples(Kind.VALUES), examples(Kind.KUSTOMIZATION)
KEYS = "|".join(yaml.safe_load((CHART / "values.yaml").read_text()))
# Every KEY=VALUE of our chart, after --set or in prose.
SETTINGS = sorted(
    {
        assignment
        for page in PAGES
        for assignment in re.findall(rf"(?<![\w./-])(?:{KEYS})(?:\.[\w-]+)*=[\w./-]*\w", page.read_text())
    }
    - {"components.NAME=true"}
)
# The verb and the values of each Helm command for our chart.
COMMANDS = sorted(
    {
        command
        for page in PAGES
        for command in re.findall(
            r"helm (install|upgrade) vgpu [^\n`]* --set (\S+=[\w.,=-]*\w)\s", page.read_text().replace("\\\n", "")
        )
    }
)
# What the text around a setting tells the reader to set too.
CONTEXT = {"simulatedGpus.": "components.simulated-gpus=true", "featureGates.DynamicMIG": "components.gpu-setup=true"}
CONTEXT |= {"components.node-hints": "packing.enabled=true", "prometheus.labels": "components.prometheus=true"}


def test_every_yaml_block_is_classified() -> None:
    assert [example.kind for example in parse_examples("page", "```yaml\nfeatureGate: {}\n```")] == [Kind.UNKNOWN]
    assert examples(Kind.UNKNOWN) == {}, "add the block's keys to vgpu_testkit.examples"
    assert [place.partition(":")[0] for place in examples(Kind.OTHER_CHART)] == ["docs/operate/autoscaling.md"]


@pytest.mark.parametrize("major", MAJORS)
@pytest.mark.parametrize("place", VALUES)
def test_values_render(place: str, major: int) -> None:
    (values,) = VALUES[place]

    assert "DaemonSet/vgpu-manager" in template(values, major=major)


@pytest.mark.parametrize("setting", SETTINGS)
def test_a_setting_renders(setting: str) -> None:
    context = [f"--set={other}" for prefix, other in CONTEXT.items() if setting.startswith(prefix)]

    assert "kind: DaemonSet" in helm("template", "vgpu", CHART, "--kube-version=1.37.2", f"--set={setting}", *context)


@pytest.mark.parametrize(("verb", "values"), COMMANDS)
def test_a_helm_command_renders_alone_or_on_the_recommended_installation(verb: str, values: str) -> None:
    installed = ["--set=platform=generic,sharesOnly=true"] if verb == "upgrade" else []

    assert ("install", "platform=generic,sharesOnly=true") in COMMANDS
    assert "kind: DaemonSet" in helm("template", "vgpu", CHART, "--kube-version=1.37.2", *installed, f"--set={values}")


@pytest.mark.parametrize("place", KUSTOMIZATIONS)
def test_a_kustomization_builds(place: str, tmp_path: Path) -> None:
    (fields,), ((site,),) = KUSTOMIZATIONS[place], examples(Kind.SITE_SETTINGS).values()
    text = yaml.safe_dump({"resources": ["vgpu/overlays/production"], **fields})
    root = os.path.relpath(ROOT / "deploy/kustomize", tmp_path)
    (tmp_path / "kustomization.yaml").write_text(re.sub(r"(?m)^- (vgpu|\.\./deploy/kustomize)/", f"- {root}/", text))
    (tmp_path / "site.yaml").write_text(yaml.safe_dump(site))

    done = subprocess.run([ROOT / "deploy/render.sh", tmp_path], capture_output=True, text=True, check=False)

    assert done.returncode == 0, done.stderr
    assert "DaemonSet/vgpu-manager" in parse_objects(done.stdout)


def test_the_autoscaling_example_configures_the_controller() -> None:
    ((values,),) = [block for place, block in VALUES.items() if place.startswith("docs/operate/autoscaling.md")]

    objects = template(values)

    (container,) = objects["Deployment/vgpu-controller"]["spec"]["template"]["spec"]["containers"]
    config = vgpu_controller.config.parse_config([], {entry["name"]: entry.get("value", "") for entry in container["env"]})
    assert (config.has_placeholders, config.autoscaled_gpu_bytes) == (True, h100(0).allocatable_bytes)
    assert "MutatingAdmissionPolicy/vgpu-manager-nodeclaims" in objects


def test_the_plugins_accept_the_configurations_of_node_pools() -> None:
    flags = parse_config(["--feature-gates=DriverMemoryLimits=true"], {}).offer
    readers = {
        "vgpu-dra-plugin": lambda text: parse_configuration(text.encode(), flags=flags),
        "vgpu-device-plugin": lambda text: parse_settings([], {}, text.encode()),
    }
    maps = [manifest for block in examples(Kind.MANIFESTS).values() for manifest in block if manifest["kind"] == "ConfigMap"]

    parsed = [readers[config_map["metadata"]["name"]](text) for config_map in maps for text in config_map["data"].values()]

    assert len(parsed) >= 5


def test_the_manual_sets_feature_gates_only_in_the_variable_that_no_component_sets() -> None:
    named = set(re.findall(r"\w+_GATES", str([VALUES, KUSTOMIZATIONS])))
    of_components = [path for path in ROOT.glob("deploy/kustomize/**/*.yaml") if "name: EXTRA_FEATURE_GATES" in path.read_text()]

    assert named == {"EXTRA_FEATURE_GATES"}
    assert of_components == [ROOT / "deploy/kustomize/base/daemonset.yaml"]
