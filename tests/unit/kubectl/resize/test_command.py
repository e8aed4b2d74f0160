"""`kubectl vgpu resize`: the order of its writes, and what remains after a failure or a signal."""

import gc
import io
import json
import os
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, redirect_stderr, redirect_stdout
from pathlib import Path
from unittest.mock import patch

import pytest

from vgpu_kubectl import app
from vgpu_testkit.kubectl.api_server import Object, StatusError
from vgpu_testkit.kubectl.documents import claim, share_device, slice_of
from vgpu_testkit.kubectl.resizing import WritableApi, extension_of_notebook, notebook, serving
from vgpu_testkit.messages import Mentions

_ORIGINAL = ["notebook", "old", "small", "old"]
_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


@pytest.fixture
def api(monkeypatch: pytest.MonkeyPatch) -> Iterator[WritableApi]:
    """The notebook has 4Gi of its own, and 8Gi by the extension `old`."""
    old, companion = extension_of_notebook("old", gib=8, cores=1)
    claims = [claim("small", "notebook", device="vgpu-3", gib=4, cores=20), old]
    server = WritableApi({"pods": [notebook(), companion], "resourceclaims": claims, "events": [], "resourceslices": []})
    with tempfile.TemporaryDirectory() as folder, serving(server, Path(folder)):
        monkeypatch.setenv("PATH", folder, prepend=":")
        yield server


def _start(*arguments: str) -> subprocess.Popen[str]:
    command = ["env", "--default-signal", sys.executable, "-m", "vgpu_kubectl", "resize", "notebook", *arguments]
    return subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, process_group=0)


def _run(*arguments: str, code: int = 0) -> tuple[str, str]:
    """Runs the command in this process, where the mutation runner sees it."""
    output, errors = io.TextIOWrapper(io.BytesIO()), io.StringIO()
    with ExitStack() as stack, redirect_stdout(output), redirect_stderr(errors):
        stack.enter_context(patch.object(sys, "argv", ["kubectl-vgpu", "resize", "notebook", *arguments]))
        stack.callback(gc.set_threshold, *gc.get_threshold())
        for number in _SIGNALS:
            stack.callback(signal.signal, number, signal.getsignal(number))
        with pytest.raises(SystemExit) as exited:
            app.main()
    assert exited.value.code == code, errors.getvalue()
    output.seek(0)
    return output.read(), errors.getvalue()


def _interrupt(*arguments: str, after: str, number: int) -> str:
    with _start(*arguments) as process:
        assert process.stderr
        assert any(after in line for line in process.stderr)
        os.killpg(process.pid, number)
        errors: str = process.stderr.read()
    assert process.returncode == 130, errors
    return errors


def _names(api: WritableApi) -> list[str]:
    return [document["metadata"]["name"] for resource in ("pods", "resourceclaims") for document in api.objects(resource)]


def _emit(api: WritableApi, reason: str, message: str) -> None:
    about = {"metadata": {"namespace": "default"}, "involvedObject": {"name": "notebook"}}
    api.objects("events").append({**about, "reason": reason, "message": message})


def test_smaller_extension_is_created_before_the_larger_is_deleted(api: WritableApi) -> None:
    api.on_create = lambda new: _emit(api, "VgpuResized", new["metadata"]["name"])

    output, _ = _run("--memory=8Gi")

    assert (
        output
        == "pod/notebook resized: container main has 8Gi and 21 % of the compute of GPU 3 (was 12Gi and 21 % of the compute)\n"
    )
    assert api.writes[:2] == ["POST resourceclaims?dryRun=All", "POST pods?dryRun=All"]
    assert api.writes[2:] == ["POST resourceclaims", "POST pods", "PATCH resourceclaims", "DELETE pods", "DELETE resourceclaims"]
    assert "old" not in _names(api)


