"""Preemption on the real scheduler beside a control with a device plugin, and what a hold does to the node's other pods.

benchmarks/preemption.py compares the times of the same cases.
"""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial

import pytest

from vgpu_kube.scheduling import holds
from vgpu_testkit.cluster.users import denial
from vgpu_testkit.logs.watched import assert_clean_logs
from vgpu_testkit.preemption import cases
from vgpu_testkit.preemption.cases import Stage, run_case
from vgpu_testkit.preemption.rig import TIMEOUT_S, running_rig, wait_for

RBAC = "/apis/rbac.authorization.k8s.io/v1"
# The number of pods that are deleted. For higher pods that take the room, kube-scheduler may delete more.
VICTIMS = {
    cases.one_victim: 1,
    cases.victims_exit_one_after_the_other: 2,
    cases.higher_pods_take_the_room_three_times: 4,
    cases.pods_start_in_order: 4,
    cases.higher_pod_fits_beside_a_hold: 1,
    cases.pod_needs_its_victims_cpu: 1,
    cases.pod_needs_the_cpu_of_another_pod: 2,
}


@pytest.fixture(scope="module")
def rig():
    with running_rig() as running:
        running.start()
        yield running


@pytest.fixture
def stage(rig):
    with closing(Stage(rig, "dra")) as stage:
        yield stage


def _compare(rig, case, kind):
    with ThreadPoolExecutor() as pool:
        control, ours = pool.map(partial(run_case, rig, case), ("plugin", kind))
    assert ours.victims == VICTIMS[case] <= control.victims


def _preempting(stage, **options):
    """Fills the stage, and returns when the pod `new` waits for its victim."""
    stage.fill(1, **options)
    stage.submit("new", stage.gpus(), **options)
    stage.wait_terminating()


def _assert_bound_after_one_victim(stage):
    assert (stage.wait_bound("new"), stage.victims()) == ("a", ["old0"])
    stage.wait_released()


@pytest.mark.parametrize("case", VICTIMS, ids=lambda case: case.__name__)
def test_pod_is_bound_with_no_more_victims_than_with_a_device_plugin(rig, case):
    _compare(rig, case, "dra")

    assert_clean_logs("controller")


@pytest.mark.parametrize(
    "case", [cases.victims_tolerate_every_taint, cases.victims_tolerate_the_hold], ids=lambda case: case.__name__
)
def test_pod_is_bound_although_the_replacements_tolerate_the_taint(rig, case):
    """A slow scheduler can lose the first hand-over, so only the benchmark compares the victims."""
    assert run_case(rig, case, "dra").victims >= 2


def test_pool_with_only_shares_needs_no_more_victims(rig):
    _compare(rig, cases.victims_exit_one_after_the_other, "shares")


def test_cpu_pod_and_daemon_set_update_complete_while_the_victim_exits(rig, stage):
    rig.run_controllers("daemonset-controller")
    spec = {"selector": {"matchLabels": {"app": "agent"}}, "template": stage.pod("agent", None, grace_s=0)}
    metadata = {"name": "agent", "namespace": stage.name}
    _preempting(stage)
    agent = stage.create({"apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": metadata, "spec": spec})
    stage.wait_bound("agent")

    rig.api.patch(agent, {"spec": {"template": {"metadata": {"labels": {"version": "2"}}}}})

    wait_for(
        lambda: any("version" in pod["metadata"]["labels"] and "nodeName" in pod["spec"] for pod in stage.pods("agent")),
        "the new version is bound",
    )
    assert stage.run("cpu", None) == "a"
    assert (stage.holds(), stage.held_devices(), len(stage.terminating())) == ([], ["gpu-0", "vgpu-0"], 1)
    stage.finish_victims()
    _assert_bound_after_one_victim(stage)


@pytest.mark.parametrize("cpu", [1, 10], ids=["rules", "rules and taint"])
def test_victim_that_exits_between_two_controllers_dies_once(rig, stage, cpu):
    _preempting(stage, cpu=cpu)

    rig.process.terminate()
    assert rig.process.wait(TIMEOUT_S) == 0
    stage.finish_victims()
    cases.wait_until_scheduler_has_tried_all(stage)
    rig.start()

    _assert_bound_after_one_victim(stage)


def test_victim_dies_once_although_the_api_server_restarts(rig, stage):
    _preempting(stage)
    (victim,) = stage.terminating()

    rig.restart_api_server()
    rig.finish(victim)

    assert wait_for(lambda: stage.node_of("new"), "it is bound", timeout_s=3 * TIMEOUT_S) == "a"
    _assert_bound_after_one_victim(stage)


@pytest.mark.parametrize("is_tainted", [True, False], ids=["killed", "stopped"])
def test_hold_of_release_0_5_0_is_completed(rig, stage, is_tainted):
    """The test makes the writes of that release. It removed its taint when it was stopped."""
    rig.kill()
    stage.fill(1)
    toleration = {"key": holds.KEY, "operator": "Equal", "value": "0123456789abcdef", "effect": "NoSchedule"}
    new = stage.submit("new", stage.gpus(), tolerations=[toleration])
    rig.api.wait_for(new, lambda pod: "conditions" in pod["status"], timeout_s=TIMEOUT_S)
    taint = {**toleration, "operator": None, "timeAdded": rig.api.get(new)["metadata"]["creationTimestamp"]}
    rig.api.patch(f"/api/v1/nodes/{stage.name}-a", {"spec": {"taints": [taint] if is_tainted else []}})
    victim = f"{stage.path}/pods/{stage.pods('old0')[0]['metadata']['name']}"
    condition = {"type": "DisruptionTarget", "status": "True", "reason": "VgpuPreempted"}
    rig.api.patch(f"{victim}/status", {"status": {"conditions": [condition]}})
    rig.api.delete(victim)

    rig.start()

    wait_for(lambda: stage.held_devices() and not stage.holds(), "rules have replaced the taint")
    stage.finish_victims()
    _assert_bound_after_one_victim(stage)


def test_rules_are_deleted_with_the_component_and_nodes_are_then_tainted_instead():
    with running_rig() as rig, closing(Stage(rig, "dra")) as stage:
        rig.run_controllers("garbage-collector-controller")
        rig.start()
        _preempting(stage)
        rig.kill()
        assert stage.held_devices() == ["gpu-0", "vgpu-0"]

        rig.api.delete(f"{RBAC}/clusterroles/{holds.RULE_OWNER}")

        stage.wait_released()
        stage.delete_waiting_pods()
        wait_for(lambda: "forbidden" in denial(rig.as_controller, "DELETE", f"{rig.rules_path}/none"), "RBAC denies rules")
        rig.start()
        for case in (cases.victims_exit_one_after_the_other, cases.higher_pods_take_the_room_three_times):
            _compare(rig, case, "dra")
        assert rig.logged("GPUs cannot be held") >= 1
