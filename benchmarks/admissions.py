"""How fast the webhook answers, in a large cluster where claims change all the time.

    python admissions.py [--nodes 5000] [--rate 200] [--seconds 30]

Reviews arrive at a steady rate, whether earlier ones were answered or not. Half are of claims, and half of pods that use them.
The webhook, the API server and the client share this machine.
"""

import argparse
import asyncio
import itertools
import json
import multiprocessing
import os
import secrets
import subprocess
import sys
import tempfile
import time
from contextlib import suppress
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

import aiohttp
import yaml
from large_cluster import SimulatedServer, documents, kubeconfig

from vgpu_placement.control_plane import free_port
from vgpu_simulator.cluster.certificates import Certificates, Identity
from vgpu_testkit.cluster.vgpu.pods import claim_spec, pod, request
from vgpu_testkit.kubectl.api_server import ApiHandler, ApiServer, Object
from vgpu_webhook.admission import Document
from vgpu_webhook.entries.entries import CONFIGURATION
from vgpu_webhook.entries.policy.paths import secret_paths, with_secret_paths

_CHANGES_EACH_S = 50  # of claims: a pod that starts changes its claim about three times
_LISTEN = f"127.0.0.1:{free_port()}"
_PROBES = f"127.0.0.1:{free_port()}"
_CLASSES = Path(__file__).parents[1] / "deploy/kustomize/base/deviceclasses.yaml"
# What the API server asks the webhook about. The annotation says that somebody else sees to its trust, so nothing is written.
_ENTRIES = {
    "metadata": {"name": CONFIGURATION, "annotations": {"cert-manager.io/inject-ca-from": "none"}},
    "webhooks": [{"name": name, "clientConfig": {"service": {}}} for name in ("claims", "pods")],
}
_SUBJECTS = {"resourceclaims": "claims", "pods": "pods"}

_UID = "0c5e4b1e-9a53-4a39-8f3c-5a1f0d7b2c11"
_SMALL = claim_spec(request("gpu", memory="8Gi", cores="30"))


class _Watched(ApiHandler):
    """Lists as the real API server does, and watches in which claims change."""

    def do_GET(self) -> None:  # noqa: N802 - the library calls it so
        url = urlsplit(self.path)
        if "watch" not in parse_qs(url.query):
            super().do_GET()
            return
        self.send_response(200)
        self.end_headers()
        claims = self.api.objects("resourceclaims") if url.path.endswith("/resourceclaims") else []
        with suppress(OSError):
            for claim in itertools.cycle(claims):
                claim["metadata"]["resourceVersion"] = "101"
                self.wfile.write(json.dumps({"type": "MODIFIED", "object": claim}).encode() + b"\n")
                time.sleep(1 / _CHANGES_EACH_S)
            time.sleep(3600)


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--nodes", type=int, default=5000)
    parser.add_argument("--rate", type=int, default=200, help="reviews per second")
    parser.add_argument("--seconds", type=int, default=30)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        config, entries = Path(folder, "config"), make_entries()
        of_server = (options.nodes, entries, config)
        serving = multiprocessing.get_context("spawn").Process(target=_serve, args=of_server, daemon=True)
        serving.start()
        while not config.exists():
            time.sleep(0.1)
        webhook = start_webhook(Path(folder), config)
        try:
            asyncio.run(_measure(entries, options.rate, options.seconds))
        finally:
            webhook.kill()
            webhook.wait()
            serving.kill()


def make_entries() -> Document:
    """The webhook configuration, with new secret paths."""
    return with_secret_paths(_ENTRIES, datetime.now(UTC), secrets.token_hex(16))


def webhook_documents(nodes: int, entries: Document) -> Object:
    """The objects of a cluster of this size, with all kinds that the webhook watches."""
    known = documents(nodes)
    known["objects"] |= {resource: [] for resource in ("namespaces", "runtimeclasses", "mutatingwebhookconfigurations")}
    known["answers"] = {"/version": {"gitVersion": "v1.37.2"}}
    known["objects"]["validatingwebhookconfigurations"] = [entries]
    template = {"metadata": {"namespace": "default", "name": "small-gpu"}, "spec": {"spec": _SMALL}}
    known["objects"]["resourceclaimtemplates"] = [template]
    known["objects"]["deviceclasses"] = list(yaml.safe_load_all(_CLASSES.read_text()))
    return known