@pytest.mark.parametrize("number", _SIGNALS)
def test_signal_to_the_process_group_rolls_back(api: WritableApi, number: int) -> None:
    errors = _interrupt("--memory=8Gi", after="waiting for the scheduler", number=number)

    assert errors.endswith("rolled back: nothing has changed\n")
    assert _names(api) == _ORIGINAL


def test_timeout_rolls_back(api: WritableApi) -> None:
    _, errors = _run("--memory=8Gi", "--timeout=1s", code=1)

    assert errors == Mentions("reserving 4Gi", "rolled back: nothing has changed", "timed out after 1 s waiting for the")
    assert _names(api) == _ORIGINAL


@pytest.mark.parametrize("kind", ["ResourceClaim", "Pod"])
def test_denied_creation_rolls_back(api: WritableApi, kind: str) -> None:
    def deny(new: Object) -> None:
        if new["kind"] == kind:
            raise StatusError(403, "Forbidden", "exceeded quota")

    api.on_create = deny

    assert "\n- exceeded quota\n" in _run("--memory=8Gi", code=1)[1]
    assert _names(api) == _ORIGINAL


def test_concurrent_resize_is_not_added_twice(api: WritableApi) -> None:
    api.on_create = lambda _: api.objects("resourceclaims").append(extension_of_notebook("rival", gib=4, cores=1)[0])

    assert "another command is changing container main of pod notebook" in _run("--memory=16Gi", code=1)[1]
    assert _names(api) == [*_ORIGINAL, "rival"]


def test_target_that_exits_ends_the_wait(api: WritableApi) -> None:
    api.on_create = lambda _: api.objects("pods")[0]["status"].update(phase="Succeeded")

    assert "pods/notebook was deleted or terminated during the change" in _run("--memory=16Gi", code=1)[1]
    assert _names(api) == _ORIGINAL


def test_interrupted_release_keeps_the_new_extension(api: WritableApi) -> None:
    api.on_create = lambda new: new["status"].update(phase="Running")
    api.held = {"old"}
    _emit(api, "VgpuShrinkPending", "claim default/old waits for usage to fit")

    errors = _interrupt("--memory=8Gi", after="waits for usage to fit", number=signal.SIGINT)

    assert "continues in the background" in errors
    assert sum(name.startswith("notebook-vgpu-") for name in _names(api)) == 2


def test_release_that_times_out_reports_its_cause_once(api: WritableApi) -> None:
    api.held = {"old"}
    _emit(api, "VgpuShrinkPending", "claim default/old waits for usage to fit")

    _, errors = _run("--reset", "--timeout=1s", code=1)

    assert errors == Mentions("releasing old", "continues in the background", "waiting for node node-a to release")
    assert errors.count("waits for usage to fit") == 1


@pytest.mark.parametrize(
    ("resource", "status", "is_rolled_back"), [("pods", 403, True), ("pods", 500, False), ("resourceclaims", 403, False)]
)
def test_failed_deletion_rolls_back_only_if_the_old_extension_is_sure_to_stay(
    api: WritableApi, monkeypatch: pytest.MonkeyPatch, resource: str, status: int, is_rolled_back: bool
) -> None:
    def fail_deletion(method: str, path: str, body: Object) -> Object:
        if path.endswith(f"/{resource}/old"):
            raise StatusError(status, "Failure", "cannot delete it")
        return WritableApi.write(api, method, path, body)

    api.on_create = lambda new: new["status"].update(phase="Running")
    monkeypatch.setattr(api, "write", fail_deletion)

    _, errors = _run("--memory=8Gi", code=1)

    remedy = "incomplete; run `kubectl delete -n default --ignore-not-found pods/old resourceclaims/old --timeout=5m`"
    added = sum(name.startswith("notebook-vgpu-") for name in _names(api))
    assert (added, remedy in errors) == ((0, False) if is_rolled_back else (2, True))


