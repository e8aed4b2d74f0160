"""The places on a GPU in MIG mode at which an instance can be created."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class MigPlacement:
    """A profile at one of its starts.

    `profile` is NVIDIA's name ("1g.10gb", "1g.10gb+me"), and `profile_id` the board's number for it (19). `start` and `size`
    count the GPU's memory slices. The counts of engines include shared ones.
    """

    profile: str
    profile_id: int
    start: int
    size: int
    memory_bytes: int
    multiprocessors: int
    copy_engines: int
    decoders: int
    encoders: int
    jpeg_engines: int
    ofa_engines: int

    @property
    def slices(self) -> range:
        return range(self.start, self.start + self.size)
