"""The page for people who see or move differently: contrast, the dark, fewer colours, no motion."""

from __future__ import annotations

from vgpu_kubectl.cluster import read_cluster
from vgpu_testkit.kubectl.documents import claim, share_device, slice_of
from vgpu_testkit.kubectl.page import Page

XID = {"key": "manager.nvidia.com/xid", "value": "79", "effect": "NoSchedule"}

# The contrast of each text with what is behind it, by WCAG 2.2. A canvas turns any CSS colour into numbers.
CONTRASTS = """
const canvas = new OffscreenCanvas(1, 1).getContext('2d', { willReadFrequently: true });
function blend(colours) {
  canvas.clearRect(0, 0, 1, 1);
  for (const colour of colours) { canvas.fillStyle = colour; canvas.fillRect(0, 0, 1, 1); }
  return canvas.getImageData(0, 0, 1, 1).data;
}
function luminance([red, green, blue]) {
  const part = (value) => (value /= 255) <= 0.04045 ? value / 12.92 : ((value + 0.055) / 1.055) ** 2.4;
  return 0.2126 * part(red) + 0.7152 * part(green) + 0.0722 * part(blue);
}
const found = [];
const texts = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
while (texts.nextNode()) {
  const { parentElement, data } = texts.currentNode;
  if (!data.trim() || !parentElement.checkVisibility()) continue;
  const behind = [];
  for (let one = parentElement; one; one = one.parentElement) behind.unshift(getComputedStyle(one).backgroundColor);
  const style = getComputedStyle(parentElement);
  const ground = luminance(blend(behind));
  canvas.globalAlpha = 1;
  const ink = luminance(blend([...behind, `color-mix(in srgb, ${style.color} ${100 * style.opacity}%, transparent)`]));
  found.push([(Math.max(ground, ink) + 0.05) / (Math.min(ground, ink) + 0.05), data]);
}
return found;
"""


def test_every_text_can_be_read(page: Page) -> None:
    devices = [share_device(number, taints=(XID,) if number == 7 else ()) for number in range(8)]
    claims = [claim(f"c{number}", f"pod-{number}", device=f"vgpu-{number % 8}", gib=13, cores=20) for number in range(64)]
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
