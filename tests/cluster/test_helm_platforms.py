"""The chart as people run it: rendered and applied again and again, on AKS and GKE, with cert-manager, and broken.

No node has the driver's label, so only the webhook and the hooks run.
"""

import base64
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu.rollout import KubectlFailed, import_images, kubectl
from vgpu_simulator.polling import wait_until
from vgpu_state import __version__
from vgpu_testkit.cluster import cert_manager
from vgpu_testkit.cluster.vgpu import releases
from vgpu_testkit.cluster.vgpu.releases import ENFORCE, NAMESPACE, Release
from vgpu_testkit.cluster.vgpu.webhook import validates_claims
from vgpu_testkit.helm import CHART, MAJORS, helm, parse_objects

ADMISSION = "/apis/admissionregistration.k8s.io/v1"
JOBS = f"/apis/batch/v1/namespaces/{NAMESPACE}/jobs"
PODS = f"/api/v1/namespaces/{NAMESPACE}/pods"
WITHOUT_PODS = "--set=labelNamespace=false,webhook.nodeSelector.pool=none,image.tag=missing"
MPS_WARNING = "CUDA programs in pods that share a GPU through MPS terminate with them"


@pytest.fixture(scope="module", autouse=True)
def empty_cluster(running_cluster: Cluster) -> Iterator[None]:
    """The node has the images, and the namespace exists."""
    import_images(running_cluster.machine)
    kubectl(running_cluster, "create", "namespace", NAMESPACE)
    yield
    kubectl(running_cluster, "delete", "namespace", NAMESPACE)


@pytest.fixture
def release(cluster: Cluster) -> Iterator[Release]:
    yield Release(cluster)
    Release(cluster).uninstall()


@pytest.fixture
def manifest(cluster: Cluster, tmp_path: Path) -> Iterator[Path]:
    """The file for the output of `helm template`. Its objects are deleted afterwards."""
    yield tmp_path / "vgpu.yaml"
    kubectl(cluster, "delete", "--ignore-not-found", "--grace-period=1", "-f", str(tmp_path / "vgpu.yaml"))
    kubectl(cluster, "delete", "jobs,pods", "--all", "--grace-period=1", "-n", NAMESPACE)
    kubectl(cluster, "label", "namespace", NAMESPACE, f"{ENFORCE}-")


def test_a_rendering_reports_a_stricter_pod_security_level_and_can_be_applied_again(cluster: Cluster, manifest: Path) -> None:
    kubectl(cluster, "label", "namespace", NAMESPACE, f"{ENFORCE}=baseline")

    outcome, log = _apply(cluster, manifest)

    assert outcome == "Failed"
    assert log.startswith("namespace gpu-system enforces the Pod Security level baseline, which forbids hostPath and hostPID")
    kubectl(cluster, *log.split("run: kubectl ")[1].split())
    written, version = releases.written_by_webhook(cluster), releases.written_version(cluster)
    cluster.containerd.tag_image(f"docker.io/library/vgpu-kubectl:{__version__}", "docker.io/library/vgpu-kubectl:other")
    cluster.containerd.tag_image(f"docker.io/library/vgpu-webhook:{__version__}", "docker.io/library/vgpu-webhook:other")
    changed = ("--set=image.tag=other,selfTest.memory=1Gi", "--set-json=tolerations=[]")

    assert _apply(cluster, manifest, "--set=podLabels.team=gpu") == ("Complete", "")
    assert _apply(cluster, manifest, *changed) == ("Complete", "")
    rendering = manifest.read_text()
    assert _apply(cluster, manifest, *changed) == ("Complete", "")

    assert manifest.read_text() == rendering
    assert releases.written_by_webhook(cluster) == written
    assert releases.count_resets(cluster, since=version) == 0


def test_the_admissions_enforcer_of_aks_leaves_every_webhook_alone(release: Release) -> None:
    """Its change would conflict with each later upgrade by Helm 4."""
    release.helm("install", CHART, WITHOUT_PODS, "--set=components.old-names=true")

    assert _enforce_like_aks(release.cluster) == 0


