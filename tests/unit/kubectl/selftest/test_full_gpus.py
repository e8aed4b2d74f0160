"""`kubectl vgpu selftest` when its pod is unschedulable or would take borrowed memory, and its cleanup after a failure."""

import json
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from functools import partial
from socketserver import ThreadingUnixStreamServer

import pytest

from vgpu_kubectl.commands.selftest import run
from vgpu_kubectl.commands.selftest.attach import AttachRun
from vgpu_kubectl.commands.selftest.command import selftest
from vgpu_kubectl.commands.selftest.policy.kinds import Scope
from vgpu_kubectl.parser import cluster_parser
from vgpu_kubectl.transport.api import Api
from vgpu_state.usage import ContainerUsage, DeviceUsage, NodeUsage, PhysicalGpuUsage, encode_usage
from vgpu_testkit.kubectl.api_server import ApiHandler, ApiServer
from vgpu_testkit.kubectl.documents import CLASSES, claim, classic_pod, our_pod, share_device, slice_of
from vgpu_testkit.messages import Mentions

NO_DEVICE = "0/1 nodes are available: 1 cannot allocate all claims."
UNHEALTHY = {"key": "manager.nvidia.com/unhealthy", "effect": "NoSchedule"}


class Site:
    """One GPU of 12 GiB, of which a share has 11. The user has the permissions of `helm test`, and no pod is ever scheduled."""

    def __init__(self, socket):
        plugin = our_pod("dra-plugin", node="node-a", port=9400)
        plugin["metadata"] |= {"namespace": "default", "creationTimestamp": "2026-01-01T00:00:00Z"}
        plugin["spec"]["containers"][0]["image"] = "vgpu-dra-plugin"
        self.socket, self.rejection, self.dry_run = socket, NO_DEVICE, (201, "")
        self.loses_responses = False
        self.hidden, self.answers, self.created_claims = ["pods"], {}, []
        self.node = {"metadata": {"name": "node-a"}, "spec": {}, "status": {"allocatable": {"cpu": "8", "memory": "32Gi"}}}
        self.objects = {
            "resourceslices": [slice_of("node-a", share_device(0, gib=12))],
            "resourceclaims": [claim("held", "player", device="vgpu-0", gib=11, cores=30)],
            "deviceclasses": list(CLASSES),
            "nodes": [self.node],
            "pods": [plugin],
            "events": [],
            "jobs": [],
        }

    def selftest(self, *arguments):
        options = cluster_parser().parse_args(["selftest", "--namespace=default", *arguments])
        with self.api() as api:
            return selftest(options, api)

    @contextmanager
    def api(self):
        handler = partial(_Writes, self, api=ApiServer({"objects": self.objects, "hidden": self.hidden, "answers": self.answers}))
        with ThreadingUnixStreamServer(self.socket, handler) as server, ThreadPoolExecutor(8) as threads:
            threads.submit(server.serve_forever, 0.002)
            try:
                with closing(Api(self.socket, threads, lambda: "default")) as api:
                    yield api
            finally:
                server.shutdown()

    def create(self, resource, document):
        document["metadata"] |= {"namespace": "default", "uid": "probe"}
        self.objects[resource].append(document)
        if resource == "resourceclaims":
            self.created_claims.append(document)
        if resource == "pods":
            document["status"] = {"phase": "Pending"}
        if resource == "jobs":
            condition = {"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": self.rejection}
            metadata = document["metadata"] | {"labels": {"batch.kubernetes.io/job-name": document["metadata"]["name"]}}
            status = {"phase": "Pending", "conditions": [condition]}
            self.objects["pods"].append({"metadata": metadata, "spec": document["spec"]["template"]["spec"], "status": status})


class _Writes(ApiHandler):
    def __init__(self, site, *arguments, api):
        self.site = site
        super().__init__(*arguments, api=api)

    def do_POST(self):  # noqa: N802
        document = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if "dryRun" in self.path:
            code, message = self.site.dry_run
            self._answer(code, {"kind": "Status", "code": code, "message": message})
        else:
            self.site.create(self.path.rpartition("/")[2], document)
            if self.site.loses_responses:
                self._answer(504, {"kind": "Status", "code": 504, "reason": "Timeout", "message": "request did not complete"})
            else:
                self._answer(201, document)

    def do_DELETE(self):  # noqa: N802
        self.rfile.read(int(self.headers["Content-Length"]))
        for documents in self.site.objects.values():
            documents[:] = [document for document in documents if document["metadata"].get("uid") != "probe"]
        self._answer(200, {})

    def _answer(self, code, document):
        body = json.dumps(document).encode()
        self.send_response(code)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


