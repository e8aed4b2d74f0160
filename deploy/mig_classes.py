"""Prints the DeviceClasses of components/extended-resource, one for each MIG profile that the chart lists: `make chart`."""

import re
import sys
from pathlib import Path

_PROFILES = Path(__file__).parent / "helm/vgpu/files/mig-profiles.txt"
_HEADER = "# Generated from deploy/helm/vgpu/files/mig-profiles.txt by `make chart`. Do not edit.\n"
_CLASS = """\
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {{name: mig-manager-{name}}}
spec:
  extendedResourceName: nvidia.com/mig-{name}
  selectors:
    - cel: {{expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}}
    - cel: {{expression: "device.attributes['manager.nvidia.com'].profile == '{profile}'"}}
"""

if __name__ == "__main__":
    profiles = re.findall(r"\dg\.\d+gb\S*", _PROFILES.read_text())
    sys.stdout.write(_HEADER + "---\n".join(_CLASS.format(profile=one, name=one.replace("+", ".")) for one in profiles))
