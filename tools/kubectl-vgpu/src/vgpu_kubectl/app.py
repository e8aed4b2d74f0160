"""The console script: `kubectl vgpu`, and `vgpuctl` on a node.

Only the parser is imported until the arguments are valid, so that `--help` and usage errors are fast.
"""

import argparse
import os
import sys
from pathlib import Path
from typing import NoReturn

from vgpu_kubectl.markup import markup
from vgpu_kubectl.output.arguments.flags import split_global_flags
from vgpu_kubectl.output.arguments.order import normalize_arguments
from vgpu_kubectl.parser import cluster_parser, node_parser
from vgpu_kubectl.transport.errors import ApiFailed

_SUCCESS, _FAILURE, _USAGE_ERROR, _INTERRUPTED = 0, 1, 2, 130
_NODE_PROGRAM, _NODE_OPTION = "vgpuctl", "--node"
_COMPLETION_PROGRAM = "kubectl_complete-vgpu"
_WINDOWS = ("win32", "cygwin", "msys")  # `kubectl proxy` is reached through a Unix socket


def main() -> NoReturn:
    """Runs the command that the user typed. It reports every error in one line, without a stack trace."""
    if sys.platform in _WINDOWS:
        sys.exit("kubectl vgpu: Windows is not supported; install kubectl and this plugin in WSL: docs/use/kubectl-vgpu.md")
    sys.stdout.reconfigure(errors="replace")  # type: ignore[union-attr]  # a terminal may lack the characters of the bars
    try:
        code = _run(sys.argv[1:])
        sys.stdout.flush()
    except ApiFailed as failure:
        code = _report_error(str(failure))
    except KeyboardInterrupt:
        code = _INTERRUPTED
    except BrokenPipeError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())  # Python flushes it again at exit
        code = _FAILURE
    except Exception as error:  # noqa: BLE001 - a document of another version may have any form
        import traceback

        where = traceback.extract_tb(error.__traceback__)[-1]
        place = f"{Path(where.filename).name}, line {where.lineno}"
        code = _report_error(f"unexpected error ({type(error).__name__}: {error}; {place})")
    sys.exit(code)


def _run(arguments: list[str]) -> int:
    if Path(sys.argv[0]).name == _COMPLETION_PROGRAM and not _is_on_node(sys.argv):
        return _complete(arguments)
    if is_on_node := _is_on_node(sys.argv):
        options = _parse(node_parser(), [word for word in arguments if word != _NODE_OPTION])
    else:
        flags, others = split_global_flags(arguments)
        options = _parse(cluster_parser(), others)
        options.global_flags = flags
    from vgpu_kubectl import dispatch

    return dispatch.run_on_node(options) if is_on_node else dispatch.run_plugin(options)


def _complete(arguments: list[str]) -> int:
    from vgpu_kubectl import completion
    from vgpu_kubectl.output.terminal.printing import printable

    # The shell hides stderr during completion, so a credential plugin must not get the terminal to prompt on.
    os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
    sys.stdout.write(printable("\n".join([*completion.complete(arguments), ""])))
    return _SUCCESS


def _parse(parser: argparse.ArgumentParser, arguments: list[str]) -> argparse.Namespace:
    if not arguments:
        parser.exit(_USAGE_ERROR, parser.format_help())
    return parser.parse_args(normalize_arguments(arguments, parser))


def _is_on_node(argv: list[str]) -> bool:
    return Path(argv[0]).name == _NODE_PROGRAM or argv[1:2] == [_NODE_OPTION]


def _report_error(sentence: str) -> int:
    from vgpu_kubectl.output.terminal.printing import print_stderr

    program = _NODE_PROGRAM if _is_on_node(sys.argv) else "kubectl vgpu"
    print_stderr(markup(t"{program}: {sentence}"))
    return _FAILURE
