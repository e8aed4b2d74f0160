"""Keeps the released paths of moved modules working, for `import` and for `python -m`.

An old path yields the same module object as the new one, so assigning to a constant through it still reaches the code.
"""

from __future__ import annotations

import importlib.util
import sys
from importlib.machinery import ModuleSpec
from types import CodeType, ModuleType
from typing import Any

_KUBECTL_LAYERS = {
    "features": "bundle deprecated doctor installation node resize selftest ui why",
    "model": "amounts cluster devices documents pod_parts services summary use",
    "output": "arguments tables terminal",
    "transport": "api errors",
}
_MPS_POD = "__main__ app control_daemon shared_memory supervisor"
_DOCTOR_CHECKS = (
    "allocation autoscaler cluster dynamic_mig enforcement event node queue reservation restore scheduler volume webhook workload"
)

MOVES = {
    "vgpu_demo.hardware": "vgpu_hardware_check",
    **{f"vgpu_device.mps.{name}": f"vgpu_mps.{name}" for name in _MPS_POD.split()},
    "vgpu_device.mps.control_program": "vgpu_gpus.mps.control_program",
    "vgpu_device.mps.paths": "vgpu_gpus.mps.paths",
    "vgpu_dra._gpu_setup": "vgpu_gpu_setup",
    "vgpu_dra.control_plane": "vgpu_dra.wiring.control_plane",
    "vgpu_dra.node_state": "vgpu_dra.wiring.node_state",
    "vgpu_dra.selftest": "vgpu_selftest",
    "vgpu_dra.startup": "vgpu_dra.wiring.startup",
    **{f"vgpu_kube.{name}": f"vgpu_kube.http.{name}" for name in ("proxy", "responses", "retry_after")},
    "vgpu_kube.throttling": "vgpu_kube.http",
    **{
        f"vgpu_kubectl.{name}": f"vgpu_kubectl.{layer}.{name}"
        for layer, names in _KUBECTL_LAYERS.items()
        for name in names.split()
    },
    "vgpu_kubectl.commands.answer": "vgpu_kubectl.output.terminal.answer",
    "vgpu_kubectl.output.advice": "vgpu_kubectl.features.advice",
    # These keys start with the new path of their package, because `from package import module` imports that.
    **{
        f"vgpu_kubectl.features.advice.{name}": f"vgpu_kubectl.features.sizing.{name}"
        for name in ("changes", "lasting", "sizes", "strategies")
    },
    "vgpu_kubectl.features.advice.competitors": "vgpu_kubectl.features.sizing.facts",
    "vgpu_kubectl.features.advice.rollout": "vgpu_kubectl.features.deprecated.rollout",
    "vgpu_kubectl.features.diagnosis.old_driver": "vgpu_kubectl.features.diagnosis.first_call",
    "vgpu_kubectl.features.diagnosis.registration": "vgpu_kubectl.features.diagnosis.first_call",
    "vgpu_kubectl.model.devices.mig": "vgpu_kubectl.model.objects.mig",
    "vgpu_kubectl.model.devices.plugin_resources": "vgpu_kubectl.model.objects.plugin_resources",
    **{
        f"vgpu_kubectl.features.doctor.{name}": f"vgpu_kubectl.features.doctor.policy.{name}"
        for name in ("lost_claims", *(f"{subject}_checks" for subject in _DOCTOR_CHECKS.split()))
    },
    **{
        f"vgpu_kubectl.features.installation.{name}": f"vgpu_kubectl.features.doctor.{name}"
        for name in ("autoscaler", "enforcement", "nodes", "webhook")
    },
    "vgpu_kubectl.features.installation.location": "vgpu_kubectl.model.installed.location",
    "vgpu_kubectl.features.installation.workloads": "vgpu_kubectl.model.installed.workloads",
    "vgpu_kubectl.features.recommend.pool": "vgpu_kubectl.features.deprecated.pool",
    "vgpu_kubectl.features.resize.policy.size": "vgpu_kubectl.features.sizing.sizes",
    "vgpu_kubectl.features.resize.policy.wanted": "vgpu_kubectl.features.sizing.sizes",
    "vgpu_kubectl.features.resize.sizing": "vgpu_kubectl.features.deprecated.resize.sizing",
    "vgpu_kubectl.features.why.budgets": "vgpu_kubectl.features.deprecated.budgets",
    "vgpu_kubectl.features.why.devices.words": "vgpu_kubectl.features.why.snapshot",
    "vgpu_kubectl.features.why.namespace": "vgpu_kubectl.features.why.tenant",
    "vgpu_kubectl.features.why.nodes": "vgpu_kubectl.features.deprecated.nodes",
    "vgpu_kubectl.features.why.pool.room": "vgpu_kubectl.features.deprecated.share_pool",
    "vgpu_kubectl.features.why.requests": "vgpu_kubectl.model.requests",
    "vgpu_kubectl.features.why.sizing": "vgpu_kubectl.features.deprecated.prediction",
    "vgpu_kubectl.features.why.told": "vgpu_kubectl.model.events",
    "vgpu_kubectl.features.why.unmodeled": "vgpu_kubectl.features.why.unknowns",
    **{f"vgpu_webhook.cluster.{name}": f"vgpu_kube.cluster.{name}" for name in ("kept", "leader", "watched")},
    "vgpu_webhook.search.extended": "vgpu_kube.scheduling.extended",
    "vgpu_webhook.old_names": "vgpu_webhook.conversion",
    "vgpu_daemon.grpc.doors": "vgpu_daemon.grpc.acceptor",
    "vgpu_daemon.grpc.apart": "vgpu_daemon.grpc.isolated",
    "vgpu_daemon.grpc.limits.crowd": "vgpu_daemon.grpc.limits.connections",
    "vgpu_daemon.grpc.limits.turns": "vgpu_daemon.grpc.limits.tenant_scheduler",
    "vgpu_daemon.grpc.limits.budget": "vgpu_daemon.grpc.limits.traffic",
    "vgpu_dra.partitions.kubelet_word": "vgpu_dra.partitions.confirmation",
    "vgpu_registry.reread": "vgpu_registry.pid_refresher",
    "vgpu_webhook.serving.guests": "vgpu_webhook.serving.acceptor",
    "vgpu_webhook.budgets.judge": "vgpu_webhook.budgets.validator",
    "vgpu_webhook.claims.judge": "vgpu_webhook.claims.validator",
    "vgpu_webhook.conversion.judge": "vgpu_webhook.conversion.converter",
    "vgpu_webhook.conversion.quota.judge": "vgpu_webhook.conversion.quota.validator",
    "vgpu_webhook.metadata.judge": "vgpu_webhook.metadata.validator",
    "vgpu_webhook.pods.judge": "vgpu_webhook.pods.validator",
    "vgpu_webhook.pods.found": "vgpu_webhook.pods.claim_finder",
}
"""The current path for each released one. A package's entry also covers its modules, unless they have an entry of their own."""