def test_the_webhook_stays_trusted_when_cert_manager_is_enabled_renews_and_is_disabled(release: Release) -> None:
    """Each switch also moves the webhook between its default port and that for GKE."""
    cluster, one_replica = release.cluster, "--set=labelNamespace=false,webhook.replicas=1"
    with cert_manager.custom_resources(cluster):
        release.helm("install", CHART, one_replica, "--wait")
        own = releases.written_by_webhook(cluster)["certificate"]
        certificate, authority = base64.b64decode(own["tls.crt"]), base64.b64decode(own["ca.crt"])

        release.helm("upgrade", CHART, one_replica, "--set=webhook.certManager.enabled=true,components.gke-cos=true")
        _wait_served(cluster, 9443, certificate, trusted=[authority])  # the new pod waits for its Secret
        first = cert_manager.issue(cluster, NAMESPACE, "vgpu-webhook")
        _wait_served(cluster, 10250, first, trusted=[authority, first])

        renewed = cert_manager.issue(cluster, NAMESPACE, "vgpu-webhook")
        _wait_served(cluster, 10250, renewed, trusted=[authority, first, renewed])

        release.helm("upgrade", CHART, one_replica)
        _wait_served(cluster, 9443, certificate, trusted=[authority, first, renewed])


@pytest.mark.parametrize("major", MAJORS)
def test_an_uninstall_warns_about_mps_clients_and_needs_no_image_or_node(release: Release, major: int) -> None:
    release = Release(release.cluster, major)
    release.helm("install", CHART, WITHOUT_PODS, "--set=devicePlugin.enabled=true,mps.enabled=true")
    wait_until(lambda: _warns_about_uninstall(release.cluster), "the API server has loaded the policies")

    output = release.uninstall()

    assert output.count(MPS_WARNING) == 1
    assert output.count("pods whose claims configure MPS terminate") == 1
    assert 'release "vgpu" uninstalled' in output


@pytest.mark.parametrize("major", MAJORS)
def test_an_upgrade_can_switch_between_the_update_strategies(release: Release, major: int) -> None:
    """The API server fills in defaults for a strategy, and validates the next one together with those."""
    release, everything = Release(release.cluster, major), (WITHOUT_PODS, "--set=devicePlugin.enabled=true,mps.enabled=true")
    steps = {
        "updateStrategy.rollingUpdate.maxSurge=2,mps.updateStrategy.type=RollingUpdate": ("RollingUpdate", 2, 0),
        "updateStrategy.rollingUpdate.maxUnavailable=25%,webhook.updateStrategy.type=Recreate": ("RollingUpdate", 0, "25%"),
        "updateStrategy.rollingUpdate.maxSurge=1,webhook.updateStrategy.rollingUpdate.maxUnavailable=1": ("RollingUpdate", 1, 0),
        "commonLabels.team=gpu": ("RollingUpdate", 0, "10%"),
        "updateStrategy.type=OnDelete": ("OnDelete",),
    }
    release.helm("install", CHART, *everything)

    for values, expected in steps.items():
        release.helm("upgrade", CHART, *everything, f"--set={values}")

        strategy = release.cluster.api.get(f"/apis/apps/v1/namespaces/{NAMESPACE}/daemonsets/vgpu-monitor")["spec"][
            "updateStrategy"
        ]
        rolling = strategy.get("rollingUpdate", {})
        assert (strategy["type"], rolling.get("maxSurge"), rolling.get("maxUnavailable"))[: len(expected)] == expected


