"""The enforcement library's header states the layout and the paths that vgpu_state defines."""

import runpy
from pathlib import Path


def test_generated_header_is_up_to_date():
    generator = runpy.run_path(str(Path(__file__).parents[2] / "library/generate.py"))

    assert generator["HEADER"].read_text() == generator["encode_header"](), "run `make library-layout`"