def install() -> None:
    """Makes the old paths importable. `renamed.importer.install` calls this. Idempotent."""
    if _FINDER not in sys.meta_path:
        # First, because Python's own finder would load a second copy of a module below a moved package.
        sys.meta_path.insert(0, _FINDER)


def _new_path(name: str) -> str | None:
    old = name
    while old and old not in MOVES:
        old = old.rpartition(".")[0]
    return MOVES[old] + name.removeprefix(old) if old else None


class _Finder:
    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        new = _new_path(name)
        spec = importlib.util.find_spec(new) if new else None
        if spec is None:
            return None
        loader: Any = _Loader(spec.name)  # importlib.abc would slow the start of every program
        return ModuleSpec(name, loader, origin=spec.origin, is_package=spec.submodule_search_locations is not None)


class _Loader:
    def __init__(self, new: str) -> None:
        self._new = new

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        """Replaces the placeholder with the moved module. The import returns what `sys.modules` has afterwards."""
        sys.modules[module.__name__] = importlib.import_module(self._new)

    def get_code(self, name: str) -> CodeType:
        """Returns the code that `python -m` runs."""
        return compile(f"import runpy; runpy.run_module({self._new!r}, run_name='__main__', alter_sys=True)", name, "exec")


_FINDER = _Finder()
