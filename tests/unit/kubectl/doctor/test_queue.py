"""`kubectl vgpu doctor` warns before usage updates and a long queue stall the scheduler."""

import json
import time

import pytest

from vgpu_kubectl.commands.doctor.command import doctor
from vgpu_kubectl.commands.doctor.policy.queue_checks import QueueLoad
from vgpu_state.objects.claim_usage import ClaimReading, encode_data
from vgpu_state.usage import DeviceUsage
from vgpu_testkit.kubectl.documents import claim
from vgpu_testkit.kubectl.in_process import json_output
from vgpu_testkit.messages import Mentions

NOW_S = 1_800_000_000


def updated(time_s, name="small"):
    reading = ClaimReading(pod="train", pod_uid="", container="main", part=DeviceUsage(gpu_uuid="GPU-0", device="vgpu-0"))
    found = claim(name, "train", device="vgpu-0")
    data = json.loads(encode_data([reading], time_s=time_s))
    found["status"]["devices"] = [{"driver": "manager.nvidia.com", "pool": "node-a", "device": "vgpu-0", "data": data}]
    return found


def pending(name="waiting", *, reason="Unschedulable", message="", claims=({"name": "gpu"},)):
    condition = {"type": "PodScheduled", "status": "False", "reason": reason, "message": message}
    return {
        "metadata": {"namespace": "default", "name": name},
        "spec": {"containers": [], "resourceClaims": list(claims)},
        "status": {"phase": "Pending", "conditions": [condition]},
    }


@pytest.mark.parametrize(
    ("pod", "pods", "age_s", "version", "warnings"),
    [
        (pending(), 2500, 59, "v1.37.2", 1),
        (pending(claims=(), message="8 cannot allocate all claims"), 2500, 59, "v1.36.3", 1),
        (pending(), 2499, 59, "v1.37.2", 0),
        (pending(), 2500, 60, "v1.37.2", 0),
        (pending(), 2500, 59, "v1.38.0", 0),
        (pending(reason="SchedulingGated"), 2500, 59, "v1.37.2", 0),
        (pending(claims=(), message="8 Insufficient cpu"), 2500, 59, "v1.37.2", 0),
    ],
    ids=["at the limit", "extended resource", "fewer pods", "older updates", "newer scheduler", "gated", "no claims"],
)
def test_only_recent_updates_and_pods_that_wait_for_devices_count(pod, pods, age_s, version, warnings):
    load = QueueLoad(NOW_S)
    assert len(list(load.note_pods([pod] * pods))) == pods
    for updated_claim in [updated(NOW_S - age_s)] * 1200:
        load.add(updated_claim)

    assert len(list(load.findings(version))) == warnings


def test_doctor_names_the_figures_and_the_remedies(terminal):
    terminal.objects["pods"] = [pending(f"waiting-{number}") for number in range(2500)]
    terminal.objects["resourceclaims"] = [updated(time.time() + 3600, f"claim-{number}") for number in range(1200)]

    (found,) = (finding for finding in json_output(terminal, doctor, node="")["findings"] if "usage updates" in finding["said"])

    assert found == {
        "verdict": "note",
        "said": Mentions("20 usage updates a second", "2500 Pending pods"),
        "advice": Mentions("SchedulerPreQueueingHints", "Kueue", "--usage-writes-per-minute", "--publish-usage"),
    }
