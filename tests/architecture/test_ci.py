"""`.ci/run` in a repository of its own, with a `make` that records its arguments."""

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest
import yaml

ROOT = Path(__file__).parents[2]
# It fails for a target with a file in `failing`, and prints the content of one in `output`.
MAKE = """#!/bin/sh
echo "$*" >>"$STATE/calls"
echo "$PYTEST_ADDOPTS" >"$STATE/options-$1"
[ ! -e "$STATE/editing/$1" ] || touch new-file
[ ! -e "$STATE/failing/$1" ] || { echo "$1 is broken"; exit 2; }
[ ! -e "$STATE/output/$1" ] || exec cat "$STATE/output/$1"
[ "$1" != demo ] || exec echo "demo ok: 9 containers, runtime containerd 2.1"
printf '=== slowest durations ===\\n1.50s call     test_a\\n=== 7 passed in 2s ===\\n'
"""


class Checkout:
    def __init__(self, folder):
        self.root, self.state = folder / "checkout", folder / "state"
        shutil.copytree(ROOT / ".ci", self.root / ".ci")
        (self.root / "tests/support").mkdir(parents=True)
        shutil.copy(ROOT / "tests/support/packages.sh", self.root / "tests/support")
        shutil.copy(ROOT / ".python-version", self.root)
        (self.root / ".gitignore").write_text("/build/\n")
        for suite in ("browser", "containerd", "images", "cluster"):
            (self.root / "tests" / suite).mkdir(parents=True)
            (self.root / "tests" / suite / "EXPECTED").write_text("5 7\n")
        self.set("bin", "make", MAKE).chmod(0o755)
        self._git("init")
        self.commit()

    def set(self, kind, target, content=""):
        (self.state / kind).mkdir(parents=True, exist_ok=True)
        (self.state / kind / target).write_text(content)
        return self.state / kind / target

    def commit(self):
        self._git("add", "--all")
        self._git("-c", "user.name=test", "-c", "user.email=test@example.com", "commit", "--allow-empty", "--message=test")

    def run(self, *arguments, **variables):
        self.set(".", "calls")
        done = subprocess.run(
            ["bash", ".ci/run", *arguments],
            cwd=self.root,
            env=self._environment() | variables,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
        )
        return done.returncode, done.stdout

    def calls(self):
        return (self.state / "calls").read_text().splitlines()

    def _environment(self):
        return {"PATH": f"{self.state / 'bin'}:{os.environ['PATH']}", "STATE": str(self.state), "HOME": str(self.state)}

    def _git(self, *arguments):
        subprocess.run(["git", *arguments], cwd=self.root, env=self._environment(), check=True, capture_output=True)


@pytest.fixture
def checkout(short_dir):
    return Checkout(short_dir)


def _verdicts(output):
    summary = output.partition("seconds  step")[2]
    return dict(re.findall(r"(?m)^ +\d+  (\S+) +((?:passed|failed|not run).*?)(?:: build/.*)?$", summary))


def _not_passed(output):
    return {step: verdict for step, verdict in _verdicts(output).items() if verdict != "passed"}


def test_full_run_continues_after_failures_and_resumes_with_them_alone(checkout):
    failing = [checkout.set("failing", target) for target in ("test-browser", "test-pip", "crio")]

    status, output = checkout.run("--full")

    assert (status, len(_verdicts(output))) == (1, 27)
    assert _not_passed(output) == {"browser": "failed", "pip": "failed", "crio": "not run", "cluster": "not run", "vm": "not run"}
    assert output.endswith("Not passed: browser crio pip cluster vm. To repeat: .ci/run --full browser crio pip cluster vm\n")
    assert (checkout.calls().count("crio"), "test-cluster" in checkout.calls()) == (1, False)

    for file in failing:
        file.unlink()
    status, output = checkout.run("--full", "--resume")

    assert status == 0
    assert {call.split()[0] for call in checkout.calls() if call.startswith("test")} == {
        *("test-browser", "test-pip", "test-crio", "test-cluster", "test-vm")
    }
    assert [_verdicts(output)[step] for step in ("lint", "pip", "vm")] == [
        "passed in an earlier run",
        "passed, repeated (before: failed)",
        "passed, repeated (before: not run)",
    ]
    assert "test-browser is broken" in next(checkout.root.glob("build/ci/*/browser.1.log")).read_text()


