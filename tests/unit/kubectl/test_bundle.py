"""The archive for a support case has what helps, and nothing secret."""

import json
import tarfile
from pathlib import Path

import pytest

from vgpu_kubectl.commands.bundle.cleaning import without_tokens
from vgpu_testkit.kubectl import program
from vgpu_testkit.kubectl.documents import our_pod
from vgpu_testkit.kubectl.terminal import NOTEBOOK, Terminal

_SECRET = "hunter2"
_TOKEN = "eyJhbGciOiJSUzI1NiJ9.eyJzdWIiOiJqYW5lIn0abc.c2lnbmF0dXJlLW9mLWphbmU"
_DRIVERS = {"manager.nvidia.com": "ours", "dra.example.com": _SECRET}
_PRIVATE = {
    "annotations": {"kubectl.kubernetes.io/last-applied-configuration": _SECRET},
    "managedFields": [{"manager": _SECRET}],
}


def test_the_archive_has_all_that_doctor_sees_and_no_secrets(terminal: Terminal, tmp_path: Path) -> None:
    for document in (terminal.objects["resourceclaims"][0], terminal.objects["pods"][-1]):
        document["metadata"] |= _PRIVATE
    (container,) = terminal.objects["pods"][-1]["spec"]["containers"]
    container["env"] = [{"name": "PASSWORD", "value": _SECRET}]
    spoilt = {**NOTEBOOK["spec"]["containers"][0], "command": [_SECRET], "env": [{"name": "PASSWORD", "value": _SECRET}]}
    terminal.objects["pods"][1] = {
        **NOTEBOOK,
        "metadata": {**NOTEBOOK["metadata"], **_PRIVATE},
        "spec": {**NOTEBOOK["spec"], "containers": [spoilt]},
    }
    terminal.answers["/api/v1/namespaces/vgpu-manager/pods/monitor/log"] = f"it began with {_TOKEN}"

    shown = terminal.type("bundle", f"--file={tmp_path}/case.tar.gz")

    assert (shown.returncode, shown.stderr) == (0, "")
    contents = _contents(tmp_path / "case.tar.gz")
    assert [name for name in contents if name not in shown.stdout] == []
    assert {"doctor.yaml", "resourceslices.json", "services/node-a/monitor/monitor/usage.txt"} <= set(contents)
    assert contents["services/node-a/monitor/monitor/log.txt"] == "it began with <a token was here>"
    assert '"notebook"' in contents["pods.json"]
    assert [name for name, text in contents.items() if _SECRET in text or "eyJ" in text] == []
    assert (tmp_path / "case.tar.gz").stat().st_mode & 0o777 == 0o600


def test_what_claims_tell_other_drivers_is_left_out(terminal: Terminal, tmp_path: Path) -> None:
    told = [{"opaque": {"driver": driver, "parameters": {"told": text}}} for driver, text in _DRIVERS.items()]
    claim = terminal.objects["resourceclaims"][0]
    claim["spec"] = {"devices": {"config": told}}
    claim["status"]["devices"] = [{"driver": "dra.example.com", "device": "a", "data": {"told": _SECRET}}]
    template = {"metadata": {"namespace": "default", "name": "x"}, "spec": {"spec": {"devices": {"config": told}}}}
    terminal.objects["resourceclaimtemplates"] = [template]
    terminal.objects["deviceclasses"] = [{"metadata": {"name": "x"}, "spec": {"config": told}}]

    terminal.type("bundle", f"--file={tmp_path}/case.tar.gz")

    contents = _contents(tmp_path / "case.tar.gz")
    assert [name for name, text in contents.items() if _SECRET in text] == []
    assert {name for name, text in contents.items() if "ours" in text} == {
        "deviceclasses.json",
        "resourceclaims.json",
        "resourceclaimtemplates.json",
    }


