"""The bytes that `kubectl vgpu ui` reads for its first load and for a refresh: with simulated documents, and the real kubectl.

    python ui_refresh.py [--nodes 300] [--refreshes 4]

Each node has eight H100 and a monitor. Four in five nodes have 24 pods with a share, and one pod is Pending. Before each refresh,
some claims change. The bytes are those of the responses' bodies, as JSON and as they are sent.
"""

from __future__ import annotations

import argparse
import gzip
import json
import random
import resource
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path
from threading import Thread
from urllib.request import urlopen
from uuid import uuid4

from large_cluster import SimulatedServer, documents, kubeconfig

from vgpu_state.usage import encode_usage
from vgpu_testkit.kubectl.api_server import ApiHandler, ApiServer, Object
from vgpu_testkit.kubectl.documents import CLASSES, our_pod, waiting_claim
from vgpu_testkit.kubectl.program import proxied
from vgpu_testkit.kubectl.terminal import NOTEBOOK, PENDING, USE

_SHARES_PER_GPU = 3
_WRITES_PER_NODE_AND_MINUTE = 1.5
_REST_S = 3  # the shortest time between refreshes


class _Counting(ApiServer):
    def __init__(self, known: Object) -> None:
        super().__init__(known)
        self.sizes: dict[str, list[int]] = {"JSON": [], "sent": [], "watches": [], "monitors": []}

    def answer(self, path: str) -> tuple[int, bytes]:
        code, body = super().answer(path)
        self.sizes["JSON"].append(len(body))
        return code, body

    def compressed(self, path: str) -> tuple[int, bytes, bool]:
        code, body, is_compressed = super().compressed(path)
        if "/proxy/" in path:  # as the monitor does
            body, is_compressed = gzip.compress(body, compresslevel=1), True
        self.sizes["sent"].append(len(body))
        self.sizes["monitors"].append(len(body) if "/proxy/" in path else 0)
        return code, body, is_compressed

    def watch(self, path: str) -> Iterator[bytes]:
        for line in super().watch(path):
            if not line.startswith(b'{"type":"BOOKMARK"'):  # the real server sends one per minute, not one per change
                for name in ("JSON", "sent", "watches"):
                    self.sizes[name].append(len(line))
            yield line


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--nodes", type=int, default=300)
    parser.add_argument("--refreshes", type=int, default=4)
    options = parser.parse_args()
    api = _Counting(_cluster(options.nodes))
    with tempfile.TemporaryDirectory() as folder, SimulatedServer(("127.0.0.1", 0), partial(ApiHandler, api=api)) as server:
        Thread(target=server.serve_forever, daemon=True).start()
        config = Path(folder, "config")
        config.write_text(json.dumps(kubeconfig(f"127.0.0.1:{server.server_address[1]}")))
        command = [sys.executable, "-m", "vgpu_kubectl", "ui", "--no-browser", f"--kubeconfig={config}"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
            try:
                assert process.stdout
                _measure(api, process.stdout.readline().strip().replace("/?", "/cluster?"), process.pid, options)
            finally:
                process.terminate()


def _measure(api: _Counting, url: str, pid: int, options: argparse.Namespace) -> None:
    for number in range(options.refreshes + 1):
        began = time.monotonic()
        with urlopen(url) as answer:
            page = json.load(answer)
        took_s = time.monotonic() - began
        assert (len(page["nodes"]), len(page["waiting"])) == (options.nodes, 1), page.get("problem")
        sizes = ", ".join(f"{name} {sum(one) / 1e6:.3f} MB" for name, one in api.sizes.items())
        rss_mib = int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * resource.getpagesize() >> 20
        print(f"{'refresh' if number else 'first load'}: {sizes}; {took_s:.1f} s, RSS {rss_mib} MiB", flush=True)
        api.sizes = {name: [] for name in api.sizes}
        rest_s = max(_REST_S, 4 * took_s) if number < options.refreshes else 0
        for claim in api.objects("resourceclaims")[: round(options.nodes * _WRITES_PER_NODE_AND_MINUTE * rest_s / 60)]:
            api.change("resourceclaims", claim, dict(claim))
        time.sleep(rest_s)


def _cluster(nodes: int) -> Object:
    objects, answers = documents(nodes)["objects"], {}
    full = {f"node-{number}" for number in range(nodes) if number % 5 < 4}
    notebook: Object = NOTEBOOK
    claims, pods = [waiting_claim(memory="200Gi", cores="10")], [PENDING]
    for original in objects["resourceclaims"]:
        node = original["status"]["allocation"]["devices"]["results"][0]["pool"]
        for share in range(_SHARES_PER_GPU if node in full else 0):
            metadata = {**original["metadata"], "name": f"{original['metadata']['name']}-{share}"}
            claims.append({**original, "metadata": {**metadata, "uid": str(uuid4())}})
            spec = {**notebook["spec"], "nodeName": node}
            pods.append({**notebook, "metadata": {**metadata, "uid": str(uuid4())}, "spec": spec})
    for node in (one["metadata"]["name"] for one in objects["nodes"]):
        pods.append(monitor := our_pod("monitor", node=node, port=9405))
        monitor["metadata"]["name"] = f"monitor-{node}"
        answers[proxied(f"monitor-{node}", 9405, "usage")] = _usage(node, 8 * _SHARES_PER_GPU if node in full else 0)
    more = {"deviceclasses": list(CLASSES), "resourceclaimtemplates": [], "devicetaintrules": [], "daemonsets": []}
    return {"objects": {**objects, **more, "resourceclaims": claims, "pods": pods}, "answers": answers}


def _usage(node: str, containers: int) -> str:
    """With the trend of a whole hour. The values are random, so that they compress no better than real ones."""

    def sizes(count: int) -> tuple[int, ...]:
        return tuple(random.randrange(80 << 10) << 20 for _ in range(count))

    gpu = replace(USE.gpus[0], trend_compute_percent=tuple(random.choices(range(100), k=60)))
    gpus = tuple(replace(gpu, number=number, uuid=f"GPU-{uuid4()}", trend_memory_bytes=sizes(60)) for number in range(8))
    (one,) = USE.containers
    parts = [replace(one.parts[0], claim=str(uuid4()), memory_used_bytes=size) for size in sizes(containers)]
    used = tuple(replace(one, pod_uid=str(uuid4()), parts=(part,)) for part in parts)
    return encode_usage(replace(USE, node=node, gpus=gpus, containers=used)).decode()


if __name__ == "__main__":
    main()
