"""`kubectl vgpu doctor` names the setting to change when our pod waits for a host directory."""

import pytest

from vgpu_kubectl.commands.doctor.finding import Finding
from vgpu_kubectl.commands.doctor.policy.volume_checks import check_volumes
from vgpu_kubectl.output.prose import as_text


def _findings(volume: str, *, phase: str = "Pending") -> list[Finding]:
    pods = [{"metadata": {"name": node}, "spec": {"nodeName": node}, "status": {"phase": phase}} for node in ("a", "b")]
    message = f'MountVolume.SetUp failed for volume "{volume}" : hostPath type check failed: /x is not a directory'
    return list(
        check_volumes(
            pods, [{"involvedObject": {"name": name}, "message": message} for name in ("a", "a", "gone")], distributions={}
        )
    )


@pytest.mark.parametrize(
    ("volume", "setting"),
    [
        ("kubelet-registration", "kubeletDir"),
        ("kubelet-pod-resources", "kubeletDir"),
        ("manager", "managerDir"),
        ("driver-vulkan", "components/talos"),
        ("nri", "components/without-nri"),
    ],
)
def test_a_missing_directory_leads_to_its_setting(volume: str, setting: str) -> None:
    (finding,) = _findings(volume)

    assert (
        finding.said
        == f"the vgpu-manager pods on a wait for the volume {volume}: hostPath type check failed: /x is not a directory"
    )
    assert setting in as_text(finding.advice)


def test_events_of_a_started_pod_and_of_other_volumes_are_ignored() -> None:
    assert _findings("nri", phase="Running") == []
    assert _findings("api-access") == []