def test_objects_have_the_fields_that_no_command_shows(terminal: Terminal, tmp_path: Path) -> None:
    owned = {"ownerReferences": [{"kind": "Job", "name": "training"}]}
    counters = {"sharedCounters": [{"name": "gpu-3", "counters": {"memory": {"value": "80Gi"}}}]}
    policy = {"requestPolicy": {"default": "1Gi"}}
    terminal.objects["pods"][1] = {**NOTEBOOK, "metadata": {**NOTEBOOK["metadata"], **owned}}
    terminal.objects["pods"][-1]["metadata"] |= owned
    terminal.objects["resourceslices"][0]["spec"] |= counters
    terminal.objects["resourceslices"][0]["spec"]["devices"][0]["capacity"]["memory"] |= policy

    terminal.type("bundle", f"--file={tmp_path}/case.tar.gz")

    contents = _contents(tmp_path / "case.tar.gz")
    (spec,) = [resource_slice["spec"] for resource_slice in json.loads(contents["resourceslices.json"])]
    assert spec["sharedCounters"] == counters["sharedCounters"]
    assert spec["devices"][0]["capacity"]["memory"] == {"value": "80Gi", **policy}
    assert all('"training"' in contents[name] for name in ("pods.json", "services/pods.json"))


def test_what_doctor_says_has_no_tokens(terminal: Terminal, tmp_path: Path) -> None:
    terminal.objects["pods"] = [our_pod("dra-plugin", node="node-a", port=9401, is_ready=False)]
    rejected = {"status": 503, "text": f"the API server refused\n{_TOKEN}"}
    terminal.answers[program.proxied("dra-plugin", 9401, "readyz")] = rejected

    terminal.type("bundle", f"--file={tmp_path}/case.tar.gz")

    contents = _contents(tmp_path / "case.tar.gz")
    assert "<a token was here>" in contents["doctor.yaml"]
    assert [name for name, text in contents.items() if "eyJ" in text] == []


@pytest.mark.parametrize("before", ["token=", '"', "\\n", "a-word_", "", "short.", "eyJ.", "Bearer "])
def test_a_token_is_found_after_other_text(before: str) -> None:
    assert _TOKEN.encode() not in without_tokens(f"{before}{_TOKEN} end".encode())
    assert without_tokens(f"{before}{_TOKEN} end".encode()).endswith(b"<a token was here> end")


def test_a_log_that_only_looks_like_tokens_is_kept_and_takes_no_hours() -> None:
    log = b"eyJ" * 1_000_000
    assert without_tokens(log) == log


def test_an_archive_that_cannot_be_finished_is_removed(terminal: Terminal, tmp_path: Path) -> None:
    rejected = {"kind": "Status", "code": 500, "reason": "InternalError", "message": "etcdserver: request timed out"}
    terminal.answers["/apis/resource.k8s.io/v1/resourceclaimtemplates"] = rejected

    shown = terminal.type("bundle", f"--file={tmp_path}/case.tar.gz")

    assert (shown.returncode, shown.stderr) == (1, "kubectl vgpu: etcdserver: request timed out\n")
    assert not (tmp_path / "case.tar.gz").exists()


def test_no_file_is_replaced(terminal: Terminal, tmp_path: Path) -> None:
    (tmp_path / "case.tar.gz").write_text("mine")

    shown = terminal.type("bundle", f"--file={tmp_path}/case.tar.gz")

    assert shown.stderr == f"kubectl vgpu: cannot write {tmp_path}/case.tar.gz: File exists; choose another file with --file\n"
    assert (tmp_path / "case.tar.gz").read_text() == "mine"


def _contents(path: Path) -> dict[str, str]:
    with tarfile.open(path) as archive:
        return {member.name.removeprefix("case/"): _read(archive, member) for member in archive.getmembers()}


def _read(archive: tarfile.TarFile, member: tarfile.TarInfo) -> str:
    file = archive.extractfile(member)
    assert file is not None
    return file.read().decode()


def test_the_archive_has_the_logs_of_init_containers(terminal: Terminal, tmp_path: Path) -> None:
    pod = terminal.objects["pods"][-1]
    pod["spec"]["initContainers"] = [{"name": "install"}]
    pod["status"]["initContainerStatuses"] = [{"name": "install", "restartCount": 1}]
    terminal.answers["/api/v1/namespaces/vgpu-manager/pods/monitor/log"] = "library rejected"

    terminal.type("bundle", f"--file={tmp_path}/case.tar.gz")

    assert {name: text for name, text in _contents(tmp_path / "case.tar.gz").items() if "/install/" in name} == {
        "services/node-a/monitor/install/log.txt": "library rejected",
        "services/node-a/monitor/install/log-before-restart.txt": "library rejected",
    }
