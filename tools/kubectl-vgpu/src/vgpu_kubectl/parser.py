"""The commands and options, for `--help` and for the completion in shells."""

import argparse
from collections.abc import Callable

from vgpu_kubectl.commands.report.policy import arguments as report_arguments
from vgpu_kubectl.commands.resize import arguments as resize_arguments
from vgpu_kubectl.commands.selftest.policy import arguments
from vgpu_kubectl.model.objects.names import DEFAULT_NAMESPACE, parse_namespace
from vgpu_kubectl.output.arguments import references
from vgpu_kubectl.output.arguments.durations import parse_duration_s
from vgpu_state import __version__

NODE_COMMANDS = ("top", "who", "describe")
"""The commands that `vgpuctl` has too."""

_POD = "NAME, pod/NAME or NAMESPACE/NAME"
_POD_OR_WORKLOAD = f"{_POD}, or a workload such as deployment/NAME"
_GPUS = "NODE, node/NODE, a GPU as NODE/NUMBER or a UUID prefix, or pod/NAME for the GPUs of a pod"
_LAST_PORT = 65535
_DESCRIPTION = (
    "Shows GPU allocation and usage, resizes shares, explains pending pods, and diagnoses problems. It uses your permissions."
)
_NODE_DESCRIPTION = (
    "Shows GPU allocation and usage on this node. It queries the vGPU services, or reads their files if they are down."
)


def cluster_parser() -> argparse.ArgumentParser:
    """Returns the parser of `kubectl vgpu`."""
    cluster = argparse.ArgumentParser(add_help=False)
    cluster.add_argument("--context", help="same as for kubectl")
    cluster.add_argument("--kubeconfig", help="same as for kubectl; its other flags for connection and impersonation work too")
    shared = argparse.ArgumentParser(add_help=False, parents=[cluster])
    _add_namespaces(shared)
    parser = argparse.ArgumentParser(prog="kubectl vgpu", description=_DESCRIPTION)
    parser.set_defaults(is_on_node=False, is_namespace_explicit=True, global_flags=())
    commands = _Commands(parser, shared)
    _add_top(commands)
    _add_who(commands)
    reason = commands.add("why", "why a pod is pending or fails to start, and what to change", "why trainer-0")
    reason.add_argument("pod", type=references.parse_pod_or_workload, help=_POD_OR_WORKLOAD)
    _add_output(reason)
    _add_describe(commands, references.parse_pod_or_workload, _POD_OR_WORKLOAD)
    _add_recommend(commands)
    _add_report(commands)
    _add_changes(commands, cluster)
    health = commands.add("doctor", "checks the installation and its nodes, and suggests fixes", "doctor node-a")
    health.add_argument("node", nargs="?", default="", type=references.parse_node, help="check only this node")
    _add_output(health)
    _add_selftest(commands, cluster)
    meaning = "waits until the stack can be installed on a node without delaying its pods"
    calm = commands.add("quiet", meaning, "quiet node-a", cluster)
    calm.add_argument("node", type=references.parse_node, help="the node's name")
    archive = commands.add("bundle", "writes a support archive, without secrets", "bundle")
    archive.add_argument("node", nargs="?", default="", type=references.parse_node, help="only the services of this node")
    archive.add_argument("-f", "--file", help="archive name (default: a name with a timestamp)")
    _add_output(archive)
    page = commands.add("ui", "serves a live web page of GPU allocation and usage, until Ctrl-C", "ui")
    page.add_argument("--no-browser", action="store_true", help="only print the address")
    page.add_argument("--port", type=parse_port, default=0, help="port on 127.0.0.1 (default: a free port)")
    _add_version(commands)
    return parser


def node_parser() -> argparse.ArgumentParser:
    """Returns the parser of `vgpuctl`."""
    parser = argparse.ArgumentParser(prog="vgpuctl", description=_NODE_DESCRIPTION)
    parser.set_defaults(is_on_node=True)
    shared = argparse.ArgumentParser(add_help=False)
    _add_namespaces(shared)
    shared.add_argument("--manager-dir", default="/etc/vgpu-manager", help="same as for dra-plugin")
    shared.add_argument("--run-dir", default="/run/vgpu-manager", help="same as for dra-plugin")
    commands = _Commands(parser, shared)
    _add_top(commands)
    _add_who(commands)
    _add_describe(commands, str, _POD)
    return parser


def parse_port(text: str) -> int:
    """Parses the value of `--port`.

    Raises:
        ArgumentTypeError: it is none.
    """
    if not text.isdecimal() or int(text) > _LAST_PORT:
        raise argparse.ArgumentTypeError(f"{text} is not a valid port; expected a number up to {_LAST_PORT}")
    return int(text)


