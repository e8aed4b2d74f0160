"""The Helm values for registries, digests and pull secrets."""

import re
import shutil
from pathlib import Path

import pytest

from vgpu_testkit.helm import CHART, Object, template

pytestmark = pytest.mark.render

DIGEST, OTHER_DIGEST = "sha256:" + "a" * 64, "sha256:" + "b" * 64


def _images(objects: Object) -> set[str]:
    specs = [
        manifest["spec"].get("template", manifest)["spec"]
        for manifest in objects.values()
        if re.match("Daemon|Deploy|Job|Pod$", manifest["kind"])
    ]
    return {container["image"] for spec in specs for container in (*spec.get("initContainers", ()), *spec["containers"])}


@pytest.mark.parametrize(("values", "image"), [({}, "vgpu-dra-plugin"), ({"devicePluginOnly": True}, "vgpu-device-plugin")])
def test_a_single_digest_pins_the_main_image(values: Object, image: str) -> None:
    images = _images(template(values | {"image": {"tag": "1", "digest": DIGEST}}))

    assert {reference for reference in images if "@" in reference or image in reference} == {f"{image}:1@{DIGEST}"}


def test_each_image_takes_its_own_digest() -> None:
    images = _images(template({"image": {"tag": "1", "digest": {"vgpu-webhook": DIGEST, "vgpu-kubectl": OTHER_DIGEST}}}))

    assert {reference for reference in images if "@" in reference} == {
        f"vgpu-webhook:1@{DIGEST}",
        f"vgpu-kubectl:1@{OTHER_DIGEST}",
    }


def test_the_global_registry_applies_to_every_image_that_has_none_of_its_own() -> None:
    mirror = {"global": {"imageRegistry": "mirror.example.com/gpu"}, "image": {"tag": "1"}}
    names = ("dra-plugin", "nri-plugin", "registry", "monitor", "webhook", "kubectl")

    assert _images(template(mirror)) == {f"mirror.example.com/gpu/vgpu-{name}:1" for name in names}
    assert "example.com/library:1" in _images(template(mirror | {"librarySet": {"image": "example.com/library:1"}}))
    own = {"image": {"registry": "example.com"}}
    assert template(mirror | own) == template(own)


def test_the_global_registry_replaces_that_of_a_published_chart(tmp_path: Path) -> None:
    chart = shutil.copytree(CHART, tmp_path / "vgpu")
    for file in (chart / "Chart.yaml", chart / "values.yaml"):  # as deploy/release.sh does
        file.write_text(re.sub(r'(?m)^(  (manager.nvidia.com/image-)?registry): ""', r"\1: example.com/gpu", file.read_text()))

    images = _images(template({"global": {"imageRegistry": "mirror.example.com"}}, chart=chart))

    assert {reference.rpartition("/")[0] for reference in images} == {"mirror.example.com"}
    assert {reference.rpartition("/")[0] for reference in _images(template({}, chart=chart))} == {"example.com/gpu"}


def test_global_pull_secrets_are_added() -> None:
    objects = template({"global": {"imagePullSecrets": ["a", {"name": "b"}]}, "imagePullSecrets": [{"name": "b"}]})

    assert objects["DaemonSet/vgpu-manager"]["spec"]["template"]["spec"]["imagePullSecrets"] == [{"name": "b"}, {"name": "a"}]
