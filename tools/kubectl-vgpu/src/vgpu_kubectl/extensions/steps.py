"""The ways to reach a size. A claim is immutable, so a resize keeps some extensions, deletes the others, and adds at most one."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import chain, compress, product

from vgpu_kubectl.extensions.target import Extension, Share
from vgpu_kubectl.model.sizes import MINIMUM, ZERO, Size

_MAX_CHOICES = 10


@dataclass(frozen=True, slots=True, kw_only=True)
class ResizeStep:
    """One way to reach a size.

    `add` is zero if nothing is added. It needs free room, because it precedes the release of `remove`.
    """

    add: Size
    remove: tuple[Extension, ...]


def plan_steps(share: Share, *, memory_bytes: int | None, cores_percent: int | None) -> list[ResizeStep]:
    """Returns all steps that reach these totals exactly, the smallest addition first.

    An amount of None stays as it is, apart from the minimum that each extension must take.
    """
    steps = []
    for kept in _subsets(share.extensions):
        base = share.limit_with(extension.size for extension in kept)
        remove = tuple(extension for extension in share.extensions if extension not in kept)
        memory = sum(extension.size.memory_bytes for extension in remove if extension.size.memory_bytes > MINIMUM.memory_bytes)
        cores = sum(extension.size.cores_percent for extension in remove if extension.size.cores_percent > MINIMUM.cores_percent)
        missing = Size(
            memory if memory_bytes is None else memory_bytes - base.memory_bytes,
            cores if cores_percent is None else cores_percent - base.cores_percent,
        )
        padded = Size(
            max(memory, MINIMUM.memory_bytes) if memory_bytes is None else missing.memory_bytes,
            max(cores, MINIMUM.cores_percent) if cores_percent is None else missing.cores_percent,
        )
        if missing == ZERO or MINIMUM.fits_in(padded):
            steps.append(ResizeStep(add=ZERO if missing == ZERO else padded, remove=remove))
    return sorted(steps, key=lambda step: (step.add, len(step.remove)))


def smaller_sizes(share: Share) -> list[Size]:
    """Returns the sizes that need no free capacity, ascending."""
    return sorted(
        {share.limit_with(extension.size for extension in kept) for kept in _subsets(share.extensions)} - {ZERO, share.limit}
    )


def _subsets(extensions: Sequence[Extension]) -> Iterator[set[Extension]]:
    """Yields the subsets to keep. Extensions beyond the first few are kept or deleted together, which bounds the search."""
    groups: list[Sequence[Extension]] = [[extension] for extension in extensions[:_MAX_CHOICES]]
    if rest := extensions[_MAX_CHOICES:]:
        groups.append(rest)
    for chosen in product((True, False), repeat=len(groups)):
        yield set(chain.from_iterable(compress(groups, chosen)))