@pytest.fixture
def site(short_dir, monkeypatch):
    monkeypatch.setattr(run, "_BLOCKED_S", -1)
    monkeypatch.setattr(signal, "signal", lambda number, handler: None)
    monkeypatch.setenv("KUBECTL_VGPU_NAMESPACE", "default")
    return Site(f"{short_dir}/api")


def test_full_gpu_is_skipped_with_the_flag(site):
    result = site.selftest("--skip-if-full")

    assert (result.is_good, result.document["passed"]) == (True, False)
    assert [line for line in result.shown if "not run" not in line] == [
        "SKIP  pod             the GPUs are in use and have no room for a 2048 MiB share, so enforcement was not tested",
        "PASS  short-form      a pod with manager.nvidia.com/memory is admitted in namespace default",
        "PASS  cleanup         the Job, its pod and its claim are deleted",
        "→ to test enforcement, stop a GPU pod first; a share can be as small as --memory 1Gi (Helm: selfTest.memory=1Gi)",
    ]


def test_full_gpu_fails_without_the_flag(site):
    result = site.selftest()

    assert not result.is_good
    assert result.shown[0] == Mentions("FAIL  pod", "did not start", "needs 2Gi")
    assert result.shown[-1] == Mentions("stop a GPU pod")


@pytest.mark.parametrize("lack", ["Insufficient memory", "Insufficient cpu, 1 Insufficient memory", "Too many pods"])
def test_node_that_other_pods_fill_is_skipped_with_the_flag(site, lack):
    site.objects["resourceclaims"], site.rejection = [], f"0/1 nodes are available: 1 {lack}."

    skipped = site.selftest("--skip-if-full")

    assert (skipped.is_good, skipped.document["passed"]) == (True, False)
    assert skipped.shown[0] == "SKIP  pod             other pods fill the GPU nodes, so enforcement was not tested"
    assert skipped.shown[-1] == "→ to test enforcement, make room on a GPU node for a pod with 100m of CPU and 256Mi of memory"


def test_full_node_fails_without_the_flag(site):
    site.rejection = "0/1 nodes are available: 1 Insufficient memory."

    result = site.selftest()

    assert not result.is_good
    assert result.shown[-1] == Mentions("make room on a GPU node")


def test_full_node_without_gpus_does_not_excuse_a_gpu_that_has_room(site):
    site.objects["resourceclaims"] = []
    site.rejection = "0/2 nodes are available: 1 Insufficient memory, 1 cannot allocate all claims."

    assert site.selftest("--skip-if-full").shown[0] == Mentions("FAIL  pod", "did not start")


def test_tainted_gpu_fails_on_a_full_node(site):
    site.objects["resourceslices"] = [slice_of("node-a", share_device(0, gib=12, taints=(UNHEALTHY,)))]
    site.rejection = "0/1 nodes are available: 1 Insufficient memory."

    assert site.selftest("--skip-if-full").shown[0] == Mentions("FAIL  pod", "unschedulable")


def test_unreachable_webhook_fails_on_a_full_gpu(site):
    site.dry_run = (500, 'failed calling webhook "short-form.manager.nvidia.com": context deadline exceeded')

    result = site.selftest("--skip-if-full")

    assert not result.is_good
    assert [line.split()[1] for line in result.shown if line.startswith("FAIL")] == ["short-form"]


@pytest.mark.parametrize("fault", ["tainted", "unpublished", "too small", "cordoned", "no CPU", "has room"])
def test_pod_that_waits_for_another_reason_fails_with_the_flag(site, fault):
    if fault == "tainted":
        site.objects["resourceslices"] = [slice_of("node-a", share_device(0, gib=12, taints=(UNHEALTHY,)))]
    elif fault == "unpublished":
        site.objects["resourceslices"] = []
    elif fault == "cordoned":
        site.node["spec"] = {"unschedulable": True}
    elif fault == "no CPU":
        site.node["status"]["allocatable"]["cpu"] = "50m"
        site.rejection = "0/1 nodes are available: 1 Insufficient cpu."
    elif fault == "has room":
        site.objects["resourceclaims"] = []

    result = site.selftest("--skip-if-full", "--memory=16Gi" if fault == "too small" else "--memory=2Gi")

    assert not result.is_good
    assert result.shown[0] == Mentions("FAIL  pod", "unschedulable" if fault == "tainted" else "did not start")
    assert Mentions("stop a GPU pod") not in result.shown


