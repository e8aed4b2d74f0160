"""The kustomize tree: which kustomizations exist, and that each lists exactly its own files."""

from pathlib import Path

import pytest
import yaml

KUSTOMIZE = Path(__file__).parents[2] / "deploy/kustomize"
KUSTOMIZATIONS = sorted(KUSTOMIZE.rglob("kustomization.yaml"))


@pytest.mark.parametrize("path", KUSTOMIZATIONS, ids=lambda p: str(p.parent.relative_to(KUSTOMIZE)))
def test_a_kustomization_names_every_file_beside_it_and_nothing_else(path: Path) -> None:
    document = yaml.safe_load(path.read_text())
    named = [*document.get("resources", []), *(p["path"] for p in document.get("patches", []) if "path" in p)]
    named += [name for generator in document.get("configMapGenerator", []) for name in generator.get("files", [])]
    named += document.get("configurations", [])
    files = {n for n in named if n.endswith((".json", ".yaml"))}

    assert files == {p.name for p in path.parent.iterdir()} - {"kustomization.yaml"}
    assert [n for n in named if n not in files and not (path.parent / n / "kustomization.yaml").is_file()] == []


def test_there_is_one_kustomization_for_each_thing_that_can_be_chosen() -> None:
    assert [str(p.parent.relative_to(KUSTOMIZE)) for p in KUSTOMIZATIONS] == [
        "base",
        "components/autoscaling",
        "components/borrowing",
        "components/bottlerocket",
        "components/cgroup-mode",
        "components/compute-only-shares",
        "components/default-nvidia-runtime",
        "components/device-plugin",
        "components/driver-memory-limits",
        "components/driver-root",
        "components/eager-claims",
        "components/extended-resource",
        "components/gds",
        "components/gke-cos",
        "components/gpu-hotplug",
        "components/gpu-labels",
        "components/gpu-operator",
        "components/gpu-setup",
        "components/grafana",
        "components/k0s",
        "components/karpenter",
        "components/kubelet-dir",
        "components/library-set",
        "components/manager-dir",
        "components/microk8s",
        "components/monitor",
        "components/monitor-virtual-memory",
        "components/mps",
        "components/network-policy",
        "components/node-hints",
        "components/nvidia-device-classes",
        "components/old-dashboards",
        "components/old-names",
        "components/old-names-settings",
        "components/openshift",
        "components/packing",
        "components/preemption",
        "components/privileged-device-plugin",
        "components/prometheus",
        "components/public-metrics",
        "components/resources",
        "components/shared-loads",
        "components/simulated-gpus",
        "components/site",
        "components/startup-taint",
        "components/stop-overruns",
        "components/talos",
        "components/webhook",
        "components/without-karpenter",
        "components/without-mutating-policies",
        "components/without-nri",
        "components/without-nvidia-runtime",
        "components/without-packing",
        "controller",
        "device-plugin",
        "karpenter",
        "namespace",
        "order/before-shares-only",
        "order/before-site",
        "order/before-startup-taint",
        "order/check",
        "order/platform",
        "overlays/aks",
        "overlays/bottlerocket",
        "overlays/device-plugin-only",
        "overlays/eks",
        "overlays/gke-cos",
        "overlays/gpu-operator",
        "overlays/k0s",
        "overlays/k3s",
        "overlays/microk8s",
        "overlays/openshift",
        "overlays/production",
        "overlays/rke2",
        "overlays/shares-aks",
        "overlays/shares-eks",
        "overlays/shares-generic",
        "overlays/shares-gke",
        "overlays/shares-gpu-operator",
        "overlays/simulated",
        "overlays/standard-aks",
        "overlays/standard-eks",
        "overlays/standard-generic",
        "overlays/standard-gke",
        "overlays/standard-gpu-operator",
        "overlays/standard-simulated",
        "overlays/talos",
        "packing",
        "shares-only",
        "site-steps/attach",
        "site-steps/defaults",
        "site-steps/pods",
        "site-steps/read",
        "site-steps/validate",
    ]