class _Commands:
    """Adds commands to a parser, each with an example. The parser's default `commands` maps their names to their parsers.

    A command has the options of `shared`, unless `add` gets another parent parser as `others`.
    """

    def __init__(self, parser: argparse.ArgumentParser, shared: argparse.ArgumentParser) -> None:
        self._parser = parser
        self._shared = shared
        parser.add_argument("--version", action="version", version=f"%(prog)s {__version__}")
        self._added = parser.add_subparsers(title="commands", required=True, metavar="COMMAND", dest="command")
        parser.set_defaults(commands=self._added.choices)

    def add(
        self, name: str, meaning: str, example: str, others: argparse.ArgumentParser | None = None
    ) -> argparse.ArgumentParser:
        module = f"{name}.command" if name in ("bundle", "doctor", "ui") else name
        epilog = f"example: {self._parser.prog} {example}"
        parents = [others or self._shared]
        added = self._added.add_parser(name, parents=parents, help=meaning, description=meaning, epilog=epilog)
        added.set_defaults(namespace=None, output=None, watch=False, module=f"vgpu_kubectl.commands.{module}")
        return added


class _ExplicitNamespace(argparse.Action):
    def __call__(self, _: argparse.ArgumentParser, options: argparse.Namespace, value: object, flag: str | None = None) -> None:
        options.namespace, options.is_namespace_explicit = value, True


def _add_namespaces(shared: argparse.ArgumentParser) -> None:
    shared.add_argument("-n", "--namespace", type=lambda text: text and parse_namespace(text), help="same as for kubectl")
    shared.add_argument("-A", "--all-namespaces", action="store_true", help="show or find pods in all namespaces")


def _add_version(commands: _Commands) -> None:
    added = commands.add("version", "the versions of this client, of each node's services and of the webhook", "version")
    added.add_argument("--client", action="store_true", help="only the client's version; needs no cluster")
    _add_output(added)


def _add_output(options: argparse._ActionsContainer) -> None:
    options.add_argument("-o", "--output", choices=("json", "yaml"), help="machine-readable output format")


def _add_top(commands: _Commands) -> None:
    added = commands.add("top", "usage, allocation and pods of each GPU, most allocated first", "top --watch")
    added.add_argument("--all", action="store_true", help="show every GPU, even in a large cluster")
    added.add_argument("gpu", nargs="?", default="", metavar="GPU-OR-NODE", help=f"{_GPUS}; `pods` shows a row per pod")
    form = added.add_mutually_exclusive_group()
    _add_output(form)
    form.add_argument("-w", "--watch", action="store_true", help="refresh until Ctrl-C")


def _add_who(commands: _Commands) -> None:
    added = commands.add("who", "the pods on a GPU or node, and their usage", "who node-a/3")
    added.add_argument("gpu", metavar="GPU-OR-NODE", help=_GPUS)
    _add_output(added)


def _add_selftest(commands: _Commands, cluster: argparse.ArgumentParser) -> None:
    meaning = "runs a pod with a GPU, and checks that CUDA works and its limits are enforced"
    added = commands.add("selftest", meaning, "selftest node-a", cluster)
    added.set_defaults(module="vgpu_kubectl.commands.selftest.command", is_namespace_explicit=False)
    add = added.add_argument
    add("node", nargs="?", type=references.parse_node, help="the node to test; otherwise the scheduler chooses one")
    meaning = "where the pod runs (default: the installation's namespace, usually %(default)s)"
    add("-n", "--namespace", type=parse_namespace, action=_ExplicitNamespace, default=DEFAULT_NAMESPACE, help=meaning)
    meaning = "share, memory-only, gpu, mig, or a resource such as nvidia.com/gpu (default: the first of these that is available)"
    add("--kind", type=_parse_kind, help=meaning)
    meaning = "also measure a share's compute limit and the library's overhead; takes three minutes, and loads the whole GPU"
    add("--compute", action="store_true", help=meaning)
    meaning = "an image with libcudart and a shell, to also test NVIDIA's runtime, such as nvidia/cuda:12.4.1-base-ubuntu22.04"
    add("--cuda-image", default="", metavar="IMAGE", help=meaning)
    add("--memory", type=arguments.parse_memory_bytes, default="2Gi", help="the size of the share (default: %(default)s)")
    add("--timeout", type=arguments.parse_timeout_s, default="60s", help="how long to wait for the pod (default: %(default)s)")
    add("--skip-if-full", action="store_true", help="exit with 0 if the pod cannot start only because the GPUs or nodes are full")
    _add_output(added)


def _parse_kind(text: str) -> object:
    from vgpu_kubectl.commands.selftest.policy import kinds  # it imports the model of the cluster, which `--help` must not load

    return kinds.parse_kind(text)


