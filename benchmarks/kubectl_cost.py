"""The CPU time of the commands of `kubectl vgpu` and of a refresh of its web page, beside those of another commit.

    python kubectl_cost.py [--nodes 1000] [--baseline COMMIT] [--rounds 3] [--cases recommend refresh ...]

Each node has one H100 with the shares of eight Deployments, of which two must grow and two can shrink. They belong to 20 teams,
half of which have a budget, and five pods wait. Before each refresh, three pods are replaced and one more starts to wait.
The API server and the monitors are simulated, and their CPU time does not count. The targets are relative to 0.10.0.
"""

import argparse
import json
import os
import resource
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import cache
from itertools import count
from pathlib import Path
from random import Random
from urllib.request import urlopen

from vgpu_kube.budgets import MEMORY_LABEL
from vgpu_testkit.advice import documents
from vgpu_testkit.advice.model import OWN_NAMESPACE, Card, Model, Pod, Service, Share
from vgpu_testkit.kubectl.resizing import WritableApi, serving
from vgpu_testkit.kubectl.ui.watched import ThreadingServer
from vgpu_testkit.used_machine.scene import geforce

_ROOT = Path(__file__).parents[1]
_PLUGIN = (sys.executable, "-m", "vgpu_kubectl")
_SHARE_MIB = 8192
_NEEDS_MIB = (8192, 8192, 2048, 2048, 6144, 6144, 6144, 6144)
_TEAMS = (OWN_NAMESPACE, *(f"team-{number}" for number in range(1, 20)))
_WAITING, _REPLACED = 5, 3
_POLL_S = 1
# The arguments of each command, and a text that shows that it has done its work.
_COMMANDS = {
    "recommend": ("recommend -A", "Advice for"),
    "top": ("top", "H100"),
    "top-pods": ("top pods -A", "service-0-of-node-0"),
    "who": ("who node-0", "service-0-of-node-0"),
    "describe": ("describe service-0-of-node-0-x7k2p", "node-0"),
    "why": ("why waiting-0-x7k2p", "Gi"),
    "doctor": ("doctor", "dra-plugin"),
}
_ANSWERS = {
    "/version": {"major": "1", "minor": "37", "gitVersion": "v1.37.2"},
    "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies": {"items": []},
}
_MAX_RATIOS = {"refresh": 0.2, "recommend": 0.5}
_NOT_SLOWER = 1.1  # the same code differs by that much between runs

_Environment = Mapping[str, str]


class _Cluster(WritableApi):
    """An API server that keeps its responses, so that monitors seldom miss their deadline and leave it to the claims."""

    def __init__(self, nodes: int) -> None:
        self._model, self._revisions = _model(nodes), count()
        namespaces = [
            {"metadata": {"name": team, "labels": {MEMORY_LABEL: "100Ti"} if number % 2 else {}}}
            for number, team in enumerate(_TEAMS)
        ]
        super().__init__(documents.objects_of(self._model) | {"namespaces": namespaces})
        for number, resource_slice in enumerate(self.objects("resourceslices")):
            resource_slice["metadata"] = {"name": f"slice-{number}"}
        answers = (answer for part in _by_node(self._model) for answer in documents.answers_of(part).items())
        self._known["answers"] = _ANSWERS | {
            path: {"status": 200, "text": "ready"} if path.endswith("/log") else body for path, body in answers
        }

    @cache  # noqa: B019 - it lives as long as the program
    def compressed(self, path: str) -> tuple[int, bytes, bool]:
        return super().compressed(path)

    def _lacks_key(self, path: str, query: str) -> bool:
        """Accepts every request to a monitor, because the plugin of 0.10.0 sends no key."""
        return False

    def change_pods(self) -> str:
        """Replaces some running pods with their claims, and adds a waiting pod. Returns the name of the latter."""
        revision = next(self._revisions)
        changed = Model(self._model.cards[:1], random=Random(0), is_tenant=False)
        changed.services = Random(revision).sample(self._model.services[:-_WAITING], _REPLACED)
        for pod in (service.pods[0] for service in changed.services):
            for kind, name in (("pods", pod.name), ("resourceclaims", f"{pod.name}-main")):
                self.change(kind, self._store.find(kind, "", name), None)
            pod.name += f"-{revision}"
        changed.services.append(waiting := _waiting_service(_WAITING + revision))
        changed.millicores = {}  # so that the documents include no node
        objects = documents.objects_of(changed)
        for kind in ("resourceclaims", "pods"):
            for document in objects[kind]:
                self.change(kind, None, document)
        return waiting.pods[0].name


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--nodes", type=int, default=1000)
    parser.add_argument("--baseline", metavar="COMMIT", help="a commit to compare with")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--cases", nargs="+", choices=[*_COMMANDS, "refresh"], default=[*_COMMANDS, "refresh"])
    options = parser.parse_args()
    signal.signal(signal.SIGINT, signal.default_int_handler)  # In a background job, the page would inherit that it is ignored.
    cluster, is_met = _Cluster(options.nodes), True
    with tempfile.TemporaryDirectory() as folder, serving(cluster, Path(folder), server_type=ThreadingServer):
        paths = ["", *([_extract(options.baseline, Path(folder))] if options.baseline else [])]
        versions = [_environment(Path(folder), path) for path in paths]
        for case in sorted(options.cases, key=lambda case: case == "refresh"):  # it changes the cluster
            if case == "refresh":
                times_s = [_measure_refresh(cluster, version, options.rounds) for version in versions]
            else:
                times_s = _measure_command(case, versions, options.rounds)
            is_met &= _report(case, times_s, options.baseline)
    sys.exit(0 if is_met else "a performance target is missed")


