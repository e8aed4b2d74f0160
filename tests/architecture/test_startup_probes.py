"""A service can start on a node whose CPUs are all busy, where its pod gets no more CPU time than it requests."""

import pytest

from vgpu_kube.quantity import parse_exactly
from vgpu_testkit.helm import enabled, template

# A restart begins the imports again, so a service that misses its startup probe once may never start.
CPU_SECONDS_PER_START = 3


@pytest.mark.render
def test_startup_probes_allow_for_the_cpu_request_of_their_pod():
    cpu_seconds = {}
    for workload in template(enabled("device-plugin", "monitor", "preemption", "webhook")).values():
        if workload["kind"] not in ("DaemonSet", "Deployment"):
            continue
        containers = workload["spec"]["template"]["spec"]["containers"]
        cpus = sum(parse_exactly(container["resources"]["requests"]["cpu"], field="cpu") for container in containers)
        for container in containers:
            if probe := container.get("startupProbe"):
                allowed_s = probe["periodSeconds"] * probe["failureThreshold"]
                cpu_seconds[container["name"]] = allowed_s * cpus / len(containers)

    assert len(cpu_seconds) == 8
    assert {name: seconds for name, seconds in cpu_seconds.items() if seconds < CPU_SECONDS_PER_START} == {}
