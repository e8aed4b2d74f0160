"""SELinux labels as values, and which of them all containers may use. Pure."""

import re
from dataclasses import dataclass

_CONTEXT = re.compile(r"(\w+):(\w+_r):(\w+)(?::([\w:.,-]+))?")


@dataclass(frozen=True, slots=True, kw_only=True)
class SelinuxContext:
    """The SELinux label of a process or file. `level` is empty if the policy has no levels."""

    user: str
    role: str
    type: str
    level: str

    def __str__(self) -> str:
        return f"{self.user}:{self.role}:{self.type}:{self.level}".removesuffix(":")

    @property
    def has_categories(self) -> bool:
        """Whether the level, or the lower end of a range, has MCS categories. They reserve a file for one pod."""
        return ":" in self.level.partition("-")[0]


def parse_context(raw: bytes) -> SelinuxContext | None:
    """Parses an SELinux label. Returns None for other text, as AppArmor or SELinux without a policy write in the same place."""
    match = _CONTEXT.fullmatch(raw.decode(errors="replace").rstrip("\0\n"))
    return None if match is None else SelinuxContext(user=match[1], role=match[2], type=match[3], level=match[4] or "")


def is_shared(label: SelinuxContext | None) -> bool:
    """Whether every container is known to be allowed to map, execute and connect to a file with this label.

    Source: container-selinux, the reference policy's container module, and Bottlerocket's policy, in which /var is `local_t`
    and /run is `any_t`.
    """
    if label is None:
        return False
    return label.type in ("local_t", "any_t") or (label.type == "container_file_t" and label.level in ("", "s0"))