def test_default_run_has_no_step_of_the_full_run_and_deselects_its_tests(checkout):
    status, output = checkout.run()

    assert (status, len(_verdicts(output)), _not_passed(output)) == (0, 21, {})
    assert "test-containerd-newest ONLY=main_job restart second_plugin" in checkout.calls()
    assert "--deselect=tests/cluster/test_cluster.py " in (checkout.state / "options-test-cluster").read_text()


def test_step_runs_alone_with_its_set_up_and_logs_its_durations(checkout):
    status, output = checkout.run("render")

    assert (status, checkout.calls()) == (0, ["packages", "venv", "native", "kustomize", "helm", "render"])
    assert ("7 passed" in output, "test_a" in output) == (True, False)
    assert "1.50s call     test_a" in next(checkout.root.glob("build/ci/*/render.1.log")).read_text()


def test_set_up_runs_no_test(checkout):
    assert (checkout.run("--set-up", "browser"), checkout.calls()) == ((0, ""), ["packages", "venv", "browser"])


@pytest.mark.parametrize(
    ("kind", "content", "message"),
    [
        ("output", "=== 7 passed, 1 skipped in 2s ===\n", "a test was skipped"),
        ("output", "=== 4 passed in 2s ===\n", "only 4 tests ran, but tests/browser/EXPECTED lists 5"),
        ("editing", "", "the work tree has changed during the run"),
    ],
)
def test_step_fails_although_make_succeeds(checkout, kind, content, message):
    checkout.set(kind, "test-browser", content)

    status, output = checkout.run("browser")

    assert (status, _verdicts(output), message in output) == (1, {"browser": "failed"}, True)


def test_results_hold_only_for_their_commit_and_selection(checkout):
    def is_run(*arguments, **variables):
        assert checkout.run("--resume", "test", *arguments, **variables)[0] == 0
        return "test" in checkout.calls()

    assert [is_run(), is_run(), is_run("--full"), is_run(K8S="1.36")] == [True, False, True, True]
    checkout.commit()
    assert is_run()


def test_resume_rejects_an_untracked_file(checkout):
    (checkout.root / "new.py").touch()

    status, output = checkout.run("--resume")

    assert (status, "needs a clean work tree" in output, checkout.calls()) == (1, True, [])


@pytest.mark.parametrize(("argument", "message"), [("kueue", "; --full has more"), ("--ful", "Usage: .ci/run")])
def test_unknown_argument_starts_nothing(checkout, argument, message):
    status, output = checkout.run("lint", argument)

    assert (status > 0, message in output, checkout.calls()) == (True, True, [])


def test_every_target_of_a_step_exists(checkout):
    checkout.run("--full")
    called = {word for call in checkout.calls() for word in re.sub(r"--\S+|[A-Z0-9_]+=.*", "", call).split()}

    assert "test-vm" in called
    assert called - set(re.findall(r"(?m)^([a-z-]+):", (ROOT / "Makefile").read_text())) == set()


@pytest.mark.parametrize(("options", "jobs"), [((), ["steps"]), (("--full",), ["steps", "full-steps"])])
def test_github_runs_every_step_once(checkout, options, jobs):
    workflow = yaml.safe_load((ROOT / ".github/workflows/ci.yml").read_text())
    groups = [group for job in jobs for group in workflow["jobs"][job]["strategy"]["matrix"]["steps"]]

    assert sorted(" ".join(groups).split()) == sorted(checkout.run("--list", *options)[1].split())
