"""Translates the selectors and constraints of a claim for NVIDIA's DRA driver to this driver's devices. Pure.

The webhook stores claims translated. Templates stay as written, so code that predicts their claims translates them first.

Source: dra-driver-nvidia-gpu cmd/gpu-kubelet-plugin/deviceinfo.go.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from functools import lru_cache

from vgpu_kube.cel import matching
from vgpu_kube.cel.tokens import Token, parse_tokens
from vgpu_kube.device_config import NVIDIA_CLASSES, NVIDIA_DRIVER
from vgpu_kube.documents import Document
from vgpu_kube.requests.asked import Kind, selectors_of
from vgpu_kube.requests.kinds import classify
from vgpu_state import driver

ClassSelectors = Callable[[str], tuple[str, ...] | None]
"""Returns the selectors of the DeviceClass with a name, or None if there is none."""

_NATIVE_CLASSES = ("gpu-manager", "mig-manager")
_OF_NVIDIA = matching.CelDevice({"driver": NVIDIA_DRIVER})
_UUID_PREFIX = re.compile(r"\^?(?:GPU|MIG)-(?=[0-9a-f]|$)")
_STRING = "''"  # stands for any string in the patterns below, which match tokens joined by spaces
# What precedes and what follows a string that names a driver or an attribute domain.
_DOMAIN_PLACES = tuple(
    (re.compile(f"(?:^| ){before}$"), re.compile(f"{after}(?: |$)"))
    for before, after in (
        (r"\. (?:\? )?(?:attributes|capacity) \[(?: \?)?", r"\]"),
        (r"\. driver [=!]=", r"(?![.+\[])\S*"),
        (r"\. driver in \[(?: '' ,)*", r"[,\]]"),
        (r"(?:[(?:,]|&&|\|\|)?", r"(?:[=!]= \w+ \. driver|in \w+ \. (?:attributes|capacity))(?! [.\[])"),
    )
)
_MAX_CHARACTERS = 32 << 10  # of all selectors, because the webhook serves no other request while it translates
_CONTEXT = 24  # tokens on each side of a string


def translate_claim(spec: Document, selectors_of_class: ClassSelectors) -> Document:
    """The claim spec with this driver's names in the requests that it serves for NVIDIA's. Idempotent."""
    devices = spec.get("devices") or {}
    requests = dict(_requests(devices))
    classes = {name: request.get("deviceClassName", "") for name, request in requests.items()}
    served = {name for name in set(classes.values()) if serves_for_nvidia(name, selectors_of_class)}
    if not served or sum(len(text) for request in requests.values() for text in selectors_of(request)) > _MAX_CHARACTERS:
        return spec
    changed = {"requests": [_translate_request(request, served) for request in devices["requests"]]}
    if devices.get("constraints"):
        foreign = {name for name in classes.values() if _may_select_nvidia(selectors_of_class(name))}
        changed["constraints"] = [
            _translate_constraint(constraint)
            if (used := _classes_under(constraint, classes)) & served and not used & foreign
            else constraint
            for constraint in devices["constraints"]
        ]
    return {**spec, "devices": {**devices, **changed}}


def serves_for_nvidia(device_class: str, selectors_of_class: ClassSelectors) -> bool:
    """Whether the class is one of our aliases or, beside them, a user's class for only our whole GPUs or MIG devices."""
    if device_class in _NATIVE_CLASSES or (device_class not in NVIDIA_CLASSES and not has_aliases(selectors_of_class)):
        return False
    selectors = selectors_of_class(device_class) or ()
    return not _may_select_nvidia(selectors) and classify(selectors, (), frozenset()) in (Kind.WHOLE, Kind.MIG)


def has_aliases(selectors_of_class: ClassSelectors) -> bool:
    """Whether this driver has taken over the class names of NVIDIA's."""
    return any(serves_for_nvidia(name, selectors_of_class) for name in NVIDIA_CLASSES)


