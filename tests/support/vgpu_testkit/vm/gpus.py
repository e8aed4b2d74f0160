"""The GPUs of the test module in the test VM, and the static program that allocates their memory. Both are in tests/vm/kernel."""

import json
import shutil
from dataclasses import dataclass
from pathlib import Path

from vgpu_simulator.node.folders import Node
from vgpu_simulator.pods import Mount
from vgpu_testkit.vm import guest

ALLOCATE = Mount("/bin/allocate", "/usr/local/bin/allocate", readonly=True)

_BUILT = Path("/job")  # where run.sh puts them
_PARAMETERS = Path("/sys/module/test_gpu/parameters")


@dataclass(frozen=True, slots=True, kw_only=True)
class Gpu:
    """A GPU of the mock NVML, as the test module knows it."""

    minor: int
    pci_address: str
    memory_bytes: int

    def register(self) -> None:
        """Gives it a dmem region without limits, as the driver does when it initializes a GPU."""
        (_PARAMETERS / "add").write_text(f"{self.minor} {self.pci_address} {self.memory_bytes}")

    def unregister(self) -> None:
        """Removes its region and every limit in it, as the driver does at the start of a reset."""
        (_PARAMETERS / "remove").write_text(str(self.minor))


def load_module() -> None:
    """Loads the module, which has no GPU yet, and installs the program that `ALLOCATE` mounts."""
    guest.run("insmod", str(_BUILT / "test_gpu.ko"))
    shutil.copy(_BUILT / "allocate", ALLOCATE.host_path)


def gpu(node: Node, index: int) -> Gpu:
    state = json.loads(node.nvml_state.read_text())["gpus"][index]
    return Gpu(minor=state["minor"], pci_address=state["pci_bus_id"], memory_bytes=state["memory_mib"] << 20)