@pytest.mark.parametrize(("healthy", "is_good"), [("1", True), ("0", False)])
def test_resource_of_a_device_plugin_is_full_only_if_it_has_healthy_gpus(site, healthy, is_good):
    holder = classic_pod("player", 1, node="node-a")
    holder["metadata"]["namespace"] = "media"
    site.objects["pods"].append(holder)
    site.node["status"]["allocatable"]["nvidia.com/gpu"] = healthy
    site.rejection = "0/1 nodes are available: 1 Insufficient nvidia.com/gpu."

    result = site.selftest("--skip-if-full", "--kind=nvidia.com/gpu")

    assert result.is_good == is_good
    assert result.shown[0] == (Mentions("SKIP", "no room for one nvidia.com/gpu") if is_good else Mentions("FAIL", "not start"))


def lend(site, *, used_mib, share_gib=1, max_gib=12, desktop_mib=0, gpus=1):
    """Leaves only a borrower on the first GPU of 12 GiB, and adds a monitor."""
    site.objects["pods"][0]["spec"]["containers"][0]["env"] = [{"name": "VGPU_BORROWING", "value": "true"}]
    site.objects["resourceslices"] = [slice_of("node-a", *(share_device(number, gib=12) for number in range(gpus)))]
    site.objects["resourceclaims"] = [borrower := claim("llm", "llm", device="vgpu-0", gib=share_gib, cores=10)]
    borrower["metadata"]["annotations"] = {"manager.nvidia.com/max-memory": f"{max_gib}Gi"}
    site.objects["pods"].append(monitor := our_pod("monitor", node="node-a", port=9410))
    monitor["metadata"]["namespace"] = "default"
    sizes = {"memory_limit_bytes": share_gib << 30, "memory_max_bytes": max_gib << 30}
    part = DeviceUsage(gpu_uuid="gpu-0000", device="vgpu-0", claim="llm", memory_used_bytes=used_mib and used_mib << 20, **sizes)
    container = ContainerUsage(namespace="default", pod="llm", pod_uid="llm", container="main", parts=(part,))
    used_bytes = ((used_mib or 0) + desktop_mib) << 20
    gpu = PhysicalGpuUsage(index=0, number=0, uuid="gpu-0000", model="T4", memory_bytes=12 << 30, memory_used_bytes=used_bytes)
    usage = encode_usage(NodeUsage(node="node-a", gpus=(gpu,), containers=(container,))).decode()
    site.hidden = []
    site.answers["/api/v1/namespaces/default/pods/monitor:9410/proxy/usage"] = {"status": 200, "text": usage}


def selectors(site):
    """The selectors of each claim that the self-test has created."""
    requests = (created["spec"]["devices"]["requests"][0]["exactly"] for created in site.created_claims)
    return [[selector["cel"]["expression"] for selector in request.get("selectors", ())] for request in requests]


def test_borrowed_memory_is_skipped_with_the_flag_and_gets_no_claim(site):
    lend(site, used_mib=10241)

    result = site.selftest("--skip-if-full")

    assert (result.is_good, result.document["passed"], selectors(site)) == (True, False, [])
    assert [line for line in result.shown if "not run" not in line] == [
        "SKIP  pod             borrowers on node-a use the GPU memory that a 2048 MiB share needs, so enforcement was not tested",
        "PASS  short-form      a pod with manager.nvidia.com/memory is admitted in namespace default",
        "PASS  cleanup         nothing was created",
        "→ to test enforcement, wait until they free it; a share can be as small as --memory 1Gi (Helm: selfTest.memory=1Gi)",
    ]


@pytest.mark.parametrize("arguments", [(), ("node-a",), ("--compute",)])
def test_borrowed_memory_fails_without_the_flag(site, arguments):
    lend(site, used_mib=10241)

    result = site.selftest(*arguments)

    assert (result.is_good, selectors(site)) == (False, [])
    assert result.shown[0] == Mentions("FAIL  pod", "borrowers on node-a use")


@pytest.mark.parametrize(
    ("used_mib", "desktop_mib", "memory", "claims"),
    [(10240, 0, "2Gi", 1), (10241, 0, "1Gi", 1), (9216, 1024, "2Gi", 1), (9216, 1025, "2Gi", 0), (1024, 0, "11Gi", 1)],
)
def test_share_is_requested_if_it_fits_beside_the_loan_and_a_desktop(site, used_mib, desktop_mib, memory, claims):
    lend(site, used_mib=used_mib, desktop_mib=desktop_mib)

    site.selftest(f"--memory={memory}")

    assert selectors(site) == [[]] * claims


def test_claim_selects_the_gpus_without_a_loan_and_is_skipped_if_it_gets_none(site):
    lend(site, used_mib=11000, gpus=3)
    site.objects["resourceclaims"].append(claim("held", "player", device="vgpu-1", gib=11, cores=30))

    result = site.selftest("--skip-if-full")

    assert selectors(site) == [["""device.attributes['manager.nvidia.com'].uuid in ["gpu-0002"]"""]]
    assert (result.is_good, result.shown[0]) == (True, Mentions("SKIP  pod", "borrowers on node-a use"))


