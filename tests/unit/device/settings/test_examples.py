"""Configurations of the kinds that NVIDIA's documentation shows, as people have them in their clusters."""

from pathlib import PurePosixPath

import pytest

from vgpu_device.settings.parse import Parsed, parse_settings
from vgpu_device.settings.values import MigStrategy, Settings, Sharing, SharingKind

DEFAULTS = """\
version: v1
flags:
  migStrategy: "none"
  failOnInitError: true
  nvidiaDriverRoot: "/"
  plugin:
    passDeviceSpecs: false
    deviceListStrategy: ["envvar"]
    deviceIDStrategy: "uuid"
"""
TIME_SLICING = """\
version: v1
sharing:
  timeSlicing:
    renameByDefault: false
    failRequestsGreaterThanOne: false
    resources:
    - name: nvidia.com/gpu
      replicas: 10
"""
MIXED_TIME_SLICING = """\
version: v1
flags:
  migStrategy: mixed
sharing:
  timeSlicing:
    resources:
    - {name: nvidia.com/gpu, replicas: 4}
    - {name: nvidia.com/mig-1g.5gb, replicas: 2}
    - {name: nvidia.com/mig-3g.20gb, replicas: 6}
"""
MPS = """\
version: v1
sharing:
  mps:
    renameByDefault: true
    resources:
    - name: nvidia.com/gpu
      replicas: 10
"""


@pytest.mark.parametrize(
    ("document", "expected"),
    [
        (DEFAULTS, Settings(mps_root=PurePosixPath("/run/nvidia/mps"))),
        (
            TIME_SLICING,
            Settings(
                mps_root=PurePosixPath("/run/nvidia/mps"),
                sharing=Sharing(kind=SharingKind.TIME_SLICING, replicas={"nvidia.com/gpu": 10}),
            ),
        ),
        (
            MIXED_TIME_SLICING,
            Settings(
                mps_root=PurePosixPath("/run/nvidia/mps"),
                mig_strategy=MigStrategy.MIXED,
                sharing=Sharing(
                    kind=SharingKind.TIME_SLICING,
                    replicas={"nvidia.com/gpu": 4, "nvidia.com/mig-1g.5gb": 2, "nvidia.com/mig-3g.20gb": 6},
                ),
            ),
        ),
        (
            MPS,
            Settings(
                mps_root=PurePosixPath("/run/nvidia/mps"),
                sharing=Sharing(kind=SharingKind.MPS, replicas={"nvidia.com/gpu": 10}, renames=True, fails_above_one=True),
            ),
        ),
    ],
    ids=["defaults", "time slicing", "mixed time slicing", "mps"],
)
def test_a_file_from_a_cluster_is_taken_up_without_a_warning(document: str, expected: Settings) -> None:
    # The environment is the one that NVIDIA's chart gives its plugin.
    environ = {
        "MPS_ROOT": "/run/nvidia/mps",
        "NVIDIA_MIG_MONITOR_DEVICES": "all",
        "NVIDIA_VISIBLE_DEVICES": "all",
        "NVIDIA_DRIVER_CAPABILITIES": "compute,utility",
        "CONFIG_FILE": "/config/config.yaml",
    }

    found = parse_settings([], environ, document.encode())

    assert found == Parsed(settings=expected, config_file=PurePosixPath("/config/config.yaml"))
