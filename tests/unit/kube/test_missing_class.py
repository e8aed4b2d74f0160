"""The message for a device class that does not exist."""

from vgpu_kube.requests.asked import Kind, RequestedDevices
from vgpu_kube.requests.limits import explain_class


def test_classes_of_mig_profiles_exist_but_are_not_listed() -> None:
    known = ["vgpu-manager", "mig-manager", "mig-manager-1g.10gb"]

    missing, present = (
        RequestedDevices(request="gpu", device_class=name, kind=Kind.UNKNOWN) for name in ("mig", "mig-manager-1g.10gb")
    )

    assert list(explain_class(present, known)) == []
    assert list(explain_class(missing, known)) == [
        "request gpu names the device class mig, which does not exist; available classes: mig-manager, vgpu-manager"
    ]
