"""Copies the long manifests that no value reshapes from deploy/kustomize into the chart: `make chart`.

These are the admission rules, alerts and dashboards. The workloads' templates are written by hand.
"""

import re
import sys
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path

_KUSTOMIZE = Path(__file__).parents[1] / "kustomize"
_NAMESPACE = "{{ quote .Release.Namespace }}"
_LABELS = '  labels:\n    {{- include "vgpu.labels" . | nindent 4 }}\n'
# base/kustomization.yaml adds these labels.
_BASE_LABELS = {
    "  labels:\n": "  labels:\n    app.kubernetes.io/name: vgpu-manager\n    app.kubernetes.io/part-of: vgpu-manager\n"
}
_PROMETHEUS_LABELS = {'"vgpu.labels" .': '"vgpu.prometheusLabels" .'}
_DIRECTORIES = {
    "['/etc/vgpu-manager' +": """['{{ include "vgpu.managerDir" . }}' +""",
    "'/var/lib/kubelet'": """'{{ include "vgpu.kubeletDir" . }}'""",
}
_NODE_SELECTOR = {
    '{manager.nvidia.com/vgpu: "true"}': '{{- include "vgpu.nodeSelector" (list . .Values.draPlugin.nodeSelector) | nindent 8 }}'
}
_PREFIX = {
    'allowsPrefix, expression: "false"': """allowsPrefix, expression: '{{ semverCompare ">=1.38.0-0" """
    """.Capabilities.KubeVersion.Version }}'"""
}
_QUOTA_COMPONENTS = {
    f'{flag}, expression: "false"': f"""{flag}, expression: '{{{{ include "vgpu.has" (list . "{name}") | eq "true" }}}}'"""
    for flag, name in (("servesExtendedResource", "extended-resource"), ("convertsOldNames", "old-names"))
}
_RUNTIME_CLASS = {"== 'nvidia'": """== '{{ .Values.runtimeClassName | default "nvidia" }}'"""}
_POOL = _NODE_SELECTOR | {"[key])]]) + []": '[key])]]) + {{ include "vgpu.nodesOutsideAffinity" . }}'}
_HAS_MUTATING_POLICIES = 'and (not .Values.devicePluginOnly) (semverCompare ">=1.36.0-0" .Capabilities.KubeVersion.Version)'
_OLD_NAMES_SETTINGS = {"[''.findAll": """['{{ include "vgpu.oldNamesSettings" . }}'.findAll"""}
# The first match condition of each entry that deploy/kustomize/shares-only patches.
_SHARES_ONLY = {
    comment: '{{- include "vgpu.sharesOnlyCondition" . }}\n      ' + comment
    for comment in ("# A manifest that is applied again can drop", "# The scheduler generates a claim for extended")
}
# components/node-hints appends its entry to packing's webhook configuration, after the lines with which that ends.
_PACKING_END = "resources: [resourceclaims]\n        operations: [CREATE, UPDATE]\n"
_HINTS_ENTRY = (_KUSTOMIZE / "components/node-hints/entry.yaml").read_text().partition("  value:\n    ")[2]
_IF_HINTS = '  {{- if include "vgpu.has" (list . "node-hints") }}\n'
_EARLY_HINTS = {_PACKING_END: _PACKING_END + _IF_HINTS + "  - " + _HINTS_ENTRY + "  {{- end }}\n"}
# The same component lets the webhook change one field of a pod's status.
_HINTS_FIELD = {"\"['']\"": """\"['{{ if include "vgpu.has" (list . "node-hints") }}nominatedNodeName{{ end }}']\""""}


@dataclass(frozen=True)
class _Template:
    """`files` are in `folder`, which is base or is named after a component. `edits` maps text to its replacement.

    `condition` replaces the folder's own.
    """

    folder: str
    files: tuple[str, ...]
    edits: Mapping[str, str] = field(default_factory=dict)
    condition: str = ""


_TEMPLATES = {
    "admission-policies": _Template(
        "base", ("admission", "device-plugin-events", "requests", "claims", "extensions"), _BASE_LABELS | _PREFIX
    ),
    "autoscaling": _Template("components/autoscaling", ("rbac", "attempts")),
    "karpenter": _Template("karpenter", ("admission",), _NODE_SELECTOR),
    "mps-uninstall-warning": _Template("components/mps", ("uninstall",)),
    "node-hints": _Template("components/node-hints", ("rbac",)),
    "nvidia-claims": _Template("components/nvidia-device-classes", ("admission",)),
    "old-dashboards": _Template("components/old-dashboards", ("rules",), _PROMETHEUS_LABELS),
    "old-names": _Template("components/old-names", ("admission", "rbac"), _OLD_NAMES_SETTINGS),
    "packing": _Template("packing", ("admission", "rbac"), _SHARES_ONLY | _EARLY_HINTS),
    "preemption": _Template("components/preemption", ("admission", "rbac")),
    "prometheus": _Template("components/prometheus", ("podmonitor", "alerts"), _PROMETHEUS_LABELS),
    "quota-policies": _Template("base", ("quotas",), _BASE_LABELS | _QUOTA_COMPONENTS),
    "startup-taint": _Template("components/startup-taint", ("admission",)),
    "unclaimed-gpus": _Template("base", ("unclaimed-gpus",), _BASE_LABELS | _RUNTIME_CLASS | _POOL, _HAS_MUTATING_POLICIES),
    "unclaimed-gpus-warning": _Template("base", ("unclaimed-gpus-warning",), _BASE_LABELS | _RUNTIME_CLASS),
    "webhook-admission": _Template("components/webhook", ("admission", "budgets"), _SHARES_ONLY),
    "webhook-rbac": _Template("components/webhook", ("rbac", "writes"), _HINTS_FIELD),
    "webhook-short-form": _Template("components/webhook", ("short-form",)),
    "without-nri": _Template("components/without-nri", ("admission",), _DIRECTORIES),
}


def _files() -> Iterator[tuple[str, str]]:
    """Each generated file's path in the chart, with its text."""
    for name, template in _TEMPLATES.items():
        yield f"templates/{name}.yaml", _text(template)
    for dashboard in (_KUSTOMIZE / "components/grafana").glob("*.json"):
        yield f"files/dashboards/{dashboard.name}", dashboard.read_text()


def _text(template: _Template) -> str:
    text = "---\n".join((_KUSTOMIZE / template.folder / f"{name}.yaml").read_text() for name in template.files)
    text = re.sub(r"\{\{.*?\}\}", r"{{`\g<0>`}}", text)  # Prometheus' own templates
    text = re.sub(r"^metadata:\n  name: .*\n(  namespace: .*\n)?", lambda found: found[0] + _LABELS, text, flags=re.M)
    for old, new in template.edits.items():
        text = text.replace(old, new)
    text = re.sub(r"(?<=namespace: )vgpu-manager|(?<=\[kube-system, )vgpu-manager", _NAMESPACE, text)
    component = template.folder.removeprefix("components/")
    condition = "not .Values.devicePluginOnly" if component == "base" else f'include "vgpu.has" (list . "{component}")'
    header = f"Generated from deploy/kustomize/{template.folder} by `make chart`. Do not edit."
    return "{{- /* " + header + " */}}\n{{- if " + (template.condition or condition) + " }}\n" + text + "{{- end }}\n"


if __name__ == "__main__":
    for path, content in _files():
        target = Path(sys.argv[1], path)
        target.parent.mkdir(parents=True, exist_ok=True)
        target.write_text(content)
