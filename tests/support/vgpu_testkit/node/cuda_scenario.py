"""Runs a few lines of Python as a CUDA process of a simulated node. `cuda_client` defines the names that they can use."""

import json
import subprocess
import sys
import textwrap
from pathlib import Path
from typing import Any

from vgpu_simulator.node.folders import Node

CLIENT = Path(__file__).with_name("cuda_client.py")


def run_cuda(node: Node, scenario: str, **environment: str) -> Any:
    """The value of the scenario's last expression. A context takes 256 MiB. Raises CalledProcessError if the process fails."""
    env = {"LD_LIBRARY_PATH": str(node.nvml_library.parent), "VGPU_MOCK_CONTEXT_MIB": "256", **environment}
    return json.loads(subprocess.check_output([sys.executable, "-SP", CLIENT, textwrap.dedent(scenario)], env=env))
