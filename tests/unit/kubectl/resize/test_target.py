"""Which container `resize` changes, and which claims it takes for that container's extensions."""

import pytest

from vgpu_kube.extension import config_entry
from vgpu_kube.max_memory import MAX_MEMORY
from vgpu_kubectl.extensions.target import Phase, read_target
from vgpu_kubectl.model.sizes import Size
from vgpu_kubectl.transport.errors import Rejected
from vgpu_testkit.kubectl.documents import claim
from vgpu_testkit.kubectl.resizing import extension_of_notebook, notebook

OWN = claim("small", "notebook", device="vgpu-3", gib=4, cores=20)
OTHER_UID = "99999999-2222-3333-4444-555555555555"
PLAIN_GPU = {"limits": {"nvidia.com/gpu": "1"}}


def test_only_running_container_with_a_share_is_the_default():
    pod = notebook()
    (main,) = pod["spec"]["containers"]
    main["resources"] |= PLAIN_GPU
    pod["spec"] |= {"containers": [{"name": "plain", "resources": PLAIN_GPU}, main], "initContainers": [main | {"name": "setup"}]}

    assert read_target(pod, None, claims=[OWN], pods=[]).container == "main"


def test_container_with_an_extended_resource_is_named_in_the_rejection():
    pod = notebook()
    pod["spec"]["containers"] = [{"name": "proxy"}, {"name": "main", "resources": PLAIN_GPU}]

    with pytest.raises(Rejected, match="container main of pod notebook has the extended resource nvidia"):
        read_target(pod, None, claims=[], pods=[])


def test_admin_access_cannot_change():
    with pytest.raises(Rejected, match="has admin access"):
        read_target(notebook(), None, claims=[claim("small", "notebook", device="admin")], pods=[])


@pytest.mark.parametrize(("device", "allows_attach", "gpus"), [("hotplug", True, []), ("vgpu-3", False, [3])])
def test_hotplug_device_allows_attach_but_is_no_share(device, allows_attach, gpus):
    target = read_target(notebook(), None, claims=[claim("small", "notebook", device=device)], pods=[])

    assert (target.allows_attach, [share.gpu for share in target.shares]) == (allows_attach, gpus)


def test_two_claims_of_one_gpu_are_one_share_with_the_strictest_policy_and_the_largest_maximum():
    pod = notebook()
    pod["spec"]["resourceClaims"].append({"name": "more", "resourceClaimName": "more"})
    pod["spec"]["containers"][0]["resources"]["claims"].append({"name": "more"})
    claims = [claim(name, "notebook", device="vgpu-3", gib=4, cores=20) for name in ("small", "more")]
    for own, policy, maximum in zip(claims, ("none", "balance"), ("12Gi", "6Gi"), strict=True):
        own["metadata"]["annotations"] = {"nvidia.com/vgpu-compute-policy": policy, MAX_MEMORY: maximum}

    (share,) = read_target(pod, None, claims=claims, pods=[]).shares

    assert (share.own, share.policy, share.max_memory_bytes) == (Size(8 << 30, 40), "balance", 12 << 30)


@pytest.mark.parametrize(
    ("phases", "expected"), [([], Phase.RELEASING), (["Failed"], Phase.RELEASING), (["Failed", "Running"], Phase.ALLOCATED)]
)
def test_extension_is_held_only_by_a_live_companion_of_its_own(phases, expected):
    extension, companion = extension_of_notebook("a", gib=4, cores=1)
    pods = [notebook(), *(companion | {"status": {"phase": phase}} for phase in phases)]

    (found,) = read_target(notebook(), None, claims=[OWN, extension], pods=pods).extensions

    assert (found.phase, found.companions) == (expected, ("a",) * len(phases))


def test_extensions_of_other_pods_are_not_stale():
    earlier, foreign = (extension_of_notebook(name, gib=4, cores=1, uid=OTHER_UID)[0] for name in ("earlier", "foreign"))
    foreign["spec"]["devices"]["config"] = [config_entry(pod="trainer", pod_uid=OTHER_UID, container="main")]

    target = read_target(notebook(), None, claims=[OWN, earlier, foreign], pods=[])

    assert [extension.claim for extension in target.stale] == ["earlier"]
