"""Installs what deploy/kustomize has for the control plane: device classes, admission policies, and the webhook as a process.

The webhook configurations are the shipped ones. Only the address and the certificate authority differ.
"""

from __future__ import annotations

import base64
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import yaml

from vgpu_placement import documents
from vgpu_placement.control_plane import ControlPlane, free_port
from vgpu_placement.trace import Pod
from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.components import Component
from vgpu_simulator.polling import wait_until

PODS = "/api/v1/namespaces/default/pods"
_TEMPLATES = "/apis/resource.k8s.io/v1/namespaces/default/resourceclaimtemplates"

_DEPLOY = Path(__file__).parents[2] / "deploy/kustomize"
_WITHOUT_PACKING = (
    "namespace/namespace.yaml",
    "base/deviceclasses.yaml",
    "base/requests.yaml",
    "components/webhook/admission.yaml",
)
_PACKING = "components/packing/admission.yaml"
_ADMISSION = "/apis/admissionregistration.k8s.io/v1"
_COLLECTIONS = {
    "DeviceClass": "/apis/resource.k8s.io/v1/deviceclasses",
    "MutatingWebhookConfiguration": f"{_ADMISSION}/mutatingwebhookconfigurations",
    "Namespace": "/api/v1/namespaces",
    "ValidatingAdmissionPolicy": f"{_ADMISSION}/validatingadmissionpolicies",
    "ValidatingAdmissionPolicyBinding": f"{_ADMISSION}/validatingadmissionpolicybindings",
    "ValidatingWebhookConfiguration": f"{_ADMISSION}/validatingwebhookconfigurations",
}


def install(plane: ControlPlane, pods: Sequence[Pod], *, has_packing: bool) -> Component:
    """Returns the webhook when these pods can be created: their claim templates exist, and the webhook is ready."""
    address, probes = f"127.0.0.1:{free_port()}", free_port()
    client = {"url": f"https://{address}", "caBundle": base64.b64encode(plane.certificates.authority.read_bytes()).decode()}
    for file in (*_WITHOUT_PACKING, *[_PACKING] * has_packing):
        for document in yaml.safe_load_all((_DEPLOY / file).read_text()):
            for entry in document.get("webhooks", ()):
                entry["clientConfig"] = client
            plane.api.create(_COLLECTIONS[document["kind"]], document)
    options = (
        f"--run-dir={plane.root}",
        f"--webhook-listen={address}",
        f"--certificate-dir={plane.certificates.folder}",
        f"--http-listen=127.0.0.1:{probes}",
    )
    webhook = Component(name="webhook", arguments=("-m", "vgpu_webhook", *options), port=probes, scheme="http", path="/readyz")
    plane.run_module(webhook)
    for gpu_percent in sorted({pod.gpu_percent for pod in pods}):
        plane.api.create(_TEMPLATES, documents.claim_template(gpu_percent))
    if has_packing:
        _wait_for_packing(plane, pods[0])
    return webhook


def enable_hints(plane: ControlPlane, webhook: Component) -> None:
    """Restarts the webhook with node hints. Returns when it has listed the cluster."""
    plane.run_module(replace(webhook, arguments=(*webhook.arguments, "--node-hints=true")))
    log = plane.root / "webhook.log"
    wait_until(lambda: "writes node hints" in log.read_text(), "the webhook writes node hints", timeout_s=300)


def is_steered(pod: Object) -> bool:
    """Whether packing has changed a pod of the benchmark. The webhook fails open, so a timeout leaves a pod unchanged."""
    return "affinity" in pod["spec"]


def _wait_for_packing(plane: ControlPlane, pod: Pod) -> None:
    probe = {"metadata": {"name": "probe"}, "spec": documents.pod_spec(pod)}
    wait_until(lambda: is_steered(plane.api.create(f"{PODS}?dryRun=All", probe)), "the webhook adds a pod affinity to GPU pods")
