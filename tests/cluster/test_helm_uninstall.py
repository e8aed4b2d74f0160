"""An uninstall stops while pods need the driver, and a failed installation can always be removed.

Of our services, only the webhook runs here. test_helm.py has a working driver.
"""

import json
import os
import re
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import replace

import pytest

from vgpu_kube.scheduling.capacity import amount
from vgpu_simulator.cluster.vgpu.rollout import import_images, kubectl
from vgpu_simulator.polling import wait_until
from vgpu_testkit import manual
from vgpu_testkit.cluster.pods import PODS
from vgpu_testkit.cluster.shell import paste
from vgpu_testkit.cluster.vgpu.pods import CLAIMS, claim_spec, request
from vgpu_testkit.cluster.vgpu.releases import ENFORCE, NAMESPACE, Release
from vgpu_testkit.helm import CHART, MAJORS, HelmFailed, helm
from vgpu_testkit.messages import Mentions

JOBS = f"/apis/batch/v1/namespaces/{NAMESPACE}/jobs"
VALUES = "--set=labelNamespace=false,webhook.replicas=1,image.pullPolicy=Never"
MISTYPED, PREEMPTION = "--set=image.tag=mistyped", "--set=components.preemption=true"
OTHER_NODE = "without-kubelet"


@pytest.fixture(scope="module", autouse=True)
def empty_cluster(running_cluster):
    """The node has the images."""
    import_images(running_cluster.machine)
    kubectl(running_cluster, "create", "namespace", NAMESPACE)
    yield
    kubectl(running_cluster, "delete", "namespace", NAMESPACE)


@pytest.fixture
def create(cluster):
    """Creates an object, which is deleted after the test, as is the release."""
    with ExitStack() as stack:
        stack.callback(kubectl, cluster, "uncordon", cluster.node_name)
        stack.callback(Release(cluster).uninstall)
        stack.callback(kubectl, cluster, "delete", "jobs", "--all", "--cascade=foreground", f"--namespace={NAMESPACE}")

        def create_one(collection, document):
            cluster.api.create(collection, document)
            stack.callback(cluster.api.delete, f"{collection}/{document['metadata']['name']}", grace_s=0)

        yield create_one


@pytest.mark.parametrize("major", MAJORS)
def test_uninstall_names_the_workloads_and_succeeds_without_them(cluster, create, major):
    """The node is cordoned as after a drain, and has no unrequested CPU."""
    release = Release(cluster, major)
    create("/api/v1/nodes", {"metadata": {"name": OTHER_NODE}})
    for name, driver in (("ours", "manager.nvidia.com"), ("other", "nic.example.com")):
        _create_allocated_claim(cluster, create, name, driver)
        create(PODS, {"metadata": {"name": name}, "spec": _spec(claim=name)})
    template = {"metadata": {"labels": {"app": "web"}}, "spec": _spec(claim="ours")}
    web = {"replicas": 2, "selector": {"matchLabels": {"app": "web"}}, "template": template}
    create("/apis/apps/v1/namespaces/default/deployments", {"metadata": {"name": "web"}, "spec": web})
    create(PODS, {"metadata": {"name": "plain"}, "spec": _spec(limits={"nvidia.com/gpu": "1"}, nodeName=OTHER_NODE)})
    mps = {"name": "mps", "labels": {"app.kubernetes.io/name": "vgpu-mps"}}
    create(f"/api/v1/namespaces/{NAMESPACE}/pods", {"metadata": mps, "spec": _spec(nodeName=OTHER_NODE)})
    wait_until(lambda: len(cluster.api.get(f"{PODS}?labelSelector=app=web")["items"]) == 2, "web has its pods")
    _install(release, PREEMPTION, "--set=devicePlugin.enabled=true,devicePlugin.gpus=0,mps.enabled=true")
    kubectl(cluster, "cordon", cluster.node_name)
    _request_all_cpu(cluster, create, ours_m=30 + 30)

    with pytest.raises(HelmFailed) as failure:
        release.helm("uninstall")

    assert str(failure.value) == Mentions(
        "Nothing was uninstalled, because these workloads use our GPUs: "
        "deployment/web in default, pod/ours in default, pod/plain in default. Stop them",
        "pass --no-hooks",
    )
    (revision,) = re.findall(rf"helm rollback vgpu (\d+) --namespace {NAMESPACE}", str(failure.value))
    release.helm("rollback", revision)
    release.helm("upgrade", CHART, "--reuse-values", "--dry-run=server")

    kubectl(cluster, "delete", "deployment/web", "pod/ours", "pod/plain", "--force", "--cascade=foreground")

    assert 'release "vgpu" uninstalled' in release.helm("uninstall")
    assert _remains(cluster) == []


@pytest.mark.parametrize("major", MAJORS)
@pytest.mark.usefixtures("create")
def test_check_that_cannot_start_gives_up_and_says_how_to_go_on(cluster, major):
    release = Release(cluster, major)
    _install(release, f"--set=image.digest.vgpu-kubectl=sha256:{'0' * 64}")

    job, error = _fail_hook(release, "uninstall")

    assert (job["spec"]["activeDeadlineSeconds"], error) == (120, Mentions("pass-no-hooks-or-helm-rollback-to-1"))
    release.helm("rollback", "1")
    release.helm("upgrade", CHART, "--reuse-values", "--dry-run=server")
    assert 'release "vgpu" uninstalled' in release.helm("uninstall", "--no-hooks")
    assert _remains(cluster) == []


