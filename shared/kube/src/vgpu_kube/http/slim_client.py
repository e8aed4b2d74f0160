"""Imports the client of kubernetes-asyncio without its generated class for each API group and type, which would take 23 MiB.

The `__init__` of its packages imports all of them. So this module registers the packages without running that. Import it before
`kubernetes_asyncio.config`. Only that, `ApiClient` and `Configuration` are then available.
"""

import sys
from importlib import import_module
from importlib.util import find_spec, module_from_spec

_CLIENT = "kubernetes_asyncio.client"


def _register_empty(package: str) -> None:
    spec = find_spec(package)
    if spec is None:
        raise ModuleNotFoundError(f"No module named {package!r}", name=package)
    sys.modules[package] = module_from_spec(spec)
    if parent := package.rpartition(".")[0]:
        setattr(sys.modules[parent], package.rpartition(".")[2], sys.modules[package])


if "kubernetes_asyncio" not in sys.modules:
    for _package in ("kubernetes_asyncio", _CLIENT, f"{_CLIENT}.models"):
        _register_empty(_package)
    vars(sys.modules[_CLIENT]).update(
        ApiClient=import_module(f"{_CLIENT}.api_client").ApiClient,
        Configuration=import_module(f"{_CLIENT}.configuration").Configuration,
    )