@lru_cache(maxsize=256)
def translate_selector(selector: str) -> str:
    """The selector with this driver as driver name and attribute domain, and with its spelling of UUIDs."""
    if is_for_both_drivers(selector):
        return selector
    tokens = parse_tokens(selector)
    words = _words(tokens)
    names = {token.text for token in tokens}
    compares_uuids = not names.isdisjoint(("uuid", "parentUUID")) and "upperAscii" not in names
    for index, token in reversed(list(enumerate(tokens))):
        if token.is_string and token.text == NVIDIA_DRIVER and _is_domain(words, index):
            selector = selector[: token.start] + driver.NAME + selector[token.end :]
        elif token.is_string and compares_uuids and (prefix := _UUID_PREFIX.match(token.text)):
            selector = selector[: token.start] + prefix[0].lower() + selector[token.start + prefix.end() :]
    return selector


def addresses_nvidia(selector: str) -> bool:
    """Whether the selector may use NVIDIA's driver name or domain, and was not written for both drivers.

    A string that is only compared with some value does not count.
    """
    if NVIDIA_DRIVER not in selector or is_for_both_drivers(selector):
        return False
    tokens = parse_tokens(selector)
    words = _words(tokens)
    indexes = (index for index, token in enumerate(tokens) if token.is_string and token.text == NVIDIA_DRIVER)
    return any(_is_domain(words, index) or not _is_compared(words, index) for index in indexes)


def is_for_both_drivers(selector: str) -> bool:
    """Whether the selector reads `device.driver` and names both drivers. A translation would make it take the wrong branch."""
    return all(name in selector for name in (NVIDIA_DRIVER, driver.NAME, "device.driver"))


def _requests(devices: Document) -> Iterator[tuple[str, Document]]:
    """The `exactly` of each request by its name, and each alternative by `main/sub`."""
    for request in devices.get("requests") or ():
        if request.get("exactly"):
            yield request.get("name", ""), request["exactly"]
        for alternative in request.get("firstAvailable") or ():
            yield f"{request.get('name')}/{alternative.get('name')}", alternative


def _classes_under(constraint: Document, classes: dict[str, str]) -> set[str]:
    named = constraint.get("requests") or classes
    return {device_class for request, device_class in classes.items() if request in named or request.partition("/")[0] in named}


def _may_select_nvidia(selectors: tuple[str, ...] | None) -> bool:
    return matching.matches(selectors or (), _OF_NVIDIA) is not False


def _translate_request(request: Document, served: set[str]) -> Document:
    def translated(alternative: Document) -> Document:
        if alternative.get("deviceClassName") not in served or not alternative.get("selectors"):
            return alternative
        return {**alternative, "selectors": [_translate_entry(entry) for entry in alternative["selectors"]]}

    result = dict(request)
    if request.get("exactly"):
        result["exactly"] = translated(request["exactly"])
    if request.get("firstAvailable"):
        result["firstAvailable"] = [translated(alternative) for alternative in request["firstAvailable"]]
    return result


def _translate_entry(entry: Document) -> Document:
    cel = entry.get("cel") or {}
    return {**entry, "cel": {**cel, "expression": translate_selector(cel["expression"])}} if cel.get("expression") else entry


def _translate_constraint(constraint: Document) -> Document:
    names = {field: constraint.get(field) or "" for field in ("matchAttribute", "distinctAttribute")}
    ours = {
        field: driver.NAME + name.removeprefix(NVIDIA_DRIVER)
        for field, name in names.items()
        if name.startswith(f"{NVIDIA_DRIVER}/")
    }
    return {**constraint, **ours}


def _words(tokens: Sequence[Token]) -> list[str]:
    return [_STRING if token.is_string else token.text for token in tokens]


def _is_domain(words: Sequence[str], place: int) -> bool:
    before, after = " ".join(words[max(place - _CONTEXT, 0) : place]), " ".join(words[place + 1 : place + _CONTEXT])
    return any(left.search(before) and right.match(after) for left, right in _DOMAIN_PLACES)


def _is_compared(words: Sequence[str], place: int) -> bool:
    return not {"==", "!="}.isdisjoint(words[max(place - 1, 0) : place + 2])