@pytest.mark.parametrize(("major", "option"), [(3, "--atomic"), (4, "--rollback-on-failure")])
@pytest.mark.usefixtures("create")
def test_installation_that_fails_in_its_first_hook_rolls_back_and_can_be_repeated(cluster, major, option):
    release, options = Release(cluster, major), (PREEMPTION, option, "--set=labelNamespace=true")
    kubectl(cluster, "label", "namespace", NAMESPACE, f"{ENFORCE}-")

    _, error = _fail_hook(release, "install", CHART, VALUES, *options, MISTYPED)

    assert (error, _remains(cluster)) == (Mentions("has been uninstalled"), [])
    _install(release, *options)


@pytest.mark.parametrize("major", MAJORS)
@pytest.mark.usefixtures("create")
def test_installation_whose_services_never_start_is_removed_and_can_be_repeated(cluster, major):
    release = Release(cluster, major)
    for command in (["install"], ["upgrade", "--install"]):
        with pytest.raises(HelmFailed, match=r"deadline|timed out"):
            release.helm(command[0], CHART, *command[1:], VALUES, PREEMPTION, MISTYPED, "--wait", "--timeout=1s")
    _wait_without_image(cluster, NAMESPACE, "app.kubernetes.io/component=webhook")

    assert 'release "vgpu" uninstalled' in release.helm("uninstall", "--wait")

    assert _remains(cluster) == []
    _install(release, PREEMPTION)


@pytest.mark.usefixtures("create")
def test_rendered_check_runs_beside_a_service_and_can_be_applied_again(cluster, tmp_path):
    _install(Release(cluster))
    options = (f"--namespace={NAMESPACE}", "--kube-version=1.37.2", "--show-only=templates/uninstall-check.yaml")
    (manifest := tmp_path / "check.yaml").write_text(helm("template", "vgpu", CHART, *options))

    try:
        for _ in range(2):
            kubectl(cluster, "apply", "-f", str(manifest))

        cluster.api.wait_for(JOBS, lambda jobs: [job["status"].get("succeeded") for job in jobs["items"]] == [1], timeout_s=120)
    finally:
        kubectl(cluster, "delete", "-f", str(manifest))


def test_kustomization_with_a_mistyped_image_is_removed_as_the_manual_says(cluster, tmp_path):
    never = [{"op": "add", "path": "/spec/template/spec/containers/0/imagePullPolicy", "value": "Never"}]
    overlay = {
        "resources": [os.path.relpath(CHART.parents[1] / "kustomize/overlays/production", tmp_path)],
        "images": [{"name": "vgpu-webhook", "newTag": "mistyped"}],
        "patches": [{"target": {"kind": "Deployment"}, "patch": json.dumps(never)}],
    }
    (tmp_path / "kustomization.yaml").write_text(json.dumps(overlay))
    removal = manual.step_with("docs/operate/install.md", "holders=")

    for _ in range(2):
        kubectl(cluster, "apply", "-k", str(tmp_path))
        _wait_without_image(cluster, "vgpu-manager", "app.kubernetes.io/component=webhook")
        paste(cluster, replace(removal, script=removal.script.replace("my-overlay", str(tmp_path))))

        assert kubectl(cluster, "get", "-k", str(tmp_path), "--ignore-not-found", "-o", "name") == ""


def _install(release, *options):
    release.helm("install", CHART, VALUES, *options)
    kubectl(release.cluster, "rollout", "status", "deployments", f"--namespace={NAMESPACE}", "--timeout=180s")


def _fail_hook(release, *arguments):
    """Runs Helm, and expires the Job of the hook that lacks its image. Returns that Job as it was, and Helm's error."""
    cluster = release.cluster
    with ThreadPoolExecutor(1) as pool:
        command = pool.submit(release.helm, *arguments)
        _wait_without_image(cluster, NAMESPACE, "job-name")
        (job,) = cluster.api.get(JOBS)["items"]
        cluster.api.patch(f"{JOBS}/{job['metadata']['name']}", {"spec": {"activeDeadlineSeconds": 1}})
    return job, str(command.exception())


def _wait_without_image(cluster, namespace, selector):
    pods = f"/api/v1/namespaces/{namespace}/pods?labelSelector={selector}"
    cluster.api.wait_for(pods, lambda listed: "ErrImageNeverPull" in json.dumps(listed), timeout_s=120)


def _request_all_cpu(cluster, create, *, ours_m):
    allocatable = cluster.api.get(f"/api/v1/nodes/{cluster.node_name}")["status"]["allocatable"]
    spec = _spec(limits={"cpu": f"{int(amount(allocatable['cpu']) * 1000) - ours_m}m"}, nodeName=cluster.node_name)
    create(PODS, {"metadata": {"name": "filler"}, "spec": spec})


def _create_allocated_claim(cluster, create, name, driver):
    create(CLAIMS, {"metadata": {"name": name}, "spec": claim_spec(request("gpu", memory="1Gi", cores="1"))})
    result = {"request": "gpu", "driver": driver, "pool": OTHER_NODE, "device": "device-0"}
    cluster.api.patch(f"{CLAIMS}/{name}/status", {"status": {"allocation": {"devices": {"results": [result]}}}})


def _spec(*, claim="", limits=None, **fields):
    container = {"name": "main", "image": "none", "imagePullPolicy": "Never", "resources": {"limits": limits or {}}}
    return {"containers": [container], "resourceClaims": [{"name": "gpu", "resourceClaimName": claim}] if claim else [], **fields}


def _remains(cluster):
    kinds = "clusterroles,clusterrolebindings,serviceaccounts,daemonsets,validatingadmissionpolicies,mutatingadmissionpolicies"
    return kubectl(cluster, "get", kinds, "-A", "-l", "app.kubernetes.io/managed-by=Helm", "-o", "name").split()
