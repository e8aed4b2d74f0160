"""Imported by the zygote only: fills, once, the caches that each start of a service would otherwise fill."""

import os
import sys
from contextlib import suppress
from pathlib import Path

import betterproto

from vgpu_dra.library import hook_check
from vgpu_dra.library.builtin_files import built_folder
from vgpu_dra.partitions import node
from vgpu_kube.connection import import_client

_SIMULATED_DRIVER = Path(os.environ["LD_PRELOAD"]).with_name("libcuda.so.1")
_IS_HOOKED = hook_check.validate_hooks(built_folder(), driver=_SIMULATED_DRIVER) == hook_check.Hooked()


def _validate_hooks(built, *, driver):
    """Reuses the verdict for each copy of the simulated driver. The check's process would cost a third of dra-plugin's start."""
    with suppress(OSError):
        if _IS_HOOKED and built == built_folder() and driver.read_bytes() == _SIMULATED_DRIVER.read_bytes():
            return hook_check.Hooked()
    return hook_check.validate_hooks(built, driver=driver)


node.validate_hooks = _validate_hooks

import_client()
for name in ("kubernetes_asyncio.config", "kubernetes_asyncio.config.kube_config"):
    del sys.modules[name]  # they read KUBECONFIG when they are imported
for message in betterproto.Message.__subclasses__():
    message()  # betterproto resolves the type hints of a class for its first instance
