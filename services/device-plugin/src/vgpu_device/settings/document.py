"""The configuration file as a tree. Every value knows its line and its key, so that a message can name them.

The file is YAML, which includes JSON. NVIDIA's plugin reads only the first document of a file, and ignores the case of a key.
"""

from dataclasses import dataclass

import yaml

from vgpu_device.settings import yaml_dialect
from vgpu_state.errors import MalformedInput

_ADVICE = {"found character that cannot start any token": "; indent with spaces instead of tabs, and remove a leading ` or @"}


@dataclass(frozen=True, slots=True, kw_only=True)
class Value:
    """One value in the file. `key` is its full path, such as "sharing.timeSlicing.resources[0].name"."""

    key: str
    line: int
    node: yaml.Node
    own_key: str = ""

    @property
    def where(self) -> str:
        return f"line {self.line}, {self.key}" if self.key else f"line {self.line}"

    @property
    def name(self) -> str:
        """The last part of the key."""
        return self.own_key or self.key.rpartition(".")[2]

    def error(self, words: str) -> MalformedInput:
        return MalformedInput(f"{self.where}: {words}")

    def fields(self) -> tuple[Value, ...]:
        """The values of this mapping. Empty if it is null.

        Raises:
            MalformedInput: this value is not a mapping.
        """
        return tuple(self._below(key, value) for key, value in self._entries())

    def field(self, name: str) -> Value | None:
        """The value of one key. None if it is missing or null. The exact spelling wins, and then the last duplicate."""
        return _last(sorted(self._spellings(name), key=lambda value: value.name == name))

    def at(self, key: str) -> Value | None:
        """The value below several keys, such as "flags.plugin.passDeviceSpecs". As in Go, `Flags` and `flags` are combined."""
        values: list[Value] = [self]
        for name in key.split("."):
            values = [value for parent in values for value in parent._spellings(name)]  # noqa: SLF001
        return _last(values)

    def items(self) -> tuple[Value, ...]:
        """The items of a list.

        Raises:
            MalformedInput: this value is not a list.
        """
        if not isinstance(self.node, yaml.SequenceNode):
            raise self.error("expected a list")
        return tuple(
            Value(key=f"{self.key}[{number}]", line=item.start_mark.line + 1, node=item)
            for number, item in enumerate(self.node.value)
        )

    @property
    def is_list(self) -> bool:
        return isinstance(self.node, yaml.SequenceNode)

    def text(self) -> str:
        """A string, number or boolean as it is written.

        Raises:
            MalformedInput: this value is a list, or a mapping.
        """
        if not isinstance(self.node, yaml.ScalarNode):
            raise self.error("expected a single value")
        return str(self.node.value)

    def integer(self) -> int | None:
        """The integer, in any notation of YAML. None if this value is something else."""
        return yaml_dialect.integer(self.node) if isinstance(self.node, yaml.ScalarNode) else None

    def item_text(self) -> str:
        """The text of a list item, with an integer in decimal notation. Go reads null in a list of integers as 0."""
        number = 0 if _is_null(self.node) else self.integer()
        return self.text() if number is None else str(number)

    def _spellings(self, name: str) -> list[Value]:
        """One value for each spelling of the key, in the order in which Go applies them."""
        by_spelling = {key.value: (key, value) for key, value in self._entries() if key.value.casefold() == name.casefold()}
        return [self._below(*by_spelling[spelling]) for spelling in sorted(by_spelling)]

    def _entries(self) -> list[yaml_dialect.Entry]:
        if _is_null(self.node):
            return []
        if not isinstance(self.node, yaml.MappingNode):
            raise self.error("expected a mapping, such as `version: v1`")
        return yaml_dialect.entries(self.node)

    def _below(self, key: yaml.Node, value: yaml.Node) -> Value:
        path = f"{self.key}.{key.value}" if self.key else key.value
        return Value(key=path, line=key.start_mark.line + 1, node=value, own_key=key.value)


def parse_document(raw: bytes) -> Value:
    """The file's content. An empty file is one without keys.

    Raises:
        MalformedInput: it is invalid YAML.
    """
    try:
        node = yaml_dialect.compose(raw)
    except yaml.MarkedYAMLError as exc:
        lines = len(raw.splitlines())
        line = min(exc.problem_mark.line + 1, lines) if exc.problem_mark else lines  # a missing end is found after the last line
        raise MalformedInput(f"line {line}: invalid YAML: {exc.problem}{_ADVICE.get(str(exc.problem), '')}") from exc
    except yaml.reader.ReaderError as exc:  # Its position counts bytes.
        line = raw.count(b"\n", 0, exc.position) + 1
        raise MalformedInput(f"line {line}: invalid YAML: {exc.reason}; save the file as plain text in UTF-8") from exc
    return Value(key="", line=1, node=node)


def _last(values: list[Value]) -> Value | None:
    return values[-1] if values and not _is_null(values[-1].node) else None


def _is_null(node: yaml.Node) -> bool:
    return bool(node.tag == yaml_dialect.NULL)
