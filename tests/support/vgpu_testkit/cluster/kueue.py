"""Kueue on a test cluster, installed from the manifests of its Go module, and what it reports about workloads."""

import json
import os
import re
import shutil
from dataclasses import dataclass
from pathlib import Path

import yaml

from vgpu_simulator.cluster.api import ApiError, Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu.rollout import kubectl
from vgpu_simulator.containerd import image
from vgpu_simulator.polling import NotSettled, wait_until
from vgpu_testkit.cluster.pods import PODS
from vgpu_testkit.cluster.retries import create_retrying

WORKLOADS = "/apis/kueue.x-k8s.io/v1beta2/namespaces/default/workloads"
QUEUED = {"kueue.x-k8s.io/queue-name": "gpus"}
RECIPE = Path(__file__).parents[4] / "recipes/kueue"

_MODULE_FILE = Path(__file__).parents[3] / "kueue/go.mod"
_IMAGE = "localhost/kueue:1"
_CONTAINER = "/spec/template/spec/containers/0"
_FLAVOR = {"apiVersion": "kueue.x-k8s.io/v1beta2", "kind": "ResourceFlavor", "metadata": {"name": "probe"}}


@dataclass(frozen=True, slots=True, kw_only=True)
class Kueue:
    """The running controller. A job is a Job, a RayCluster or a pod of the default namespace."""

    cluster: Cluster

    def restart(self) -> None:
        """Replaces the controller's pod, and returns when the new one serves its webhooks."""
        kubectl(self.cluster, "delete", "pods", "--namespace=kueue-system", "--all")
        self.wait_ready()

    def wait_ready(self) -> None:
        wait_until(self._answers, "the API server reaches Kueue's webhooks", timeout_s=240)

    def submit(self, name: str, pod: Object) -> None:
        """Creates a Job with one such pod in the recipe's queue."""
        job = {"metadata": {"name": name, "labels": QUEUED}, "spec": {"template": {"spec": pod["spec"]}}}
        create_retrying(self.cluster.api, "/apis/batch/v1/namespaces/default/jobs", job)

    def wait_pods(self, job: str) -> list[str]:
        """The names of a Job's pods, once it has any."""
        path = f"{PODS}?labelSelector=batch.kubernetes.io/job-name={job}"
        found = self.cluster.api.wait_for(path, lambda pods: bool(pods["items"]), timeout_s=60)
        return [item["metadata"]["name"] for item in found["items"]]

    def workload(self, job: str) -> Object:
        """The job's Workload. Empty until Kueue has created it."""
        found = self.cluster.api.get(WORKLOADS)["items"]
        owned = [workload for workload in found if workload["metadata"]["ownerReferences"][0]["name"] == job]
        kinds = sorted({workload["metadata"]["ownerReferences"][0]["kind"] for workload in owned})
        assert len(kinds) <= 1, f"jobs of the kinds {kinds} are all named {job}: give each a name of its own"
        return owned[0] if owned else {}

    def usage(self, job: str) -> dict[str, str]:
        """What Kueue charges for the job, once it is admitted."""
        (usage,) = self.usage_by_pod_set(job).values()
        return usage

    def usage_by_pod_set(self, job: str) -> dict[str, dict[str, str]]:
        """The same for a job with several pod templates."""
        self.wait_condition(job, "Admitted", "is admitted")
        return {
            assignment["name"]: assignment["resourceUsage"]
            for assignment in self.workload(job)["status"]["admission"]["podSetAssignments"]
        }

    def wait_condition(self, job: str, kind: str, words: str) -> None:
        """Returns when the message of a condition of the job's Workload has these words.

        Raises:
            NotSettled: it does not; with the conditions.
        """

        def conditions() -> dict[str, str]:
            return {
                condition["type"]: condition["message"]
                for condition in self.workload(job).get("status", {}).get("conditions", ())
            }

        try:
            wait_until(lambda: words in conditions().get(kind, ""), f"{kind} of {job} has {words!r}")
        except NotSettled as failure:
            failure.add_note(str(conditions()))
            raise

    def _answers(self) -> bool:
        try:
            self.cluster.api.create("/apis/kueue.x-k8s.io/v1beta2/resourceflavors?dryRun=All", _FLAVOR)
        except ApiError:
            return False
        return True


def install(cluster: Cluster, additions: Object) -> Kueue:
    """Installs Kueue with these keys added to its default Configuration.

    Raises:
        FileNotFoundError: it is not built.
    """
    built, folder = find_build(), cluster.root / "kueue"
    shutil.copytree(built / "kueue-config", folder / "config")
    image.write_image(folder / "image.tar", name=_IMAGE, files={"/manager": built / "kueue"})
    cluster.containerd.import_image(folder / "image.tar")
    (folder / "image.tar").unlink()
    path = folder / "config/components/manager/controller_manager_config.yaml"
    configuration = yaml.safe_load(path.read_text()) | additions
    # A busy machine must not cost Kueue its lease, and this API server has no aggregation layer for the visibility API.
    configuration["leaderElection"] = {"leaderElect": False}
    configuration["featureGates"] = {**configuration.get("featureGates", {}), "VisibilityOnDemand": False}
    path.write_text(yaml.safe_dump(configuration))
    (folder / "kustomization.yaml").write_text(json.dumps({"resources": ["config/default"], "patches": _patches()}))
    kubectl(cluster, "apply", "--server-side", "-k", str(folder))
    running = Kueue(cluster=cluster)
    running.wait_ready()
    return running


def find_build() -> Path:
    """The folder that tests/kueue/build.sh fills.

    Raises:
        FileNotFoundError: it has not run.
    """
    (version,) = re.findall(r"sigs\.k8s\.io/kueue (v\S+)", _MODULE_FILE.read_text())
    folder: Path = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "vgpu-kueue", version)
    if not (folder / "BUILT").exists():
        raise FileNotFoundError(f"Kueue {version} is not built: run make kueue")
    return folder


def _patches() -> list[Object]:
    changes = [
        {"op": "replace", "path": f"{_CONTAINER}/image", "value": _IMAGE},
        {"op": "replace", "path": f"{_CONTAINER}/imagePullPolicy", "value": "Never"},
        {"op": "add", "path": f"{_CONTAINER}/securityContext/runAsUser", "value": 65532},  # the published image sets it
        {"op": "remove", "path": f"{_CONTAINER}/livenessProbe"},
    ]
    deleted = {"$patch": "delete", "apiVersion": "apiregistration.k8s.io/v1", "kind": "APIService", "metadata": {"name": "all"}}
    return [
        {"target": {"kind": "Deployment"}, "patch": json.dumps(changes)},
        {"target": {"kind": "APIService"}, "patch": json.dumps(deleted)},
    ]
