"""Imported by the zygote only: fills, once, the caches that each start of a service would otherwise fill."""

from __future__ import annotations

import importlib
import os
import sys
from pathlib import Path

import betterproto

from vgpu_dra.partitions import library_set

importlib.import_module("kubernetes_asyncio.config")
for name in ("kubernetes_asyncio.config", "kubernetes_asyncio.config.kube_config"):
    del sys.modules[name]  # they read KUBECONFIG when they are imported
for message in betterproto.Message.__subclasses__():
    message()  # betterproto resolves the type hints of a class for its first instance
# The verdict is cached by content, so a service still probes any other library.
if fault := library_set._VERDICTS.fault_of(Path(os.environ["TEST_LIBRARY"])):
    sys.exit(fault)
