"""Writes YAML that kubectl reads back with the same types. Pure."""

import re

import yaml


class _Dumper(yaml.SafeDumper):
    """A YAML dumper that also quotes the strings that only other parsers, such as kubectl's, read as numbers or booleans.

    Examples are 1e5, 08, 0o7 and y.
    """


_Dumper.add_implicit_resolver(
    "tag:yaml.org,2002:float", re.compile(r"([-+]?\.?\d[\d_]*\.?[\d_]*([eE][-+]?\d+)?|0[oOxXbB][\da-fA-F_]+|[yYnN])$"), None
)


def as_yaml(document: object) -> str:
    return yaml.dump(document, Dumper=_Dumper, sort_keys=False)
