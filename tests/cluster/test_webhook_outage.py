"""What Kubernetes backs off from during an outage of the webhook starts when it is back. The deadlines are the shipped ones."""

import re
import signal
import subprocess
from itertools import count

import pytest

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu.rollout import kubectl
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.fan_out import MEMORY_BUDGET, WORKLOADS, add_idle_node, label_namespace, pod_with, workload
from vgpu_testkit.cluster.packing import TIMEOUT_S, Site, new_site
from vgpu_testkit.cluster.users import denial
from vgpu_testkit.cluster.vgpu.webhook import converts_short_form, restarted_webhook, webhook
from vgpu_testkit.kubectl.scheduling import claim_for, share

_OPTION = "--webhook-namespace=kube-public"
# Kubernetes doubles its pause from 5 ms, so the next one is 655 s. It first completes an earlier, shorter pause, so a workload
# can also recover by itself. A Job's pause is at most 60 s.
_FAILURES = 18


@pytest.fixture(scope="module")
def running_cluster(control_plane: Cluster) -> Cluster:
    return control_plane


def _create_backed_off(site: Site, path: str, document: Object, *, failures: int = _FAILURES) -> None:
    """Creates the object, and changes it until its controller has failed as often as in a long outage."""
    metadata = site.create(path, document)["metadata"]
    events = f"/api/v1/namespaces/{site.name}/events?fieldSelector=involvedObject.uid={metadata['uid']}"
    attempts = count()

    def has_failed_enough() -> bool:
        site.api.patch(f"{path}/{metadata['name']}", {"metadata": {"annotations": {"try": str(next(attempts))}}})
        rejections = (event for event in site.api.get(events)["items"] if "failed calling webhook" in event["message"])
        return sum(event["count"] for event in rejections) >= failures

    wait_until(has_failed_enough, f"the controller backs off from {path}")


def _wait_bound(site: Site, number: int) -> list[Object]:
    path = f"{site.pods}?fieldSelector=spec.nodeName!="
    return site.api.wait_for(path, lambda pods: len(pods["items"]) >= number, timeout_s=TIMEOUT_S)["items"]


def test_rejected_pods_and_claims_start_when_the_webhook_is_back(cluster: Cluster) -> None:
    with (
        webhook(cluster, _OPTION) as process,
        new_site(cluster) as unlimited,
        new_site(cluster) as limited,
        new_site(cluster) as freed,
    ):
        for site in (unlimited, limited, freed):
            add_idle_node(site)
        process.kill()
        process.wait()
        claim = {"metadata": {"name": "probe"}, "spec": claim_for(share(4, 10))["spec"]}
        for site, names in ((freed, "a"), (limited, "abc")):
            label_namespace(site, {MEMORY_BUDGET: "8Gi"})
            wait_until(lambda site=site: denial(site.api, "POST", site.claims, claim), "the budget applies")
            for name in names:
                _create_backed_off(site, site.pods, site.pod() | {"metadata": {"name": name}})
        spec = pod_with(unlimited, {"manager.nvidia.com/memory": "4Gi"})["spec"]
        for resource, api in WORKLOADS.items():
            path = f"{api}/namespaces/{unlimited.name}/{resource}"
            failures = 4 if resource == "jobs" else _FAILURES
            _create_backed_off(unlimited, path, workload(resource, "web", spec), failures=failures)
        assert unlimited.place(unlimited.pod()) == "a"  # Without a budget, a claim does not need the webhook.
        # This comes last, because Kubernetes keeps one of the earlier, shorter pauses.
        label_namespace(freed, {MEMORY_BUDGET: None})

        with restarted_webhook(cluster, _OPTION):
            owners = [pod["metadata"].get("ownerReferences", [{"kind": "none"}])[0]["kind"] for pod in _wait_bound(unlimited, 6)]
            assert sorted(owners) == ["DaemonSet", "Job", "ReplicaSet", "ReplicationController", "StatefulSet", "none"]
            assert [pod["metadata"]["name"] for pod in _wait_bound(freed, 1)] == ["a"]
            assert [pod["metadata"]["name"] for pod in _wait_bound(limited, 2)] == ["a", "b"]


def _url_in_error(site: Site) -> str:
    pod = pod_with(site, {"manager.nvidia.com/memory": "4Gi"})
    return re.findall(r"https://[^?]+", denial(site.api, "POST", site.pods, pod))[0]


def _status_for_tenant(cluster: Cluster, url: str) -> str:
    """A valid path answers this empty review with 400."""
    curl = ("curl", "-sk", "--interface", "127.0.0.2", "-o", "/dev/null", "-w", "%{http_code}")
    return subprocess.check_output([*cluster.command_prefix, *curl, "-d", "{}", url], text=True)


def _wait_expired(cluster: Cluster, url: str) -> None:
    """The API server gets every answer meanwhile. The tenant waits for new paths, because its call would also cause them."""

    def has_expired() -> bool:
        assert converts_short_form(cluster)
        configurations = kubectl(cluster, "get", "mutatingwebhookconfigurations,validatingwebhookconfigurations", "-o", "json")
        return url not in configurations and _status_for_tenant(cluster, url) == "404"

    wait_until(lambda: converts_short_form(cluster), "the webhook is back")
    wait_until(has_expired, "the path has expired", timeout_s=150)


def test_path_that_an_error_has_shown_expires_after_a_restart_and_after_a_timeout(cluster: Cluster) -> None:
    with webhook(cluster, _OPTION) as killed, new_site(cluster) as site:
        killed.kill()
        killed.wait()
        shown = _url_in_error(site)

        with restarted_webhook(cluster, _OPTION) as frozen:
            _wait_expired(cluster, shown)

            frozen.send_signal(signal.SIGSTOP)
            shown = _url_in_error(site)
            frozen.send_signal(signal.SIGCONT)

            _wait_expired(cluster, shown)
