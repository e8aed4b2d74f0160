"""Runs the controller as `python -m vgpu_controller`."""

from vgpu_controller.app import main

main()
