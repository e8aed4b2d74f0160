"""What a shell offers after `kubectl vgpu`, when kubectl runs `kubectl_complete-vgpu`."""

import pytest

from vgpu_testkit.kubectl.terminal import Terminal


@pytest.mark.parametrize(
    ("words", "offered"),
    [
        (("d",), ["describe", "detach", "doctor"]),
        (("resize", "pod/"), ["pod/notebook"]),
        (("resize", "pod/notebook", "-c", ""), ["main"]),
        (("resize", "notebook", "--gpu", ""), ["3"]),
        (("resize", "notebook", "--memory", ""), []),
        (("top", "--w"), ["--watch"]),
        (("top", "-o", ""), ["json", "yaml"]),
        (("report", "-o", ""), ["csv", "json", "yaml"]),
        (("report", "--by", ""), ["label:", "namespace"]),
        (("report", "--s"), ["--since"]),
        (("why", ""), ["notebook", "trainer"]),
        (("why", "-n", "vgpu-manager", ""), ["monitor"]),
        (("--as", "jane", "why", "--as-group", "lab", ""), ["notebook", "trainer"]),
        (("why", "--as", ""), []),
        (("who", "node"), ["node-b"]),
        (("why", "--context=unknown", ""), []),
    ],
)
def test_tab_offers_what_fits(terminal: Terminal, words: tuple[str, ...], offered: list[str]) -> None:
    terminal.objects["nodes"] = [
        {"metadata": {"name": "node-a"}},
        {"metadata": {"name": "node-b", "labels": {"manager.nvidia.com/vgpu": "true"}}},
    ]

    assert terminal.type(*words, program="kubectl_complete-vgpu").stdout.splitlines() == [*offered, ":4"]
