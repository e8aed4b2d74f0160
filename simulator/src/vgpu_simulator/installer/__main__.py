"""Installs the GPUs that the environment describes. docs/use/simulated-gpus.md lists the variables."""

import argparse
import os
import sys
from pathlib import Path

from vgpu_simulator.installer import driver_root
from vgpu_simulator.installer.gpus import InstallFailed, read_state


def main() -> None:
    """The command of the container `driver` in components/simulated-gpus."""
    parser = argparse.ArgumentParser(prog="python -m vgpu_simulator.installer", description=__doc__)
    parser.add_argument("native", type=Path, help="the compiled mock libraries and programs")
    parser.add_argument("root", type=Path, help="the directory of the simulated driver")
    arguments = parser.parse_args()
    try:
        state = read_state(os.environ)
        driver_root.check_replaces_nothing_real(arguments.root)
        driver_root.ensure_driver(arguments.root, state, native=arguments.native)
        driver_root.check_device_nodes(arguments.root)
    except (InstallFailed, OSError) as error:
        sys.exit(f"simulated GPUs not installed: {error}. See docs/use/simulated-gpus.md")
    sys.stdout.writelines(f"GPU {gpu['minor']}: {gpu['name']} (UUID: {gpu['uuid']})\n" for gpu in state["gpus"])


if __name__ == "__main__":
    main()
