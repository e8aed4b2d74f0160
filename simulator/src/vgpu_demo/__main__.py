"""`python -m vgpu_demo`."""

import sys

from vgpu_demo.app import main

sys.exit(main())
