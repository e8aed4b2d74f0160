"""The page for people who see or move differently: contrast, the dark, fewer colours, no motion."""

from vgpu_kubectl.model.cluster import read_cluster
from vgpu_testkit.kubectl.documents import claim, share_device, slice_of
from vgpu_testkit.kubectl.page import CONTRASTS, Page

XID = {"key": "manager.nvidia.com/xid", "value": "79", "effect": "NoSchedule"}


def test_every_text_can_be_read(page: Page) -> None:
    devices = [share_device(number, taints=(XID,) if number == 7 else ()) for number in range(8)]
    claims = [claim(f"c{number}", f"pod-{number}", device=f"vgpu-{number % 8}", gib=13, cores=20) for number in range(64)]
    for number, resource_claim in enumerate(claims):
        resource_claim["metadata"]["namespace"] = f"team-{number // 8}"
    page.change(read_cluster([slice_of("node-a", *devices)], claims), waiting=[{"pod": "a/b", "reasons": ["it is large"]}])
    page.open()

    assert page.run("return new Set([...document.querySelectorAll('.part')].map((part) => part.className)).size") == 8
    for scheme in ("light", "dark"):
        page.emulate(prefers_color_scheme=scheme)
        contrasts = page.run(CONTRASTS)
        assert len(contrasts) > 80
        assert [text for contrast, text in contrasts if contrast < 4.5] == [], scheme


def test_the_page_is_dark_where_the_user_wants_it(page: Page) -> None:
    page.emulate(prefers_color_scheme="dark")
    page.open()

    assert page.run("return getComputedStyle(document.body).backgroundColor") == "rgb(18, 21, 26)"


def test_nothing_moves_for_those_who_want_no_motion(page: Page) -> None:
    page.emulate(prefers_reduced_motion="reduce")
    page.change(read_cluster([slice_of("node-a", share_device(0))], [claim("c", "pod", device="vgpu-0", gib=8)]))
    page.open()

    assert page.run("return getComputedStyle(document.querySelector('.part')).transitionDuration") == "0s"