def test_unused_claim_is_deleted(api: WritableApi) -> None:
    api.objects("resourceclaims").append(extension_of_notebook("unused", gib=4, cores=1)[0] | {"status": {}})
    size = {"memory_bytes": 12 << 30, "cores_percent": 21}

    assert json.loads(_run("--memory=12Gi", "-ojson")[0])["changes"] == [{"gpu": 3, "before": size, "after": size}]
    assert _names(api) == _ORIGINAL


@pytest.mark.parametrize(("verb", "message"), [("patch", "patch pod notebook"), ("delete", "delete pods")])
def test_missing_permission_prevents_all_writes(api: WritableApi, verb: str, message: str) -> None:
    api.denied = {verb}

    assert f"you lack permission to {message} in namespace default" in _run("--reset", code=1)[1]
    assert api.writes == []


def test_node_without_nri_prevents_all_writes(api: WritableApi) -> None:
    api.objects("resourceslices").append(slice_of("node-a", share_device(3)))

    assert "without NRI" in _run("--memory=16Gi", code=1)[1]
    assert api.writes == []


@pytest.mark.parametrize(
    ("arguments", "code", "message"),
    [((), 2, "specify either"), (("--reset", "--cores=5"), 2, "specify either"), (("--reset", "-nteam"), 1, "in namespace team")],
)
def test_wrong_command_prevents_all_writes(api: WritableApi, arguments: tuple[str, ...], code: int, message: str) -> None:
    assert message in _run(*arguments, code=code)[1]
    assert api.writes == []


@pytest.mark.parametrize(
    ("mode", "writes"), [("client", []), ("server", ["POST resourceclaims?dryRun=All", "POST pods?dryRun=All"])]
)
def test_dry_run_prints_the_manifests_and_what_to_delete(api: WritableApi, mode: str, writes: list[str]) -> None:
    output, errors = _run("--memory=8Gi", f"--dry-run={mode}", "-ojson", "--image=busybox")

    _, companion = json.loads(output)["items"]
    assert companion["spec"]["containers"][0]["image"] == "busybox"
    assert "`kubectl delete -n default --ignore-not-found pods/old resourceclaims/old --timeout=5m`" in errors
    assert api.writes == writes


def test_kept_extension_that_is_evicted_meanwhile_fails_the_resize(api: WritableApi) -> None:
    def start_and_evict(new: Object) -> None:
        new["status"]["phase"], api.objects("pods")[1]["status"]["phase"] = "Running", "Failed"

    api.on_create = start_and_evict

    assert "pods/old" in _run("--memory=16Gi", code=1)[1]
    assert _names(api) == _ORIGINAL


def test_new_extension_that_is_deleted_during_the_release_fails_the_resize(api: WritableApi) -> None:
    api.on_create = lambda new: new["status"].update(phase="Running")
    api.held = {"old"}

    with _start("--memory=8Gi") as process:
        assert process.stderr
        assert any("releasing old" in line for line in process.stderr)
        del api.objects("pods")[1:], api.objects("resourceclaims")[1:]
        assert "pods/notebook-vgpu-" in process.stderr.read()

    assert process.returncode == 1


def test_reset_deletes_the_extensions_of_an_earlier_pod_with_the_same_name(api: WritableApi) -> None:
    api.objects("pods")[0]["metadata"]["uid"] = "99999999-2222-3333-4444-555555555555"

    output, _ = _run("--reset")

    assert output.splitlines()[-1] == "resourceclaim/old deleted: it extended an earlier pod named notebook"
    assert _names(api) == ["notebook", "small"]


def test_companion_that_is_prepared_after_its_target_exited_is_not_a_success(api: WritableApi) -> None:
    def exit_and_prepare(new: Object) -> None:
        api.objects("pods")[0]["status"].update(phase="Succeeded")
        new["status"]["phase"] = "Running"

    api.on_create = exit_and_prepare

    assert "pods/notebook was deleted or terminated during the change" in _run("--memory=16Gi", code=1)[1]
