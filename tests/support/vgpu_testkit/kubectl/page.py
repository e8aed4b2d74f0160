"""A real browser with the page of `kubectl vgpu ui`. The tests say what the cluster looks like."""

import os
import shutil
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager
from importlib.resources import files
from pathlib import Path
from threading import Thread
from typing import Any

from selenium.common.exceptions import StaleElementReferenceException
from selenium.webdriver import Chrome, ChromeOptions, ChromeService
from selenium.webdriver.common.by import By
from selenium.webdriver.remote.webelement import WebElement
from selenium.webdriver.support.wait import WebDriverWait

from vgpu_kube.documents import Document, MutableDocument
from vgpu_kubectl.commands.ui.latest import DocumentCache
from vgpu_kubectl.commands.ui.server import PageServer
from vgpu_kubectl.model.cluster import Cluster
from vgpu_testkit.kubectl.ui.watched import describe_cluster

_PATIENCE_S = 30
_QUIET = (
    *("--headless", "--disable-gpu", "--disable-quic", "--no-first-run"),
    *("--disable-background-networking", "--disable-component-update", "--disable-sync"),
    *("--disable-renderer-backgrounding", "--disable-extensions"),  # pages get their share of a busy machine
)
# What `WebElement.is_displayed` runs. That would send it, and compile it, once for each element.
_IS_DISPLAYED = (files("selenium.webdriver.remote") / "isDisplayed.js").read_text().strip().removesuffix(";")
# The page's short timers run four times as fast, but not the driver's timeouts. `skipped` moves the page's clock forward,
# and `endPause` lets it send its next request at once.
_FAST_TIMERS = """
for (const name of ['setTimeout', 'setInterval']) {
  const start = window[name];
  window[name] = (callback, delay = 0) => {
    if (name === 'setTimeout' && delay === 2000) window.endPause = callback;
    return start(callback, delay <= 2000 ? delay / 4 : delay);
  };
}
const now = Date.now;
window.skipped = 0;
Date.now = () => now() + skipped;
"""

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


@contextmanager
def run_browser(folder: Path) -> Iterator[Chrome]:
    """Debian's Chromium, which `make browser` installs. It keeps its files in this folder."""
    options = ChromeOptions()
    options.binary_location = _find("chromium")
    options.set_capability("goog:loggingPrefs", {"browser": "ALL"})
    for argument in (*_QUIET, f"--user-data-dir={folder}"):
        options.add_argument(argument)
    if os.geteuid() == 0:
        options.add_argument("--no-sandbox")  # Chromium does not start as root otherwise
    with Chrome(options=options, service=ChromeService(_find("chromedriver"))) as browser:
        browser.execute_cdp_cmd("Page.addScriptToEvaluateOnNewDocument", {"source": f"{{{_FAST_TIMERS}}}"})
        yield browser


class _Server(PageServer):
    """Checks the owner of only its first connection. A page has over 30 files, and for each the kernel would list all sockets."""

    _is_verified = False

    def verify_request(self, request: Any, client_address: Any) -> bool:
        self._is_verified = self._is_verified or super().verify_request(request, client_address)
        return self._is_verified


