"""Each example of the manual, of examples/ and of recipes/ gets its shares on README's installation, with the real scheduler.

The applications do not run: each container has a stand-in for its image, and requests only the GPU.
"""

import pytest
import yaml

from vgpu_simulator.cluster.vgpu.rollout import kubectl
from vgpu_simulator.polling import wait_until
from vgpu_testkit import manual
from vgpu_testkit.cluster.shell import paste
from vgpu_testkit.cluster.vgpu.nvidia_plugin import plain_pod, site_with_new_pool
from vgpu_testkit.examples import ROOT, Kind, examples

MEMORY = "manager.nvidia.com/memory"
# These select hardware that the node lacks. test_gpu_choice.py allocates the first.
OTHER_HARDWARE = ("RTX 2070", "driverLimitsMemory")
SOURCES = {"ResourceClaim": "resourceClaimName", "ResourceClaimTemplate": "resourceClaimTemplateName"}


def mappings(value):
    """Yields every mapping within the value."""
    if isinstance(value, dict):
        yield value
        value = list(value.values())
    if isinstance(value, list):
        for member in value:
            yield from mappings(member)


def stand_in(container):
    resources = container.get("resources", {})
    limits = {name: amount for name, amount in resources.get("limits", {}).items() if "nvidia.com/" in name}
    gpu_only = {"limits": limits, "claims": resources.get("claims", [])}
    return plain_pod("", "")["spec"]["containers"][0] | {"name": container.get("name", "main"), "resources": gpu_only}


def pod_templates(documents, claims):
    """Returns the example's own pods. If another tool would create them, returns one for each claim and each short form."""
    own = [document for document in documents if document.get("kind") == "Pod"]
    for spec in (document["spec"] for document in documents if document.get("kind") == "Deployment"):
        own += [spec["template"]] * spec.get("replicas", 1)
    specs = [{"containers": [{"resources": {"limits": limits}}]} for limits in mappings(documents) if MEMORY in limits]
    for claim in claims:
        source = {"name": "gpu", SOURCES[claim["kind"]]: claim["metadata"]["name"]}
        specs.append({"resourceClaims": [source], "containers": [{"resources": {"claims": [{"name": "gpu"}]}}]})
    return own or [{"metadata": {}, "spec": spec} for spec in specs]


def runnable(documents):
    """Returns the objects that request the example's shares. Empty if it has none: `sharesOnly` publishes nothing else."""
    claims = [document for document in documents if document.get("kind") in SOURCES and "'vgpu-manager'" in str(document)]
    has_shares = claims or any(MEMORY in mapping for mapping in mappings(documents))
    if not has_shares or any(text in str(documents) for text in OTHER_HARDWARE):
        return []
    objects = [document for document in documents if document.get("kind") == "PriorityClass"]
    objects += [claim | {"metadata": claim["metadata"] | {"namespace": None}} for claim in claims]
    for number, template in enumerate(pod_templates(documents, claims)):
        spec = template["spec"] | {
            "containers": list(map(stand_in, template["spec"]["containers"])),
            "terminationGracePeriodSeconds": 1,
        }
        metadata = template["metadata"] | {"name": f"example-{number}"}
        objects.append({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})
    return objects


@pytest.mark.timeout(1500)
def test_every_example_with_a_share_is_allocated_and_starts(cluster_with, native, tmp_path):
    files = sorted([*ROOT.glob("examples/**/*.yaml"), *ROOT.glob("recipes/**/*.yaml")])
    offered = examples(Kind.MANIFESTS) | {str(file): list(yaml.safe_load_all(file.read_text())) for file in files}
    with_shares = {place: objects for place, documents in offered.items() if (objects := runnable(documents))}
    assert len(with_shares) >= 30
    manifest = tmp_path / "example.yaml"

    with site_with_new_pool(cluster_with, native) as site:
        cluster = site.cluster

        def claims():
            return cluster.api.get("/apis/resource.k8s.io/v1/namespaces/default/resourceclaims")["items"]

        paste(cluster, manual.step_with("README.md", "helm install"))
        kubectl(cluster, "delete", "pod", "first", "--now")
        for place, objects in with_shares.items():
            wait_until(lambda: not claims(), "the earlier claims are deleted", timeout_s=120)
            manifest.write_text(yaml.safe_dump_all(objects))

            kubectl(cluster, "create", "--warnings-as-errors", f"--filename={manifest}")

            wait_until(
                lambda: {pod["status"]["phase"] for pod in site.pods().values()} == {"Running"}, f"{place} runs", timeout_s=120
            )
            results = [result for claim in claims() for result in claim["status"]["allocation"]["devices"]["results"]]
            assert {result["device"].partition("-")[0] for result in results} == {"vgpu"}, place
            kubectl(cluster, "delete", f"--filename={manifest}")
