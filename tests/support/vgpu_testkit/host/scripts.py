"""Executable Python scripts that start wherever the interpreter is installed."""

import shlex
import sys


def python_header(*options: str) -> str:
    """Returns the lines that replace `#!python OPTIONS`, which the kernel splits at spaces and truncates."""
    python = shlex.join([sys.executable, *options])
    return f"#!/bin/sh\n'''exec' {python} \"$0\" \"$@\"\n' '''\n"  # a command for sh, and a string for Python
