"""Which runtime versions can run shares. The texts are of the forms that Nodes report."""

import pytest

from vgpu_dra.preconditions.runtime import Runtime


@pytest.mark.parametrize(
    "text",
    ["cri-o://1.36.0", "cri-o://1.36.3-2.rhaos4.23.git0f1c2d3.el9", "cri-o://1.100.0", "cri-o://2.0.0", "containerd://1.7.2", ""],
)
def test_supported_runtime_has_no_fault(text: str) -> None:
    assert Runtime.of_node(text).fault is None


@pytest.mark.parametrize("version", ["1.35.6", "1.4.0", "0.99.0", "1.35.99-36.rhaos4.22.el9", "unknown", ""])
def test_old_or_unknown_cri_o_is_told_what_to_do(version: str) -> None:
    assert Runtime.of_node(f"cri-o://{version}").fault == (
        f"the container runtime is CRI-O '{version}', and only CRI-O 1.36 or newer reports a container's PID, which dra-plugin "
        "needs to validate its start; upgrade CRI-O, or allocate only whole GPUs and MIG devices; see "
        "docs/operate/troubleshooting.md#a-node-cannot-enforce-limits"
    )
