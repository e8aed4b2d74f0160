"""The last release, ready for `kubectl apply -k` or `helm install` on a test cluster.

Building its images would take minutes. Instead, its source is mounted into today's images, and comes first on PYTHONPATH.
That source includes its own enforcement library.
"""

import compileall
import json
import shutil
import subprocess
from pathlib import Path
from typing import Any

import yaml

from vgpu_simulator.cluster.machine import Machine
from vgpu_state import __version__
from vgpu_testkit.compatibility import commits

VERSION, COMMIT = "0.12.0", "8a044630d"
"""The last release."""

_WORKLOADS = (
    "base/daemonset.yaml",
    "components/monitor/daemonset.yaml",
    "components/webhook/deployment.yaml",
)
_CONTAINER = {
    "env": [{"name": "PYTHONPATH", "value": "/release:/opt/vgpu"}],
    "volumeMounts": [{"name": "release", "mountPath": "/release", "readOnly": True}],
}


def write_overlay(folder: Path) -> None:
    """Makes `folder` a kustomization with the release's playground and code.

    Raises:
        CommitUnavailable: the clone does not have the release.
    """
    code = _unpack(folder)
    patches = [_patch(folder / "deploy/kustomize" / workload, code) for workload in _WORKLOADS]
    document = {"resources": ["playground"], "patches": [{"patch": json.dumps(patch)} for patch in patches]}
    (folder / "kustomization.yaml").write_text(json.dumps(document))


def write_chart(folder: Path) -> Path:
    """Unpacks the release into `folder` and returns its chart, whose pods run the release's code.

    The mounts go into the chart's template. As values, `--reuse-values` would carry them into an upgrade.
    """
    code, chart = _unpack(folder), folder / "deploy/helm/vgpu"
    extras = chart / "templates/_extras.tpl"
    before, loop, after = extras.read_text().partition("{{- range $container := $pod.spec.containers }}")
    merges = (
        f'{{{{- include "vgpu.merge" (list {target} (fromJson `{json.dumps(added)}`)) }}}}'
        for target, added in (("$container", _CONTAINER), ("$pod.spec", {"volumes": [_volume(code)]}))
    )
    each = "{{- range $container := concat ($pod.spec.initContainers | default list) $pod.spec.containers }}"
    condition = "{{- if and $container.env $container.volumeMounts }}"
    extras.write_text("".join((before, each, condition, *merges, "{{- end }}{{- end }}", loop, after)))
    return chart


def tag_images(machine: Machine) -> None:
    """Gives today's images the release's tag too, which its manifests name."""
    for name in subprocess.check_output([commits.REPOSITORY / "deploy/images.sh"], text=True).split():
        repository = f"docker.io/library/{name}"
        machine.containerd.tag_image(f"{repository}:{__version__}", f"{repository}:{VERSION}")


def _unpack(folder: Path) -> Path:
    """Returns the directory with all of the release's packages."""
    commits.unpack_services(COMMIT, folder, "deploy", "playground")
    code = folder / "code"
    for source in list(folder.glob("*/*/src")):
        shutil.copytree(source, code, dirs_exist_ok=True)
    compileall.compile_dir(code, quiet=1, optimize=2)  # the level of the images, whose services cannot cache byte code
    return code


def _patch(manifest: Path, code: Path) -> dict[str, Any]:
    workload = next(yaml.safe_load_all(manifest.read_text()))
    spec = workload["spec"]["template"]["spec"]
    containers = {
        kind: [{"name": container["name"], **_CONTAINER} for container in spec[kind]]
        for kind in ("initContainers", "containers")
        if kind in spec
    }
    return {**workload, "spec": {"template": {"spec": {**containers, "volumes": [_volume(code)]}}}}


def _volume(code: Path) -> dict[str, Any]:
    return {"name": "release", "hostPath": {"path": str(code), "type": "Directory"}}