class Page:
    """The page of one start of the program, in the browser's window. `near` are the nodes that it has told to look at.

    The program's clock stands still between the calls that move it. A test can replace `read` with that of a `PageReader`.
    """

    def __init__(self, browser: Chrome) -> None:
        self.browser = browser
        self.server = _Server(DocumentCache(self._read, clock=self.clock), port=0)
        self._document: MutableDocument = {"nodes": [], "waiting": [], "notes": [], "empty": "No node offers GPUs."}
        self._now_s = 0.0
        self.near: set[str] = set()
        self.read: Callable[[Collection[str]], Document] = lambda _: self._document
        self._reads = 0

    @contextmanager
    def served(self) -> Iterator[None]:
        """The program runs as long as the context lasts."""
        thread = Thread(target=self.server.serve_forever, args=(0.05,))
        thread.start()
        try:
            yield
        finally:
            self.stop()
            thread.join()

    def stop(self) -> None:
        """Ends the program. A second call is harmless."""
        self.server.shutdown()
        self.server.server_close()

    def change(self, cluster: Cluster, **more: Any) -> None:
        """The cluster is another one from now on."""
        self._document = {**self._document, "nodes": describe_cluster(cluster)["nodes"], **more}
        self._now_s += 60
        self.run("window.endPause?.()")

    def clock(self) -> float:
        return self._now_s

    def skip(self, seconds: float) -> None:
        """Moves the clocks of the program and of the browser forward."""
        self._now_s += seconds
        self.run("skipped += arguments[0]; window.endPause?.()", 1000 * seconds)

    def refresh(self, *, after_s: float = 4) -> None:
        """Lets time pass, and returns when the program has read the cluster again for the page."""
        self.begin_refresh(after_s=after_s)
        self.server.latest.get()  # it waits for the read

    def begin_refresh(self, *, after_s: float = 4) -> None:
        """Lets time pass, and returns when the program has begun another read."""
        reads = self._reads
        self.skip(after_s)
        self.wait(lambda: self._reads > reads)

    def open(self, query: str = "") -> None:
        """Opens the printed address, and waits until the page has an answer."""
        self.browser.get(self.server.address + query)
        self.wait(lambda: self.run("return document.body.dataset.connection"))
        # The browser says only with its next frame which nodes are near the window. Then they get their bars.
        self.wait_for_frame()

    def wait_for_frame(self) -> None:
        """Returns when the browser has drawn the page, and has sent the events that come with a frame."""
        self.browser.execute_async_script(
            "requestAnimationFrame(() => requestAnimationFrame(() => setTimeout(arguments[arguments.length - 1])))"
        )

    def run(self, script: str, *arguments: Any) -> Any:
        """The result of JavaScript in the page."""
        return self.browser.execute_script(script, *arguments)

    def wait[Found](self, found: Callable[[], Found]) -> Found:
        """What is found, as soon as it is."""
        # The update that the caller waits for can replace an element between two calls of the driver.
        replaced = (StaleElementReferenceException,)
        return WebDriverWait(self.browser, _PATIENCE_S, poll_frequency=0.03, ignored_exceptions=replaced).until(lambda _: found())

    def all(self, selector: str) -> Sequence[WebElement]:
        """What is there and can be seen."""
        return list(
            self.run(f"return [...document.querySelectorAll(arguments[0])].filter((found) => ({_IS_DISPLAYED})(found))", selector)
        )

    def texts(self, selector: str) -> list[str]:
        """Reads them again if the page replaces one meanwhile."""
        (found,) = self.wait(lambda: ([element.text for element in self.all(selector)],))
        return found

    def told(self, selector: str) -> list[str]:
        """What a screen reader says."""
        return [element.accessible_name for element in self.all(selector)]

    def search(self, text: str) -> None:
        field = self.browser.find_element(By.ID, "search")
        field.clear()
        field.send_keys(text)

    def emulate(self, *, width: int = 0, height: int = 0, **wishes: str) -> None:
        """A window so wide, and what the user has asked their system for, such as prefers_color_scheme="dark"."""
        size = {"width": width, "height": height, "deviceScaleFactor": 0, "mobile": bool(width)}
        features = [{"name": name.replace("_", "-"), "value": value} for name, value in wishes.items()]
        self.browser.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", size)
        self.browser.execute_cdp_cmd("Emulation.setEmulatedMedia", {"features": features})

    def _read(self, near: Collection[str]) -> Document:
        self.near = set(near)
        self._reads += 1
        return self.read(near)


def _find(program: str) -> str:
    found = shutil.which(program)
    if found is None:
        raise FileNotFoundError(f"{program} is missing: run `make browser`")
    return found