def test_gpu_that_is_full_without_its_loan_does_not_blame_the_borrower(site):
    lend(site, used_mib=11500, share_gib=11)

    result = site.selftest("--skip-if-full")

    assert (selectors(site), result.shown[0]) == ([], Mentions("SKIP  pod", "no room for a 2048 MiB share"))


@pytest.mark.parametrize("fault", ["tainted", "too small"])
def test_loan_does_not_excuse_a_gpu_that_could_not_hold_the_share(site, fault):
    lend(site, used_mib=11000)
    site.objects["resourceslices"] = [slice_of("node-a", share_device(0, gib=12, taints=(UNHEALTHY,) * (fault == "tainted")))]

    result = site.selftest("--skip-if-full", "--memory=16Gi" if fault == "too small" else "--memory=2Gi")

    assert (result.is_good, result.shown[0]) == (False, Mentions("FAIL  pod"))


@pytest.mark.parametrize(("max_gib", "claims"), [(10, 1), (11, 0)])
@pytest.mark.parametrize("fault", ["no monitor", "no permission", "no reading"])
def test_borrower_whose_usage_is_unknown_counts_with_its_maximum(site, fault, max_gib, claims):
    lend(site, used_mib=None if fault == "no reading" else 100, max_gib=max_gib)
    site.hidden = ["pods"] if fault == "no permission" else []
    if fault == "no monitor":
        site.objects["pods"].pop()

    result = site.selftest("--skip-if-full")

    assert selectors(site) == [[]] * claims
    if not claims:
        remedy = {"no monitor": "components/monitor", "no permission": "pods/proxy", "no reading": "doctor"}[fault]
        assert (result.shown[0], result.shown[-1]) == (Mentions("SKIP  pod", "may use"), Mentions(remedy))


def test_maximum_is_no_obstacle_on_a_node_that_does_not_lend(site):
    lend(site, used_mib=None)
    site.objects["pods"][0]["spec"]["containers"][0]["env"] = []

    site.selftest()

    assert selectors(site) == [[]]


@pytest.mark.parametrize(
    ("hidden", "used_mib", "remedy"),
    [
        (["resourceclaims"], 1024, None),
        (["resourceclaims"], 1025, "permission to list resourceslices and resourceclaims"),
        (["resourceslices"], 1025, "permission to list resourceslices and resourceclaims"),
        (["resourceclaims", "pods"], 100, "pods/proxy"),
    ],
)
def test_user_without_the_lists_tests_only_if_the_monitor_shows_no_loan(site, hidden, used_mib, remedy):
    lend(site, used_mib=used_mib)
    site.hidden = hidden

    result = site.selftest()

    assert selectors(site) == ([] if remedy else [[]])
    if remedy:
        assert (result.shown[0], result.shown[-1]) == (Mentions("FAIL  pod", "may use"), Mentions(remedy))


@pytest.mark.parametrize(
    ("gpus", "created", "message"),
    [
        (1, [], "borrowers on node-a use"),
        (2, [["""device.attributes['manager.nvidia.com'].uuid in ["gpu-0001"]"""]], "timed out"),
    ],
)
def test_attached_share_avoids_a_loan_too(site, gpus, created, message):
    lend(site, used_mib=11000, gpus=gpus)
    site.objects["limitranges"] = []
    spec = {"nodeName": "node-a", "containers": [{"name": "probe", "image": "vgpu-dra-plugin"}]}
    pod = {"metadata": {"namespace": "default", "name": "waiting", "uid": "7"}, "spec": spec}

    with site.api() as api:
        check = AttachRun(api, node="node-a", limit_bytes=2 << 30, timeout_s=0, scope=Scope(kind="share"))._attach(pod)

    assert (selectors(site), check.message) == (created, Mentions(message))


def test_job_is_deleted_although_the_response_to_its_creation_is_lost(site):
    site.loses_responses = True

    result = site.selftest()

    assert result.shown[0] == Mentions("FAIL  pod", "request did not complete")
    assert "PASS  cleanup         the Job and its pod are deleted" in result.shown
    assert site.objects["jobs"] == []


def test_ctrl_c_deletes_the_job(site, monkeypatch):
    jobs_at_interrupt = []

    def interrupt(_job):
        jobs_at_interrupt.extend(site.objects["jobs"])
        raise KeyboardInterrupt

    monkeypatch.setattr(run.ProbeJob, "read_pod", interrupt)

    with pytest.raises(KeyboardInterrupt):
        site.selftest()

    assert (len(jobs_at_interrupt), site.objects["jobs"]) == (1, [])
    assert [claim["metadata"]["name"] for claim in site.objects["resourceclaims"]] == ["held"]
