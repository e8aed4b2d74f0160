"""The library reads dra-plugin's limits file, and fails CUDA without a valid one."""

import pytest

pytestmark = pytest.mark.privileged

NOT_PERMITTED = 800


def test_cuda_starts_silently_with_a_valid_file(container):
    program = container.start("")

    assert program("error(start)") == 0
    assert program.finish() == ""


@pytest.mark.parametrize(
    "damage", [lambda raw: b"", lambda raw: raw[:4096], lambda raw: b"X" + raw[1:]], ids=["empty", "cut", "magic"]
)
def test_cuinit_fails_with_an_invalid_file(container, damage):
    container.limits_file.write_bytes(damage(container.limits_file.read_bytes()))
    program = container.start("")

    assert program("error(start)") == NOT_PERMITTED
    assert program.finish() == (
        "vgpu: /etc/vgpu-manager/config/vgpu.config is missing or invalid, so CUDA is unavailable; recreate the pod\n"
    )
