"""The raw value of one setting and its origin, so that an error can name where it was set."""

from dataclasses import dataclass
from enum import StrEnum
from pathlib import PurePosixPath

from vgpu_device.settings.document import Value
from vgpu_state.errors import MalformedInput
from vgpu_state.ids import shown

# Go's strconv.ParseBool has the first three of each, YAML 1.1 the others.
_WORDS = {
    **dict.fromkeys(("1", "t", "true", "y", "yes", "on"), True),
    **dict.fromkeys(("0", "f", "false", "n", "no", "off"), False),
    "": False,  # an empty environment variable
}


@dataclass(frozen=True, slots=True, kw_only=True)
class RawSetting:
    """The raw value of one setting.

    `texts` are the items of a list, or the values of a repeated flag. `where` is a flag, a variable, or a line and key. Each
    method converts the value to one type, and raises MalformedInput if that fails.
    """

    texts: tuple[str, ...]
    where: str

    @classmethod
    def in_file(cls, value: Value) -> RawSetting:
        return cls(texts=(value.text(),), where=value.where)

    @classmethod
    def list_in_file(cls, value: Value) -> RawSetting:
        """The items of a list, or the only value."""
        return cls(texts=tuple(map(Value.item_text, value.items())), where=value.where) if value.is_list else cls.in_file(value)

    def text(self) -> str:
        """The value as a string. For a repeated flag, the last one wins."""
        return self.texts[-1] if self.texts else ""

    def words(self) -> tuple[str, ...]:
        """The items of a list, which may be written with commas."""
        return tuple(word.strip() for text in self.texts for word in text.split(",") if word.strip())

    def switch(self) -> bool:
        word = self.text().lower()
        if word not in _WORDS:
            raise self._error("true or false")
        return _WORDS[word]

    def path(self) -> PurePosixPath | None:
        """A path, None for an empty one."""
        text = self.text()
        if text and not text.startswith("/"):
            raise self._error("an absolute path")
        return PurePosixPath(text) if text else None

    def root(self) -> PurePosixPath | None:
        """Like `path`, but a relative path starts at `/`."""
        return PurePosixPath("/", self.text()) if self.text() else None

    def choice[E: StrEnum](self, kind: type[E]) -> E:
        return self._choice(self.text(), kind)

    def choices[E: StrEnum](self, kind: type[E]) -> tuple[E, ...]:
        """The selected members of the enum, without duplicates and in its order. Only an empty list selects none."""
        chosen = {self._choice(word, kind) for word in self.words()}
        if self.texts and not chosen:
            raise self._error(_one_of(kind))
        return tuple(member for member in kind if member in chosen)

    def _choice[E: StrEnum](self, word: str, kind: type[E]) -> E:
        if word not in set(kind):
            raise self._error(_one_of(kind))
        return kind(word)

    def _error(self, expected: str) -> MalformedInput:
        return MalformedInput(f"{self.where}: found {shown(', '.join(self.texts))}; expected {expected}")


def _one_of(kind: type[StrEnum]) -> str:
    *others, last = kind
    return f"{', '.join(others)} or {last}"
