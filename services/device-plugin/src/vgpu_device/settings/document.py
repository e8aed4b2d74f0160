"""The configuration file as a tree. Every value knows its line and its key, so that a message can name them.

The file is YAML, of which JSON is a part. NVIDIA reads only the first document of a file, and does not mind the case of a key.
"""

from __future__ import annotations

from dataclasses import dataclass

import yaml

from vgpu_state.errors import MalformedInput

_NULL = "tag:yaml.org,2002:null"


@dataclass(frozen=True, slots=True, kw_only=True)
class Value:
    """What stands at one place of the file. `key` is the whole way there, such as "sharing.timeSlicing.resources[0].name"."""

    key: str
    line: int
    node: yaml.Node

    @property
    def where(self) -> str:
        return f"line {self.line}, {self.key}" if self.key else f"line {self.line}"

    @property
    def name(self) -> str:
        """The last part of the key."""
        return self.key.rpartition(".")[2]

    def refusal(self, words: str) -> MalformedInput:
        return MalformedInput(f"{self.where}: {words}")

    def fields(self) -> tuple[Value, ...]:
        """What stands below the keys of this value. Nothing, if there is no value.

        Raises:
            MalformedInput: this value has no keys.
        """
        if _is_null(self.node):
            return ()
        if not isinstance(self.node, yaml.MappingNode):
            raise self.refusal("expected a mapping, such as `version: v1`")
        return tuple(self._below(key, value) for key, value in self.node.value)

    def field(self, name: str) -> Value | None:
        """What stands below one key. None where it is missing or null. Of equal keys the last one counts."""
        found = [value for value in self.fields() if value.name.lower() == name.lower()]
        return found[-1] if found and not _is_null(found[-1].node) else None

    def at(self, key: str) -> Value | None:
        """What stands below several keys, such as "flags.plugin.passDeviceSpecs"."""
        value: Value | None = self
        for name in key.split("."):
            value = value and value.field(name)
        return value

    def items(self) -> tuple[Value, ...]:
        """The items of a list.

        Raises:
            MalformedInput: this value is no list.
        """
        if not isinstance(self.node, yaml.SequenceNode):
            raise self.refusal("expected a list")
        return tuple(
            Value(key=f"{self.key}[{number}]", line=item.start_mark.line + 1, node=item)
            for number, item in enumerate(self.node.value)
        )

    @property
    def is_list(self) -> bool:
        return isinstance(self.node, yaml.SequenceNode)

    def text(self) -> str:
        """A text, number or truth value as it is written.

        Raises:
            MalformedInput: this value is a list, or has keys.
        """
        if not isinstance(self.node, yaml.ScalarNode):
            raise self.refusal("expected a single value")
        return str(self.node.value)

    def _below(self, key: yaml.Node, value: yaml.Node) -> Value:
        line = key.start_mark.line + 1
        if not isinstance(key, yaml.ScalarNode):
            raise MalformedInput(f"line {line}: a key is not a string")
        return Value(key=f"{self.key}.{key.value}" if self.key else key.value, line=line, node=value)


def parse_document(text: str) -> Value:
    """The file's content. An empty file is one without keys.

    Raises:
        MalformedInput: the text is no YAML.
    """
    try:
        loader = yaml.CSafeLoader(text)
        try:
            node = loader.get_node() if loader.check_node() else None
        finally:
            loader.dispose()
    except yaml.MarkedYAMLError as exc:
        lines = len(text.splitlines())
        line = min(exc.problem_mark.line + 1, lines) if exc.problem_mark else lines  # a missing end is found after the last line
        raise MalformedInput(f"line {line}: invalid YAML: {exc.problem}") from exc
    except yaml.YAMLError as exc:  # a character that YAML does not allow
        raise MalformedInput(f"invalid YAML: {exc}") from exc
    return Value(key="", line=1, node=node or yaml.ScalarNode(_NULL, ""))


def _is_null(node: yaml.Node) -> bool:
    return bool(node.tag == _NULL)
