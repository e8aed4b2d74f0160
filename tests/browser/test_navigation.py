"""Finding one's way on the page: the keyboard's focus, the results of a search, and the browser's history."""

import pytest
from selenium.webdriver import ActionChains
from selenium.webdriver.common.keys import Keys

from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.cluster import Cluster, read_cluster
from vgpu_testkit.kubectl.documents import claim, share_device, slice_of
from vgpu_testkit.kubectl.page import Page

WAITING = [
    {"pod": "ml/trainer", "reasons": [markup("it would fit without default/pod-1; see `kubectl vgpu why`")]},
    {"pod": "default/big", "reasons": ["no node has nvidia.com/gpu"]},
]
# Resolves after the frames in which the page reacts to the focus, with whether another element covers its top or bottom.
IS_FOCUS_COVERED = """
const done = arguments[0];
requestAnimationFrame(() => requestAnimationFrame(() => {
  const { left, width, top, bottom } = document.activeElement.getBoundingClientRect();
  done([top + 1, bottom - 1].some((y) => !document.activeElement.contains(document.elementFromPoint(left + width / 2, y))));
}));
"""


def cluster(nodes: int) -> Cluster:
    slices = [slice_of(f"node-{number}", share_device(0)) for number in range(nodes)]
    return read_cluster(slices, [claim(f"c{at}", f"pod-{at}", node=f"node-{at}", device="vgpu-0", gib=40) for at in range(nodes)])


@pytest.mark.parametrize("width", [400, 1280])
def test_neither_the_search_bar_nor_a_warning_covers_the_focus(page: Page, width: int) -> None:
    page.emulate(width=width, height=500)
    page.change(cluster(205), problem="the API server is overloaded")
    page.open()
    page.run("document.querySelector('#node-node-0').closest('.node').scrollIntoView()")
    page.wait(lambda: page.run("const first = document.querySelector('.number'); first?.focus(); return Boolean(first)"))

    covered = []
    for is_backward in [False] * 8 + [True] * 8:
        keys = ActionChains(page.browser, duration=0)
        (keys.key_down(Keys.SHIFT).send_keys(Keys.TAB).key_up(Keys.SHIFT) if is_backward else keys.send_keys(Keys.TAB)).perform()
        covered.append(page.browser.execute_async_script(IS_FOCUS_COVERED))

    assert covered == [False] * 16
    assert page.run("return document.activeElement.closest('.node').querySelector('h2').textContent") == "node-0"


def test_a_search_or_a_filter_starts_at_its_first_result(page: Page) -> None:
    page.change(cluster(40))
    page.open()
    is_first_seen = "const { top } = document.querySelector('.node').getBoundingClientRect(); return 0 < top && top < innerHeight"

    for ask in (lambda: ActionChains(page.browser).send_keys("/node").perform(), page.all("[data-only=unhealthy]")[0].click):
        page.run("scrollTo(0, 3000)")
        ask()
        assert page.run("return scrollY") == 0
    page.all("[data-only=unhealthy]")[0].click()
    assert page.run(is_first_seen)


def test_a_search_for_a_waiting_pod_shows_only_that_pod(page: Page) -> None:
    page.change(cluster(2), waiting=WAITING, notes=[markup("Run `kubectl vgpu doctor`.")])
    page.open()

    page.search("trainer")

    assert page.all("#empty, #toolbar") == []
    assert page.texts("#waiting li summary") == ["ml/trainer it would fit without default/pod-1; see kubectl vgpu why"]
    assert page.texts("#notes code, #waiting li code") == ["kubectl vgpu doctor", "kubectl vgpu why"]


def test_backticks_in_the_text_of_a_user_mark_no_code(page: Page) -> None:
    event = "it`s `kubectl delete ns prod`"
    page.change(cluster(1), waiting=[{"pod": "ml/a", "reasons": [markup(t"{event}; see `kubectl vgpu why`")]}])
    page.open()

    assert page.texts("#waiting li summary") == ["ml/a it`s `kubectl delete ns prod`; see kubectl vgpu why"]
    assert page.texts("#waiting li summary code") == ["kubectl vgpu why"]


def test_a_team_has_only_its_own_waiting_pods(page: Page) -> None:
    page.change(cluster(2), waiting=WAITING)
    page.open()

    for text in ("default/", "default", "nvidia.com/gpu"):
        page.search(text)
        assert page.texts("#waiting strong") == ["default/big"], text


def test_back_undoes_a_click_and_a_whole_search(page: Page) -> None:
    page.emulate(width=1280)
    page.change(cluster(2))
    page.open()
    page.search("def")
    page.all("[data-namespace=default]")[0].click()
    shown = "return [document.querySelector('#search').value, document.querySelector('#views [aria-pressed=true]').textContent]"

    for expected in (["def", "GPUs"], ["", "GPUs"]):
        page.browser.back()
        page.wait(lambda expected=expected: page.run(shown) == expected)

    assert page.texts("h1") == ["2 GPUs on 2 nodes"]


def test_a_search_for_a_workload_omits_the_pods_whose_cause_names_it(page: Page) -> None:
    waiting = [{"pod": "ml/blocked", "reasons": ["it waits for the GPU budget of its namespace (pod-1 8Gi)"]}]
    page.change(cluster(2), waiting=waiting)
    page.open("&q=pod-1")
    assert page.texts("#waiting strong") == []

    page.search("budget")
    assert page.texts("#waiting strong") == ["ml/blocked"]


def test_a_command_or_a_name_at_the_start_of_a_reason_keeps_its_case(page: Page) -> None:
    page.change(
        cluster(1), waiting=[{"pod": "ml/a", "reasons": ["it waits", markup("`kubectl vgpu why` has more"), "job/b returns"]}]
    )
    page.open()
    page.all("#waiting li summary")[0].click()

    lines = "[...document.querySelectorAll('#waiting li li')]"
    script = f"return {lines}.map((line) => getComputedStyle(line, '::first-letter').textTransform)"
    assert page.run(script) == ["uppercase", "none", "none"]


def test_the_button_leads_to_the_waiting_pods_below_many_nodes(page: Page) -> None:
    names = [f"node-{number}" for number in range(205)]
    slices = [slice_of(name, *map(share_device, range(4))) for name in names]
    claims = [
        claim(f"{name}-{at}", f"llama-inference-7d9f8b6c5d-{name}-{at}", node=name, device=f"vgpu-{at % 4}", gib=19, cores=1)
        for name in names[-8:]
        for at in range(16)
    ]
    page.change(read_cluster(slices, claims), waiting=WAITING)
    page.emulate(width=400, height=800)
    page.open()

    page.all("#to-waiting")[0].click()

    for _ in range(5):  # The nodes above get their bars, and then the names below the bars.
        page.wait_for_frame()
    assert 0 < page.run("return document.querySelector('#waiting').getBoundingClientRect().top") < 780
