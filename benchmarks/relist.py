"""The webhook's memory before, during and after a relist of all claims and slices, forced by 410 Gone.

    python relist.py [--nodes 5000] [--claims 100000] [--distinct]

The webhook is the real process, and the API server is simulated. There are two relists: in the first no object has changed, and
before the second every claim was replaced. The claims have 40 sizes, or with --distinct each has its own. To measure another
version, put its `src` directories on PYTHONPATH.
"""

import argparse
import json
import re
import tempfile
import threading
import time
import uuid
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

from admissions import make_entries, start_webhook, webhook_documents
from large_cluster import SimulatedServer, kubeconfig

from vgpu_benchmark import targets
from vgpu_testkit.kubectl.api_server import ApiHandler, ApiServer, Object

_LARGE = ("resourceclaims", "resourceslices")
_NAMESPACES, _SIZES = 200, 40
_TARGET_MIB, _TARGET_NODES, _TARGET_CLAIMS = 750, 5000, 100_000
_EXPIRED = {
    "type": "ERROR",
    "object": {"kind": "Status", "code": 410, "reason": "Expired", "message": "too old resource version"},
}


class _Cluster(ApiServer):
    """Generates each page of claims and slices on request, from the objects of one node."""

    def __init__(self, *, nodes: int, claims: int, sizes: int) -> None:
        super().__init__(webhook_documents(1, make_entries()))
        self._slices = [json.dumps(one) for one in self.objects("resourceslices")]
        self._claim_text = json.dumps(self.objects("resourceclaims")[0])
        self._nodes, self._sizes = nodes, sizes
        self._counts = {"resourceclaims": claims, "resourceslices": nodes * len(self._slices)}
        self.generation = 0
        self.expired = threading.Event()
        self.watches: Counter[str] = Counter()

    def answer(self, path: str) -> tuple[int, bytes]:
        url = urlsplit(path)
        resource, query = url.path.rpartition("/")[2], parse_qs(url.query)
        if resource not in _LARGE:
            return super().answer(path)
        start, count = int(query.get("continue", ["0"])[0]), self._counts[resource]
        end = min(start + int(query["limit"][0]), count)
        metadata = {"resourceVersion": "100", "continue": str(end) if end < count else ""}
        items = map(self._claim if resource == "resourceclaims" else self._slice, range(start, end))
        return 200, f'{{"metadata":{json.dumps(metadata)},"items":[{",".join(items)}]}}'.encode()

    def compressed(self, path: str) -> tuple[int, bytes, bool]:
        return *self.answer(path), False

    def _slice(self, number: int) -> str:
        node, place = divmod(number, len(self._slices))
        return re.sub(r'"GPU-[0-9a-f]{4}', f'"GPU-{node:04x}', self._slices[place].replace("node-0", f"node-{node}"))

    def _claim(self, number: int) -> str:
        claim: Object = json.loads(self._claim_text)
        pod, memory = f"trainer-{self.generation}-{number}-7d9f8b6c5d", f"{1024 + number % self._sizes}Mi"
        claim["metadata"] |= {"namespace": f"team-{number % _NAMESPACES}", "name": f"{pod}-gpu-x7k2p", "uid": _uid("claim", pod)}
        claim["spec"]["devices"]["requests"][0]["exactly"]["capacity"]["requests"]["memory"] = memory
        (result,) = claim["status"]["allocation"]["devices"]["results"]
        result |= {"pool": f"node-{number % self._nodes}", "device": f"vgpu-{number // self._nodes % 8}"}
        result |= {"shareID": _uid("share", pod), "consumedCapacity": {"cores": "30", "memory": memory}}
        claim["status"]["reservedFor"] = [{"resource": "pods", "name": pod, "uid": _uid("pod", pod)}]
        return json.dumps(claim)


class _Expiring(ApiHandler):
    """A watch of claims or slices has no events until it expires."""

    api: _Cluster

    def do_GET(self) -> None:  # noqa: N802 - the library calls it so
        url = urlsplit(self.path)
        if "watch" not in parse_qs(url.query):
            super().do_GET()
            return
        self.send_response(200)
        self.end_headers()
        resource = url.path.rpartition("/")[2]
        expired = self.api.expired if resource in _LARGE else threading.Event()
        self.api.watches[resource] += 1
        if expired.wait(int(parse_qs(url.query)["timeoutSeconds"][0])):
            with suppress(OSError):
                self.wfile.write(json.dumps(_EXPIRED).encode() + b"\n")
        else:
            self.api.watches[resource] -= 1  # the next watch continues this one


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--nodes", type=int, default=_TARGET_NODES)
    parser.add_argument("--claims", type=int, default=_TARGET_CLAIMS)
    parser.add_argument("--distinct", action="store_true", help="no two claims request the same size")
    options = parser.parse_args()
    cluster = _Cluster(nodes=options.nodes, claims=options.claims, sizes=options.claims if options.distinct else _SIZES)
    with tempfile.TemporaryDirectory() as folder, SimulatedServer(("127.0.0.1", 0), partial(_Expiring, api=cluster)) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        config = Path(folder, "config")
        config.write_text(json.dumps(kubeconfig(f"127.0.0.1:{server.server_address[1]}")))
        webhook = start_webhook(Path(folder), config)
        try:
            peak_mib = _measure(cluster, webhook.pid, has_exited=lambda: webhook.poll() is not None)
        finally:
            webhook.kill()
            webhook.wait()
            server.shutdown()
    if (options.nodes, options.claims) == (_TARGET_NODES, _TARGET_CLAIMS):
        print(targets.at_most("the peak RSS in MiB", peak_mib, target=_TARGET_MIB))


def _measure(cluster: _Cluster, pid: int, *, has_exited: Callable[[], bool]) -> int:
    """Prints a line for each list, and returns the highest RSS in MiB."""
    process, cpu_s, peak_mib = Path(f"/proc/{pid}"), 0.0, 0
    for lists, (step, generation) in enumerate((("first list", 0), ("relist, unchanged", 0), ("relist, all claims new", 1)), 1):
        if lists > 1:
            (process / "clear_refs").write_text("5")  # resets the peak
            expired, cluster.expired, cluster.generation = cluster.expired, threading.Event(), generation
            expired.set()
        while any(cluster.watches[resource] < lists for resource in _LARGE):
            if has_exited():
                raise SystemExit("the webhook has exited; see its log above")
            time.sleep(0.1)
        mib = {name: int(kib) >> 10 for name, kib in re.findall(r"(\w+):\s+(\d+) kB", (process / "status").read_text())}
        before_s, cpu_s = cpu_s, sum(map(int, (process / "stat").read_text().rpartition(")")[2].split()[11:13])) / 100
        print(f"{step}: peak RSS {mib['VmHWM']} MiB, then {mib['VmRSS']} MiB; {cpu_s - before_s:.1f} s of CPU", flush=True)
        peak_mib = max(peak_mib, mib["VmHWM"])
    return peak_mib


def _uid(kind: str, name: str) -> str:
    return str(uuid.uuid5(uuid.NAMESPACE_URL, f"{kind}/{name}"))


if __name__ == "__main__":
    main()
