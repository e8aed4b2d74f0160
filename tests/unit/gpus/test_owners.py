"""Which service advertises a GPU, by the two options of the operator."""

import pytest

from vgpu_gpus.owners import Owner, Owners, parse_owners
from vgpu_state.errors import MalformedInput
from vgpu_testkit.dra.values import INVENTORY, gpu_uuid

DRA, PLUGIN, OTHER = Owner.DRA_PLUGIN, Owner.DEVICE_PLUGIN, Owner.OTHER


def owners_of(first: int, *, gpus: str = "all", device_plugin_gpus: str = "none") -> list[Owner]:
    """The owners of so many GPUs, in the order of their minor numbers."""
    owners = parse_owners(gpus=gpus, device_plugin_gpus=device_plugin_gpus)
    return [owners.owner_of(gpu) for gpu in INVENTORY.gpus[:first]]


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        pytest.param({}, [DRA, DRA, DRA], id="the default"),
        pytest.param({"device_plugin_gpus": "all"}, [PLUGIN, PLUGIN, PLUGIN], id="all as nvidia.com/gpu"),
        pytest.param({"device_plugin_gpus": f"00,{gpu_uuid(2)}"}, [PLUGIN, DRA, PLUGIN], id="some of each"),
        pytest.param({"gpus": "0,1", "device_plugin_gpus": "1,2"}, [DRA, PLUGIN, OTHER], id="beside another stack"),
        pytest.param({"gpus": "2", "device_plugin_gpus": "all"}, [OTHER, OTHER, PLUGIN], id="all that are ours"),
    ],
)
def test_each_gpu_has_one_owner(options: dict[str, str], expected: list[Owner]) -> None:
    assert owners_of(3, **options) == expected


def test_a_device_plugin_is_expected_only_where_the_operator_says_so() -> None:
    assert not Owners().expects_device_plugin
    assert parse_owners(gpus="0", device_plugin_gpus="none").expects_device_plugin
    assert parse_owners(gpus="all", device_plugin_gpus="0").expects_device_plugin


@pytest.mark.parametrize("given", ["", "none", "0,", "0-3", "gpu-0", "MIG-5e5a3bb1-7d0c-4d58-9c1a-000000000002"])
def test_text_that_names_no_gpu_is_rejected(given: str) -> None:
    with pytest.raises(
        MalformedInput, match=r"^--gpus is .*; expected all, or a comma-separated list of GPU minor numbers and UUIDs$"
    ):
        parse_owners(gpus=given, device_plugin_gpus="none")


def test_device_plugin_may_have_none() -> None:
    with pytest.raises(
        MalformedInput,
        match=r"^--device-plugin-gpus is 'most'; expected all or none, or a comma-separated list of GPU minor numbers",
    ):
        parse_owners(gpus="all", device_plugin_gpus="most")