def _report(case: str, times_s: Sequence[float], baseline: str | None) -> bool:
    """Prints the figures of a case, and returns whether it meets its target."""
    if not baseline:
        print(f"{case}: {times_s[0]:.2f} s", flush=True)
        return True
    (own_s, baseline_s), target = times_s, _MAX_RATIOS.get(case, _NOT_SLOWER)
    print(
        f"{case}: {own_s:.2f} s, and {baseline_s:.2f} s with {baseline}: x{own_s / baseline_s:.2f} (at most {target})", flush=True
    )
    return own_s <= target * baseline_s


def _extract(commit: str, folder: Path) -> str:
    """Extracts the commit's plugin, and returns the PYTHONPATH that selects it."""
    archive = subprocess.run(
        ["git", "archive", commit, "shared", "tools/kubectl-vgpu"], cwd=_ROOT, capture_output=True, check=True
    )
    subprocess.run(["tar", "-x", "-C", folder], input=archive.stdout, check=True)
    return os.pathsep.join(map(str, folder.glob("*/*/src")))


def _environment(folder: Path, python_path: str) -> _Environment:
    """Returns the environment of one version. Each keeps its bytecode in the folder, so that none is measured compiling."""
    bytecode = {"PYTHONDONTWRITEBYTECODE": "", "PYTHONPYCACHEPREFIX": str(folder / "bytecode")}
    return os.environ | bytecode | {"PATH": f"{folder}{os.pathsep}{os.environ['PATH']}", "PYTHONPATH": python_path}


def _measure_command(case: str, versions: Sequence[_Environment], rounds: int) -> list[float]:
    """Returns the median CPU seconds of each version. They take turns, after a round that fills the caches."""
    samples = [[_run(*_COMMANDS[case], version) for version in versions] for _ in range(rounds + 1)]
    return [statistics.median(of_version) for of_version in zip(*samples[1:], strict=True)]


def _run(arguments: str, expected: str, version: _Environment) -> float:
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    done = subprocess.run([*_PLUGIN, *arguments.split()], env=version, capture_output=True, text=True, check=False)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    if expected not in done.stdout:
        sys.exit(f"`{arguments}` did not print {expected!r}. Its output ends with:\n{done.stdout[-1000:]}{done.stderr}")
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def _measure_refresh(cluster: _Cluster, version: _Environment, rounds: int) -> float:
    """Returns the mean CPU seconds from one change on the page to the next, once the page has all the usage that it will get."""
    cluster.compressed.cache_clear()
    with _started_page(version) as (pid, load):

        def refresh() -> int:
            name = cluster.change_pods().encode()
            while name not in (body := load()):
                time.sleep(_POLL_S)
            if problem := (page := json.loads(body)).get("problem"):
                sys.exit(f"the page reports: {problem}")
            return sum("memory_used_mib" in gpu for node in page["nodes"] for gpu in node["gpus"])

        load()
        measured_gpus = 0
        while measured_gpus < (now_measured := refresh()):
            measured_gpus = now_measured
        before_s = _cpu_s(pid)
        for _ in range(rounds):
            refresh()
        return (_cpu_s(pid) - before_s) / rounds


@contextmanager
def _started_page(version: _Environment) -> Iterator[tuple[int, Callable[[], bytes]]]:
    """Yields the PID of `kubectl vgpu ui`, and a function that requests the cluster as the page does."""
    with subprocess.Popen([*_PLUGIN, "ui", "--no-browser"], env=version, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout
        address = process.stdout.readline().strip().replace("/?", "/cluster?")

        def load() -> bytes:
            with urlopen(address) as response:
                return bytes(response.read())

        try:
            yield process.pid, load
        finally:
            process.send_signal(signal.SIGINT)


def _cpu_s(pid: int) -> float:
    """Returns the CPU time of a process and its running children, which parse long lists."""
    children = [child for path in Path(f"/proc/{pid}/task").glob("*/children") for child in path.read_text().split()]
    stats = [Path(f"/proc/{process}/stat").read_text().rpartition(")")[2].split() for process in (pid, *children)]
    return sum(int(stat[11]) + int(stat[12]) for stat in stats) / os.sysconf("SC_CLK_TCK")


def _model(nodes: int) -> Model:
    cards = [Card(f"node-{number}", geforce(0, "H100", total_mib=81559, reserved_mib=480), 100) for number in range(nodes)]
    model = Model(cards, random=Random(0), is_tenant=False)
    for position, card in enumerate(cards):
        for number, need_mib in enumerate(_NEEDS_MIB):
            team = _TEAMS[(position + number) % len(_TEAMS)]
            model.services.append(_service(f"service-{number}-of-{card.node}", team, Share(_SHARE_MIB, need_mib, card)))
    model.services += map(_waiting_service, range(_WAITING))
    return model


def _by_node(model: Model) -> Iterator[Model]:
    """Yields a model of each node. The answers of the whole model would take quadratic time."""
    for position, card in enumerate(model.cards):
        part = Model([card], random=Random(0), is_tenant=False)
        part.services = model.services[position * len(_NEEDS_MIB) :][: len(_NEEDS_MIB)]
        yield part


def _waiting_service(number: int) -> Service:
    """Returns a Deployment whose share is larger than any GPU's free memory. There are five different sizes."""
    size_mib = (40 + number % _WAITING) * 1024
    return _service(f"waiting-{number}", OWN_NAMESPACE, Share(size_mib, size_mib))


def _service(name: str, namespace: str, share: Share) -> Service:
    return Service(
        name=name,
        namespace=namespace,
        kind="Deployment",
        template_mib={"main": share.own_mib},
        need_mib={"main": share.need_mib},
        replicas=1,
        strategy={"type": "RollingUpdate"},
        pods=[Pod(f"{name}-x7k2p", {"main": share}, share.card.node if share.card else "")],
    )


if __name__ == "__main__":
    main()
