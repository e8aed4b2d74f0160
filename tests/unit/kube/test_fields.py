"""Optional fields of pods and claims."""

import pytest

from vgpu_kube import fields


@pytest.mark.parametrize(
    "document",
    [
        {},
        {"metadata": None, "spec": None, "status": None},
        {"metadata": {"labels": None}, "spec": {"devices": None}, "status": {"allocation": {"devices": None}, "phase": None}},
    ],
)
def test_absent_and_null_fields_are_empty(document):
    assert (fields.labels(document), fields.annotations(document), fields.claim_names(document)) == ({}, {}, {})
    assert (fields.containers(document), fields.container_statuses(document), fields.phase(document)) == ([], [], "")
    assert (fields.device_requests(document), fields.allocation_results(document), fields.reserved_for(document)) == ([], [], [])


def test_init_containers_come_first():
    pod = {
        "spec": {"containers": [{"name": "app"}], "initContainers": [{"name": "init"}]},
        "status": {"containerStatuses": [{"name": "app"}], "initContainerStatuses": [{"name": "init"}]},
    }

    assert fields.containers(pod) == fields.container_statuses(pod) == [{"name": "init"}, {"name": "app"}]


def test_claim_names_come_from_the_spec_or_the_status():
    entries = [{"name": "named", "resourceClaimName": "shared"}, {"name": "generated"}, {"name": "unneeded"}, {"name": "pending"}]
    statuses = [{"name": "generated", "resourceClaimName": "pod-gpu-x7"}, {"name": "unneeded"}]
    pod = {"spec": {"resourceClaims": entries}, "status": {"resourceClaimStatuses": statuses}}

    assert fields.generated_claim_names(pod) == {"generated": "pod-gpu-x7", "unneeded": None}
    assert fields.claim_names(pod) == {"named": "shared", "generated": "pod-gpu-x7", "unneeded": None, "pending": None}


def test_an_allocated_claim_has_results_and_consumers():
    results = [{"device": "vgpu-0", "consumedCapacity": {"memory": "8Gi"}}, {"device": "gpu-1"}]
    claim = {"status": {"allocation": {"devices": {"results": results}}, "reservedFor": [{"name": "web"}]}}

    assert [fields.consumed_capacity(result) for result in fields.allocation_results(claim)] == [{"memory": "8Gi"}, {}]
    assert fields.reserved_for(claim) == [{"name": "web"}]


@pytest.mark.parametrize(("phase", "expected"), [("Succeeded", True), ("Failed", True), ("Running", False), (None, False)])
def test_a_pod_has_terminated_in_its_two_final_phases(phase, expected):
    assert fields.has_terminated({"status": {"phase": phase}}) is expected


def test_the_controller_is_the_owner_that_is_marked_as_such():
    owners = [{"kind": "ConfigMap"}, {"kind": "Workload", "controller": False}, {"kind": "Job", "controller": True}]

    assert fields.controller({"metadata": {"ownerReferences": owners}}) == {"kind": "Job", "controller": True}
    assert fields.controller({"metadata": {"ownerReferences": owners[:2]}}) is None
    assert fields.controller({"metadata": {"ownerReferences": None}}) is None


def test_the_claim_for_extended_resources_counts_like_those_in_the_spec():
    plain, proxy = {"name": "plain"}, {"name": "proxy"}
    both = {"name": "both", "resources": {"claims": [{"name": "nic", "request": "port"}, {"name": "pending"}]}}
    mappings = [{"containerName": name, "requestName": f"for-{name}"} for name in ("plain", "both")]
    status = {"extendedResourceClaimStatus": {"resourceClaimName": "pod-extended-x7", "requestMappings": mappings}}
    spec = {"resourceClaims": [{"name": "nic", "resourceClaimName": "shared"}, {"name": "pending"}]}
    pod = {"spec": spec, "status": status}

    assert [fields.has_claims(document) for document in ({"spec": spec}, {"status": status}, {})] == [True, True, False]
    assert fields.all_claim_names(pod) == ["shared", "pod-extended-x7"]
    assert fields.claim_references(pod, plain) == [("pod-extended-x7", "for-plain")]
    assert fields.claim_references(pod, both) == [("shared", "port"), (None, None), ("pod-extended-x7", "for-both")]
    assert fields.claim_references(pod, proxy) == []
