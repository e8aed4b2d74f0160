"""The check `short-form`. tests/cluster/test_helm.py runs it against the real API server."""

import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from socketserver import ThreadingUnixStreamServer

import pytest

from vgpu_kubectl.commands.selftest.policy.kinds import Scope
from vgpu_kubectl.commands.selftest.run import Run
from vgpu_kubectl.commands.selftest.short_form import validate_short_form
from vgpu_kubectl.transport.api import Api
from vgpu_testkit.kubectl.api_server import ApiHandler, ApiServer
from vgpu_testkit.kubectl.documents import our_pod
from vgpu_testkit.messages import Mentions

# Source: k8s.io/apiserver, pkg/admission/plugin/webhook and pkg/admission/plugin/policy/validating.
FIREWALL = (
    'Internal error occurred: failed calling webhook "short-form.manager.nvidia.com": failed to call webhook: '
    'Post "https://vgpu-webhook.vgpu-manager.svc:443/secret/short-form?timeout=10s": context deadline exceeded'
)
UNCONVERTED = (
    "ValidatingAdmissionPolicy 'vgpu-manager-short-form' denied request: manager.nvidia.com/memory was not converted to a claim"
)


@pytest.fixture
def validate(terminal, short_dir):
    """Returns the checks for this response to the dry run, and the request's path and pod."""
    dra_plugin, webhook = our_pod("dra-plugin", node="node-a", port=9400), our_pod("webhook", node="node-a", port=10250)
    dra_plugin["metadata"]["creationTimestamp"] = "2026-01-01T00:00:00Z"
    dra_plugin["spec"]["containers"][0]["image"] = "vgpu-dra-plugin"
    webhook["spec"]["containers"][0]["ports"][0]["name"] = "reviews"

    def run(code, message="", *, namespace="vgpu-manager", has_webhook=True, labels=None):
        requests = []

        class Admission(ApiHandler):
            def do_POST(self):  # noqa: N802
                requests.append((self.path, json.loads(self.rfile.read(int(self.headers["Content-Length"])))))
                body = json.dumps({"kind": "Status", "code": code, "message": message}).encode()
                self.send_response(code)
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

        terminal.objects["pods"] = [dra_plugin, webhook] if has_webhook else [dra_plugin]
        terminal.answers["/api/v1/namespaces/default"] = {"metadata": {"name": "default", "labels": labels or {}}}
        handler = partial(Admission, api=ApiServer({"objects": terminal.objects, "answers": terminal.answers}))
        with ThreadingUnixStreamServer(f"{short_dir}/api", handler) as server, ThreadPoolExecutor(8) as threads:
            threads.submit(server.serve_forever, 0.002)
            try:
                with closing(Api(f"{short_dir}/api", threads, lambda: namespace)) as api:
                    checks = list(
                        validate_short_form(Run(api, node="node-a", limit_bytes=2 << 30, timeout_s=1, scope=Scope(kind="share")))
                    )
            finally:
                server.shutdown()
        (request,) = requests
        return [(check.result, check.message, check.remedy) for check in checks], *request

    return run


@pytest.mark.parametrize(("given", "used"), [("vgpu-manager", "default"), ("kube-system", "default"), ("team-a", "team-a")])
def test_the_dry_run_is_in_a_namespace_that_the_webhook_covers(validate, given, used):
    checks, path, pod = validate(201, namespace=given)

    assert checks == [("pass", f"a pod with manager.nvidia.com/memory is admitted in namespace {used}", "")]
    assert path == f"/api/v1/namespaces/{used}/pods?dryRun=All"
    assert pod["spec"]["containers"][0]["resources"]["limits"]["manager.nvidia.com/memory"] == "2048Mi"


def test_a_firewall_fails_the_check_and_its_port_is_named_but_not_the_secret_path(validate):
    assert validate(500, FIREWALL)[0] == [
        (
            "fail",
            "a pod with manager.nvidia.com/memory is rejected in namespace default: the API server cannot call the webhook "
            "(context deadline exceeded)",
            "allow the control plane to reach port 10250 of the vgpu-webhook pods: docs/operate/webhook.md",
        )
    ]


@pytest.mark.parametrize(
    ("cluster", "expected"),
    [
        ({}, [("fail", Mentions("did not convert"), Mentions("doctor"))]),
        ({"has_webhook": False}, []),
        ({"labels": {"manager.nvidia.com/webhook": "off"}}, []),
    ],
)
def test_an_unconverted_pod_fails_only_where_the_webhook_should_convert_it(validate, cluster, expected):
    assert validate(422, UNCONVERTED, **cluster)[0] == expected


@pytest.mark.parametrize("message", ['User "a" cannot create resource "pods"', "exceeded quota: pods"])
def test_a_rejection_for_another_reason_is_inconclusive(validate, message):
    assert validate(403, message)[0] == [("skip", Mentions("namespace default", message), "")]