def _serve(nodes: int, entries: Document, config: Path) -> None:
    with SimulatedServer(("127.0.0.1", 0), partial(_Watched, api=ApiServer(webhook_documents(nodes, entries)))) as server:
        host = f"127.0.0.1:{server.server_address[1]}"
        config.with_suffix(".new").write_text(json.dumps(kubeconfig(host)))
        config.with_suffix(".new").rename(config)
        server.serve_forever()


def start_webhook(folder: Path, config: Path) -> subprocess.Popen[bytes]:
    certificates = Certificates(folder / "certificates")
    certificates.make((Identity(name="tls", user="vgpu-webhook", alternatives=("IP:127.0.0.1",)),))
    options = (f"--run-dir={folder}", f"--certificate-dir={certificates.folder}")
    command = [sys.executable, "-m", "vgpu_webhook", *options, f"--webhook-listen={_LISTEN}", f"--http-listen={_PROBES}"]
    return subprocess.Popen(command, env={**os.environ, "KUBECONFIG": str(config)})


async def _measure(entries: Document, rate: int, seconds: int) -> None:
    async with aiohttp.ClientSession(connector=aiohttp.TCPConnector(ssl=False, limit=0)) as client:
        began = time.monotonic()
        while not await _is_ready(client):  # noqa: ASYNC110 - another process gets ready
            await asyncio.sleep(0.1)
        print(f"ready after {time.monotonic() - began:.1f} s")
        path = {subject: path for path, subject in secret_paths(entries).items()}
        bodies = [(f"https://{_LISTEN}{path[subject]}", _review(kind)) for kind, subject in _SUBJECTS.items()]
        for url, body in bodies:
            await _ask(client, url, body)
        began = time.monotonic()
        asked = []
        for number in range(rate * seconds):
            await asyncio.sleep(began + number / rate - time.monotonic())
            asked.append(asyncio.create_task(_ask(client, *bodies[number % 2])))
        took_ms = sorted(await asyncio.gather(*asked))
    shown = {f"p{part}": took_ms[len(took_ms) * part // 100] for part in (50, 90, 99)} | {"slowest": took_ms[-1]}
    print(f"{rate} a second for {seconds} s:", ", ".join(f"{name} {value:.1f} ms" for name, value in shown.items()))


async def _is_ready(client: aiohttp.ClientSession) -> bool:
    with suppress(aiohttp.ClientError):
        async with client.get(f"http://{_PROBES}/readyz") as response:
            return response.status == 200
    return False


async def _ask(client: aiohttp.ClientSession, url: str, body: bytes) -> float:
    began = time.perf_counter()
    async with client.post(url, data=body) as response:
        answer = await response.json()
    assert answer["response"]["allowed"], answer
    return 1000 * (time.perf_counter() - began)


def _review(kind: str) -> bytes:
    """As the API server sends it for an object of the usual size."""
    made: Object = {"metadata": {"name": "trainer"}, "spec": _SMALL}
    if kind == "pods":
        made = pod({"resourceClaimTemplateName": "small-gpu"})
        made["spec"]["containers"][0]["env"] = [{"name": f"SETTING_{n}", "value": "x" * 40} for n in range(50)]
    fields: Object = {"f:metadata": {f"f:field-{n}": {} for n in range(60)}}
    made["metadata"] |= {"uid": _UID, "namespace": "default", "managedFields": [{"manager": "kubectl", "fieldsV1": fields}]}
    version = {"group": "" if kind == "pods" else "resource.k8s.io", "version": "v1"}
    asked = {"uid": "7", "resource": {**version, "resource": kind}, "operation": "CREATE", "namespace": "default", "object": made}
    return json.dumps({"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "request": asked}).encode()


if __name__ == "__main__":
    main()