def _apply(cluster: Cluster, manifest: Path, *values: str) -> tuple[str, str]:
    """Renders the chart and applies it. Returns the final condition of the hook Job, and the log of its only pod."""
    options = (f"--namespace={NAMESPACE}", "--kube-version=1.37.0", "--set=webhook.replicas=1")
    manifest.write_text(helm("template", "vgpu", CHART, *options, *values))
    kubectl(cluster, "apply", "-f", str(manifest))
    name = parse_objects(manifest.read_text())["Job/vgpu-label-namespace"]["metadata"]["name"]
    job = cluster.api.wait_for(f"{JOBS}/{name}", lambda job: bool(_outcome(job)), timeout_s=120)
    (pod,) = cluster.api.get(f"{PODS}?labelSelector=job-name={name}")["items"]
    return _outcome(job), cluster.api.log(NAMESPACE, pod["metadata"]["name"])


def _outcome(job: Object) -> str:
    return "".join(
        condition["type"] for condition in job["status"].get("conditions", ()) if condition["type"] in ("Complete", "Failed")
    )


def _enforce_like_aks(cluster: Cluster) -> int:
    """One pass of the admissions enforcer, as the AKS FAQ and Azure/AKS#4002 describe it. Returns how many objects it edited."""
    exclusions = [
        {"key": "control-plane", "operator": "NotIn", "values": ["true"]},
        {"key": "kubernetes.azure.com/managedby", "operator": "NotIn", "values": ["aks"]},
    ]
    edited = 0
    for collection in (f"{ADMISSION}/validatingwebhookconfigurations", f"{ADMISSION}/mutatingwebhookconfigurations"):
        for configuration in cluster.api.get(collection)["items"]:
            metadata = configuration["metadata"]
            if (metadata.get("labels", {}) | metadata.get("annotations", {})).get("admissions.enforcer/disabled") == "true":
                continue
            # A patch, because an update would conflict whenever the webhook changes a path meanwhile.
            patch = []
            for position, webhook in enumerate(configuration["webhooks"]):
                expressions = webhook["namespaceSelector"].get("matchExpressions", [])
                expressions += [exclusion for exclusion in exclusions if exclusion not in expressions]
                patch.append(
                    {"op": "add", "path": f"/webhooks/{position}/namespaceSelector/matchExpressions", "value": expressions}
                )
            path = f"{collection}/{metadata['name']}?fieldManager=admissionsenforcer"
            cluster.api.call("PATCH", path, patch, content_type="application/json-patch+json")
            edited += 1
    return edited


def _wait_served(cluster: Cluster, port: int, certificate: bytes, *, trusted: list[bytes]) -> None:
    """Waits until the only endpoint serves the certificate and answers the API server, which trusts exactly these CAs."""
    slices = f"/apis/discovery.k8s.io/v1/namespaces/{NAMESPACE}/endpointslices"
    fetch = "import ssl, sys; print(ssl.get_server_certificate((sys.argv[1], int(sys.argv[2])), timeout=10), end='')"

    def served() -> list[tuple[int, bytes]]:
        found = []
        for endpoint_slice in cluster.api.get(slices)["items"]:
            for endpoint in (endpoint for endpoint in endpoint_slice["endpoints"] or () if endpoint["conditions"]["ready"]):
                number = endpoint_slice["ports"][0]["port"]
                command = [*cluster.command_prefix, sys.executable, "-c", fetch, endpoint["addresses"][0], str(number)]
                found.append((number, subprocess.run(command, capture_output=True, check=False).stdout))
        return found

    wait_until(lambda: served() == [(port, certificate)], f"the certificate is served on port {port}", timeout_s=120)
    wait_until(lambda: validates_claims(cluster, "probe"), "the webhook answers the API server")
    (bundle,) = {base64.b64decode(client["caBundle"]) for client in releases.written_by_webhook(cluster)["clients"].values()}
    assert bundle == b"".join(reversed(trusted))


def _warns_about_uninstall(cluster: Cluster) -> bool:
    bindings = ("clusterrolebindings", "vgpu-manager", "vgpu-device-plugin-pools")
    try:
        kubectl(cluster, "delete", *bindings, "--dry-run=server", "--warnings-as-errors")
    except KubectlFailed as failure:
        return MPS_WARNING in str(failure)
    return False
