"""`kubectl vgpu recommend`, from the API server's objects and the monitor's history to its output."""

import json
from dataclasses import replace

import pytest

from vgpu_state.usage import ContainerUse, PartUse, encode_usage
from vgpu_testkit.kubectl.documents import claim, our_pod
from vgpu_testkit.kubectl.program import proxied
from vgpu_testkit.kubectl.resizing import UID, extension_of_notebook, notebook
from vgpu_testkit.kubectl.terminal import USE

MIB, GIB, DAY = 1 << 20, 1 << 30, 86400
BALANCE = {"manager.nvidia.com/vgpu-compute-policy": "balance"}
OWNER = {"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "web", "uid": "web", "controller": True}
SET = "kubectl set resources statefulset/web -n default -c main --limits=manager.nvidia.com/memory="


class Shares:
    """Running pods with a share of GPU 3, which has 80 GiB."""

    def __init__(self, terminal):
        self.terminal, self._uses = terminal, []
        container = {"name": "main", "resources": {"limits": {"manager.nvidia.com/memory": "40Gi"}}}
        web = {"metadata": {"namespace": "default", "name": "web", "uid": "web"}}
        web["spec"] = {"template": {"spec": {"containers": [container]}}}
        terminal.objects |= {"pods": [our_pod("monitor", node="node-a", port=9405)], "resourceclaims": [], "statefulsets": [web]}

    def add(self, name="notebook", *, gib=40, cores=30, peak_gib=3.0, namespace="default", annotations=None, **history):
        pod, own = notebook(), claim(name, name, device="vgpu-3", gib=gib, cores=cores)
        pod["metadata"] |= {"namespace": namespace, "name": name, "uid": UID if name == "notebook" else name}
        pod["metadata"]["ownerReferences"] = [OWNER] if name.startswith("web-") else []
        pod["spec"]["resourceClaims"][0]["resourceClaimName"] = name
        own["metadata"] |= {"namespace": namespace, "annotations": annotations or {}}
        self.terminal.objects["pods"].append(pod)
        self.terminal.objects["resourceclaims"].append(own)
        if peak_gib is not None:
            history = {"observed_s": DAY, "compute_peak_percent": 25, "idle_s": 0, **history}
            part = PartUse(gpu_uuid="GPU-0003", device="vgpu-3", memory_peak_bytes=int(peak_gib * GIB), **history)
            uid = pod["metadata"]["uid"]
            self._uses.append(ContainerUse(namespace=namespace, pod=name, pod_uid=uid, container="main", parts=(part,)))

    def extend(self, gib):
        extension, companion = extension_of_notebook("more", gib=gib, cores=1)
        self.terminal.objects["resourceclaims"].append(extension)
        self.terminal.objects["pods"].append(companion)

    def type(self, *arguments, **more):
        self.terminal.answers[proxied("monitor", 9405, "usage")] = encode_usage(
            replace(USE, containers=tuple(self._uses))
        ).decode()
        return self.terminal.type("recommend", *arguments, **more)

    def lines(self, *arguments):
        done = self.type(*arguments)
        assert (done.returncode, done.stderr) == (0, "")
        return [line.rstrip() for line in done.stdout.splitlines()]

    def found(self, *arguments):
        return json.loads(self.type("-o", "json", *arguments).stdout)["recommendations"]

    def advice(self, *arguments):
        """By pod: the findings, the suggested GiB and cores, and the commands."""
        return {
            one["pod"]: (
                ", ".join(one["findings"]),
                one["suggested"]["memory_bytes"] / GIB,
                one["suggested"]["cores_percent"],
                [action["command"] or action["change"] for action in one["actions"]],
            )
            for one in self.found(*arguments)
        }


@pytest.fixture
def shares(terminal):
    return Shares(terminal)


def test_output_has_the_request_the_peak_the_size_what_it_frees_and_the_change(shares):
    shares.add("web-0")
    shares.add("web-1", peak_gib=2)
    shares.add("notebook", gib=8, peak_gib=6, observed_s=4 * DAY, idle_s=3 * DAY)
    shares.add("tight", gib=8, peak_gib=7.9, at_memory_limit_s=2400, at_compute_limit_s=60)
    shares.add("right", gib=8, peak_gib=6)

    assert shares.lines() == [
        "POD       FINDING           REQUEST              PEAK  IDLE  SUGGESTED   FREES",
        "web-0     memory too large  40Gi, 30 %  3.0 GiB, 25 %  -     4Gi, 30 %   36Gi",
        "web-1     memory too large  40Gi, 30 %  2.0 GiB, 25 %  -     4Gi, 30 %   36Gi",
        "notebook  idle              8Gi, 30 %   6.0 GiB, 25 %  3d    stop        8Gi, 30 %",
        "tight     memory too tight  8Gi, 30 %   7.9 GiB, 25 %  -     10Gi, 30 %  -",
        "",
        "web-0: observed for 1d",
        "  With a restart: in statefulset/web, set `manager.nvidia.com/memory: 4Gi` in the limits of container main.",
        f"    {SET}4Gi",
        "",
        "notebook: observed for 4d",
        "  If it is no longer needed: delete pod notebook.",
        "    kubectl delete pod/notebook -n default",
        "",
        "tight: observed for 1d, 40m at its memory limit, 1m at its compute limit",
        "  Without a restart: resize it to 10Gi.",
        "    kubectl vgpu resize tight -n default --memory 10Gi",
        "",
        "Advice for 4 of 5 shares frees 80Gi, 30 %.",
        "Peaks exclude refused allocations. If a program runs out of memory, use `kubectl vgpu why`.",
        "TensorFlow fills any share by default, so it always looks tight: docs/use/right-size.md.",
    ]


@pytest.mark.parametrize(
    "history",
    [
        {"gib": 8, "peak_gib": 5.1},  # 7Gi would save too little
        {"gib": 8, "peak_gib": 7.5},
        {"gib": 1, "peak_gib": 0.1},
        {"gib": 80, "peak_gib": 79.9},  # the GPU has no more
        {"gib": 8, "peak_gib": 6, "idle_s": 3599},
        {"gib": 8, "peak_gib": 6, "compute_peak_percent": 30, "at_compute_limit_s": DAY // 4 - 1},
        {"gib": 8, "peak_gib": 6, "cores": 100, "compute_peak_percent": 100, "at_compute_limit_s": DAY},
        {"gib": 8, "peak_gib": 6, "compute_peak_percent": 1, "annotations": BALANCE},
        {"gib": 8, "peak_gib": 6, "compute_peak_percent": None, "idle_s": None},
    ],
)
def test_share_that_fits_gets_no_advice(shares, history):
    shares.add(**history)

    assert shares.lines() == ["Nothing to change."]


def test_short_observation_gives_no_advice_unless_the_user_accepts_it(shares):
    shares.add(observed_s=720)

    assert shares.lines() == ["No advice.", "Observed too briefly for a size: 1 share (12m at most). --min-observation is 1h."]
    assert shares.advice("--min-observation", "10m")["notebook"][:3] == ("memory too large", 4, 30)


def test_share_without_history_is_counted_with_the_reason(shares):
    shares.add(peak_gib=None)
    del shares.terminal.objects["pods"][0]

    first, second, third = shares.lines()

    assert (first, second) == ("No advice.", "Without usage history: 1 share.")
    assert "add components/monitor" in third


def test_share_that_was_never_used_is_idle_and_gets_no_size(shares):
    shares.add(peak_gib=0, compute_peak_percent=0, idle_s=DAY)

    assert shares.advice() == {"notebook": ("idle", 40, 30, ["kubectl delete pod/notebook -n default"])}


def test_claim_that_holds_all_compute_gets_fewer_cores(shares):
    shares.add(gib=8, peak_gib=6, cores=100)

    change = "use a copy of ResourceClaim notebook with `cores: 30`, and recreate pod notebook"
    assert shares.advice() == {"notebook": ("compute too large", 8, 30, [change])}


def test_claim_that_holds_all_compute_grows_only_with_a_restart(shares):
    shares.add(gib=8, peak_gib=8, cores=100, compute_peak_percent=90)

    assert shares.advice()["notebook"][3] == [
        "use a copy of ResourceClaim notebook with `memory: 10Gi`, and recreate pod notebook"
    ]


def test_throttled_share_gets_more_cores(shares):
    shares.add(gib=8, peak_gib=6, compute_peak_percent=29, at_compute_limit_s=DAY // 4)

    assert shares.advice() == {"notebook": ("compute too tight", 8, 40, ["kubectl vgpu resize notebook -n default --cores 40"])}


def test_resized_pod_shrinks_without_a_restart(shares):
    shares.add(gib=8, peak_gib=10)
    shares.extend(32)

    assert shares.advice() == {
        "notebook": ("memory too large", 12, 31, ["kubectl vgpu resize notebook -n default --memory 12Gi"])
    }


def test_resized_pod_shrinks_below_its_own_claim_only_with_a_restart(shares):
    shares.add(gib=8)
    shares.extend(32)

    assert shares.advice()["notebook"][3] == [
        "kubectl vgpu resize notebook -n default --memory 8Gi",
        "use a copy of ResourceClaim notebook with `memory: 4Gi`, and recreate pod notebook",
    ]


@pytest.mark.parametrize("other", [{"peak_gib": 30}, {"peak_gib": 30, "observed_s": 60}, {"peak_gib": None}])
def test_replica_that_may_need_its_share_keeps_the_size_of_all(shares, other):
    shares.add("web-0")
    shares.add("web-1", **other)

    assert shares.advice() == {}


def test_new_replica_counts_with_its_peak(shares):
    shares.add("web-0")
    shares.add("web-1", peak_gib=10, observed_s=60)

    assert shares.advice() == {"web-0": ("memory too large", 12, 30, [f"{SET}12Gi"])}


def test_tight_replica_grows_now_and_in_its_controller(shares):
    shares.add("web-0")
    shares.add("web-1", peak_gib=39)

    commands = ["kubectl vgpu resize web-1 -n default --memory 47Gi", f"{SET}47Gi"]
    assert shares.advice() == {"web-1": ("memory too tight", 47, 30, commands)}


@pytest.mark.parametrize(("idle_s", "commands"), [(0, []), (DAY, ["kubectl scale statefulset/web -n default --replicas=0"])])
def test_workload_is_stopped_only_if_all_replicas_are_idle(shares, idle_s, commands):
    shares.add("web-0", peak_gib=30, idle_s=DAY)
    shares.add("web-1", peak_gib=30, idle_s=idle_s)

    assert shares.advice()["web-0"] == ("idle", 40, 30, commands)


def test_other_namespaces_need_the_flag(shares):
    shares.add("other", namespace="research")

    assert shares.lines() == ["No running pod has a GPU share in namespace default; -A shows all namespaces."]
    assert shares.lines("-A")[1].startswith("research/other  memory too large")


def test_commands_act_on_the_selected_cluster(shares):
    shares.add(peak_gib=30, idle_s=DAY)

    assert shares.advice("--context", "my test")["notebook"][3] == ["kubectl delete pod/notebook -n default '--context=my test'"]


def test_history_of_an_earlier_pod_with_the_same_name_is_not_used(shares):
    shares.add()
    shares.terminal.objects["pods"][1]["metadata"]["uid"] = "newer"

    assert shares.advice() == {}


def test_tenant_who_cannot_list_all_namespaces_is_told_so(shares):
    done = shares.type("-A", hidden=["pods"])

    assert (done.returncode, "cannot list resource" in done.stderr) == (1, True)


def test_idle_replica_beside_a_busy_one_frees_nothing(shares):
    shares.add("web-0", gib=8, peak_gib=6)
    shares.add("web-1", gib=8, peak_gib=6, idle_s=DAY)
    shares.add("notebook")

    lines = shares.lines()

    assert lines[2] == "web-1     idle              8Gi, 30 %   6.0 GiB, 25 %  1d    8Gi, 30 %  -"
    assert "Advice for 2 of 3 shares frees 36Gi." in lines
    assert shares.found()[1]["frees"] == {"memory_bytes": 0, "cores_percent": 0}
