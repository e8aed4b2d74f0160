"""Which resources are shared, by the section `sharing` of the configuration file."""

import pytest

from vgpu_device.settings.document import parse_document
from vgpu_device.settings.sharing import parse_sharing
from vgpu_device.settings.values import Sharing, SharingKind
from vgpu_state.errors import MalformedInput

ONE = "[{name: nvidia.com/gpu, replicas: 4}]"


def sharing(document: str) -> Sharing | None:
    return parse_sharing(parse_document(document.encode()))[0]


def warnings(document: str) -> tuple[str, ...]:
    return parse_sharing(parse_document(document.encode()))[1]


@pytest.mark.parametrize("document", ["", "sharing:", "sharing: {}", "sharing: {timeSlicing: null, mps: null}"])
def test_nothing_is_shared_unless_a_section_says_so(document: str) -> None:
    assert sharing(document) is None


def test_time_slicing_allows_several_replicas_and_mps_one_unless_the_file_says_otherwise() -> None:
    assert sharing(f"sharing: {{timeSlicing: {{resources: {ONE}}}}}") == Sharing(
        kind=SharingKind.TIME_SLICING, replicas={"nvidia.com/gpu": 4}, fails_above_one=False
    )
    assert sharing(f"sharing: {{mps: {{resources: {ONE}}}}}") == Sharing(
        kind=SharingKind.MPS, replicas={"nvidia.com/gpu": 4}, fails_above_one=True
    )
    assert sharing(f"sharing: {{mps: {{failRequestsGreaterThanOne: false, resources: {ONE}}}}}") == Sharing(
        kind=SharingKind.MPS, replicas={"nvidia.com/gpu": 4}, fails_above_one=False
    )


def test_a_name_without_a_domain_is_nvidias() -> None:
    document = "sharing: {timeSlicing: {resources: [{name: gpu, replicas: 2}, {name: mig-1g.5gb, replicas: 3}]}}"

    assert sharing(document) == Sharing(kind=SharingKind.TIME_SLICING, replicas={"nvidia.com/gpu": 2, "nvidia.com/mig-1g.5gb": 3})


def test_of_two_kinds_mps_wins_and_the_other_is_named() -> None:
    document = f"sharing:\n  timeSlicing: {{resources: {ONE}}}\n  mps: {{resources: {ONE}}}"

    assert sharing(document) == Sharing(kind=SharingKind.MPS, replicas={"nvidia.com/gpu": 4}, fails_above_one=True)
    assert warnings(document) == ("line 2, sharing.timeSlicing: has no effect, because sharing.mps is set too",)


def test_of_two_entries_for_a_resource_the_larger_one_counts_and_the_other_is_named() -> None:
    document = "sharing: {timeSlicing: {resources: [{name: gpu, replicas: 2}, {name: nvidia.com/gpu, replicas: 3}]}}"

    assert sharing(document) == Sharing(kind=SharingKind.TIME_SLICING, replicas={"nvidia.com/gpu": 3})
    assert warnings(document) == (
        "line 1, sharing.timeSlicing.resources[0]: has no effect, because nvidia.com/gpu is listed again; the highest "
        "replica count is used",
    )


def test_other_names_and_chosen_devices_are_accepted_and_named_as_without_effect() -> None:
    document = """\
sharing:
  timeSlicing:
    renameByDefault: true
    resources:
    - name: nvidia.com/gpu
      rename: nvidia.com/gpu.shared
      devices: all
      replicas: 2
    - name: nvidia.com/mig-1g.5gb
      rename: nvidia.com/small
      devices: [0, "0:1", GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000001, MIG-GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000001/3/0]
      replicas: 2
    - name: nvidia.com/mig-2g.10gb
      devices: 2
      replicas: 2
"""

    assert warnings(document) == (
        "line 10, sharing.timeSlicing.resources[1].rename: has no effect, as in NVIDIA's plugin; the resource is called "
        "nvidia.com/mig-1g.5gb.shared",
        "line 11, sharing.timeSlicing.resources[1].devices: has no effect, as in NVIDIA's plugin; all devices of the resource "
        "are shared",
        "line 14, sharing.timeSlicing.resources[2].devices: has no effect, as in NVIDIA's plugin; all devices of the resource "
        "are shared",
    )


@pytest.mark.parametrize(
    ("section", "message"),
    [
        ("{}", ": lists no resources; add `resources:` with a list of names and replicas, or remove the section"),
        ("{resources: []}", ": lists no resources; add `resources:` with a list of names and replicas, or remove the section"),
        ("{resources: gpu}", ".resources: expected a list"),
        ("{resources: [{replicas: 2}]}", ".resources[0]: has no name; add `name: nvidia.com/gpu`"),
        ("{resources: [{name: gpu}]}", ".resources[0]: has no replicas; set `replicas:` to at least 2"),
        (
            "{resources: [{name: gpu, replicas: 1}]}",
            ".resources[0].replicas: '1' is not a valid replica count; expected an integer of at least 2",
        ),
        (
            "{resources: [{name: gpu, replicas: 2.5}]}",
            ".resources[0].replicas: '2.5' is not a valid replica count; expected an integer of at least 2",
        ),
        (
            "{resources: [{name: GPU, replicas: 2}]}",
            ".resources[0].name: 'GPU' is not a valid resource name; use a lowercase name such as nvidia.com/gpu",
        ),
        (
            "{resources: [{name: amd.com/gpu, replicas: 2}]}",
            ".resources[0].name: 'amd.com/gpu' is not a valid resource name; use a lowercase name such as nvidia.com/gpu",
        ),
        (
            f"{{resources: [{{name: {'g' * 53}, replicas: 2}}]}}",
            f".resources[0].name: the name nvidia.com/{'g' * 53} is too long; use at most 63 characters",
        ),
        (
            "{resources: [{name: gpu, replicas: 2, devices: some}]}",
            ".resources[0].devices: 'some' is not a valid device selection; use all",
        ),
        (
            "{resources: [{name: gpu, replicas: 2, devices: 0}]}",
            ".resources[0].devices: '0' is not a valid device selection; use all",
        ),
        (
            "{resources: [{name: gpu, replicas: 2, devices: [gpu0]}]}",
            ".resources[0].devices[0]: 'gpu0' is not a valid device; use an index such as 0 or \"0:1\", or a UUID",
        ),
        ("{renameByDefault: 2, resources: [{name: gpu, replicas: 2}]}", ".renameByDefault: found '2'; expected true or false"),
    ],
)
def test_a_malformed_section_is_rejected_with_line_and_key(section: str, message: str) -> None:
    with pytest.raises(MalformedInput) as caught:
        parse_sharing(parse_document(f"sharing:\n  mps: {section}".encode()))

    assert str(caught.value) == f"line 2, sharing.mps{message}"


def test_rename_is_reported_as_ineffective_only_if_it_differs_from_the_advertised_name() -> None:
    document = "sharing: {timeSlicing: {resources: [{name: gpu, replicas: 2, rename: %s}]}}"

    assert warnings(document % "gpu") == ()
    assert len(warnings(document % "gpu.shared")) == 1


def test_longest_name_and_smallest_device_count_are_accepted() -> None:
    found = sharing(f"sharing: {{timeSlicing: {{resources: [{{name: {'a' * 52}, replicas: 2, devices: 1}}]}}}}")

    assert found == Sharing(kind=SharingKind.TIME_SLICING, replicas={f"nvidia.com/{'a' * 52}": 2}, fails_above_one=False)
