"""Options and paths of earlier releases keep working."""

import pytest

from vgpu_simulator.node.daemons import StackPaths, make_stack, read_page


@pytest.mark.parametrize(
    ("arguments", "environment"),
    [
        (["--host-root=/proc/1/root", "--library-version", "v1.0.0"], {}),
        ([], {"VGPU_HOST_ROOT": "/proc/1/root", "VGPU_LIBRARY_VERSION": "v1.0.0"}),
    ],
)
async def test_deprecated_options_are_accepted_with_a_warning(bench, arguments, environment):
    bench.dra.arguments += arguments
    bench.dra.environment |= environment

    await bench.start()

    assert [entry["reason"].partition(":")[0] for entry in bench.dra.entries() if entry["event"] == "deprecated option"] == [
        "--host-root (VGPU_HOST_ROOT) is deprecated and ignored",
        "--library-version (VGPU_LIBRARY_VERSION) is deprecated and ignored",
    ]


async def test_registry_responds_at_the_old_path_of_its_debug_socket(bench):
    old_path = bench.node.run_dir / "debug/registry.sock"
    old_path.parent.mkdir(mode=0o700)
    old_path.touch()  # left by the earlier release
    registry = make_stack(bench.node, StackPaths(claims=bench.claims, nri_socket=bench.node.root / "nri.sock")).registry
    await bench.start()
    registry.start()
    try:
        await registry.ready()

        status, text = await read_page(old_path, "/debug/held")
    finally:
        registry.stop()

    assert (status, text.strip()) == (200, "[]")
