"""`kubectl vgpu` on a node with a GB10, which is published whole and with a memory size of 0."""

import pytest

from vgpu_testkit.kubectl.documents import claim, slice_of, waiting_claim
from vgpu_testkit.kubectl.in_process import waiting_on_page
from vgpu_testkit.kubectl.terminal import NOTEBOOK, PENDING, Terminal

GB10 = {
    "name": "gpu-0",
    "attributes": {"type": {"string": "gpu"}, "uuid": {"string": "gpu-0000"}, "productName": {"string": "NVIDIA GB10"}},
    "capacity": {"memory": {"value": "0"}},
}
NO_SHARES = (
    "request gpu needs a share, and GPUs with unified memory (NVIDIA GB10) have none; use the device class gpu-manager, or "
    "time-slicing"
)


@pytest.fixture
def spark(terminal: Terminal) -> Terminal:
    terminal.objects |= {
        "resourceslices": [slice_of("node-a", GB10)],
        "resourceclaims": [claim("small", "notebook", device="gpu-0"), waiting_claim(memory="8Gi", cores="10")],
        "pods": [PENDING, NOTEBOOK],
    }
    return terminal


def test_why_explains_that_unified_memory_has_no_shares(spark: Terminal) -> None:
    assert NO_SHARES in spark.type("why", "trainer", "-o", "json").stdout


def test_the_page_explains_that_unified_memory_has_no_shares(spark: Terminal) -> None:
    assert waiting_on_page(spark)["default/trainer"][0] == NO_SHARES