def _add_recommend(commands: _Commands) -> None:
    meaning = "shares and GPUs that are too large, too tight or idle, and how to change them"
    added = commands.add("recommend", meaning, "recommend -A")
    added.set_defaults(module="vgpu_kubectl.commands.recommend.command")
    meaning = "how long a share or GPU must have been observed, or idle, to get advice (default: %(default)s)"
    added.add_argument("--min-observation", type=parse_duration_s, default="1h", metavar="DURATION", help=meaning)
    _add_output(added)


def _add_report(commands: _Commands) -> None:
    meaning = "allocated and used GPU-hours and GiB-hours of a period, from Prometheus"
    added = commands.add("report", meaning, "report --since 2026-11 --until 2026-12 --by label:team -o csv")
    added.set_defaults(module="vgpu_kubectl.commands.report.command")
    add = added.add_argument
    meaning = "the start: a duration before the end, or a month, date or time in UTC (default: %(default)s)"
    add("--since", type=report_arguments.parse_since, default="30d", metavar="START", help=meaning)
    add("--until", type=report_arguments.parse_time, metavar="END", help="the end, which is not included (default: now)")
    meaning = "namespace, or label:KEY for a pod label (default: %(default)s)"
    add("--by", type=report_arguments.parse_by, default="namespace", metavar="GROUP", help=meaning)
    meaning = (
        "a URL, or a Service as NAMESPACE/NAME:PORT (default: KUBECTL_VGPU_PROMETHEUS, or the Prometheus Operator's Service)"
    )
    add("--prometheus", metavar="ADDRESS", help=meaning)
    add("-o", "--output", choices=("csv", "json", "yaml"), help="machine-readable output format")


def _add_changes(commands: _Commands, cluster: argparse.ArgumentParser) -> None:
    shared = _change_options(cluster)
    meaning = "changes the GPU share of a running container, without a restart"
    resize = commands.add("resize", meaning, "resize notebook --memory 24Gi --cores 50", shared)
    meaning = "adds a share of one more GPU to a running container that has opted in"
    attach = commands.add("attach", meaning, "attach notebook --memory 8Gi --cores 20", shared)
    detach = commands.add("detach", "removes an attached GPU from a running container", "detach notebook --gpu 6", shared)
    resize.add_argument("pod", type=resize_arguments.parse_pod_or_workload, help="NAME, pod/NAME or a workload: deployment/NAME")
    for added in (attach, detach):
        added.add_argument("pod", type=resize_arguments.parse_pod, help="NAME or pod/NAME")
    for added in (resize, attach, detach):
        added.set_defaults(module="vgpu_kubectl.commands.resize.command")
        default = "any other with room" if added is attach else "the only one"
        meaning = f"the GPU's number in `kubectl vgpu top` (default: {default})"
        added.add_argument("--gpu", type=resize_arguments.parse_gpu, metavar="N", help=meaning)
    for added in (resize, attach):
        add, required = added.add_argument, added is attach
        add("--memory", type=resize_arguments.parse_memory_bytes, required=required, help="total memory on the GPU, such as 24Gi")
        add("--cores", type=resize_arguments.parse_cores_percent, required=required, help="total percent of the GPU's compute")
        add("--image", help="the companion pod's image, with sh and sleep (default: the container's image)")
    resize.add_argument("--reset", action="store_true", help="return to the size of the pod's own claims")
    meaning = "go ahead even if the container uses more GPU memory than remains"
    resize.add_argument("--force", action="store_true", help=f"{meaning}, or if a borrower uses the memory that it adds")
    detach.add_argument("--force", action="store_true", help=meaning)


def _change_options(cluster: argparse.ArgumentParser) -> argparse.ArgumentParser:
    shared = argparse.ArgumentParser(add_help=False, parents=[cluster])
    add = shared.add_argument
    add("-n", "--namespace", type=parse_namespace, help="same as for kubectl")
    add("-c", "--container", help="the container, if several have GPUs")
    add("--timeout", type=arguments.parse_timeout_s, default="2m", help="how long to wait for the node (default: %(default)s)")
    # Separate flags, because an optional value would consume the pod's name in `--dry-run POD`.
    add("--dry-run", "--dry-run=client", action="store_const", const="client", help="change nothing; -o prints the manifests")
    add("--dry-run=server", dest="dry_run", action="store_const", const="server", help="also check permissions and admission")
    add("--dry-run=none", dest="dry_run", action="store_const", const=None, help=argparse.SUPPRESS)
    _add_output(shared)
    return shared


def _add_describe(commands: _Commands, parse_pod: Callable[[str], str], forms: str) -> None:
    meaning = "request, allocation, limits and usage of each container of a pod"
    added = commands.add("describe", meaning, "describe trainer-0")
    added.add_argument("pod", type=parse_pod, help=forms)
    _add_output(added)
