"""Two pods never get one device, even if the scheduler allocates it twice, as 1.37 can after a failed PreBind."""

import uuid

import pytest

from vgpu_testkit.cluster.vgpu.pods import CLAIMS, SLEEP, Box, Namespace, claim_spec, pod, request


@pytest.mark.parametrize(
    ("asked", "event"),
    [
        ({"name": "gpu", "exactly": {"deviceClassName": "gpu-manager"}}, "is in use"),
        (request("gpu", memory="60Gi", cores="10"), "would be used"),
    ],
    ids=["whole", "share"],
)
def test_second_pod_waits_until_the_first_has_ended(namespace: Namespace, asked: dict, event: str) -> None:
    first = namespace.run(pod(namespace.template(claim_spec(asked)), Box(script=SLEEP)))
    allocation = namespace.claim_of(first)["status"]["allocation"]
    for result in allocation["devices"]["results"]:
        if "shareID" in result:
            result["shareID"] = str(uuid.uuid4())
    duplicate = namespace.claim(claim_spec(asked))
    path = f"{CLAIMS}/{duplicate['resourceClaimName']}"
    namespace.vgpu.cluster.api.patch(path, {"metadata": {"finalizers": ["resource.kubernetes.io/delete-protection"]}})
    namespace.vgpu.cluster.api.patch(f"{path}/status", {"status": {"allocation": allocation}})

    second = namespace.create(pod(duplicate, Box(script=SLEEP)))

    namespace.wait_event(second, event)
    assert namespace.pod(second)["status"]["phase"] == "Pending"
    namespace.delete(first)
    namespace.wait_running(second)
