"""The start of an installation on a node depends neither on a file's time, nor on what an earlier installation has left."""

import base64
import json
import math
import os

import pytest

from vgpu_dra.peers.installation import Installation


@pytest.fixture
def start(tmp_path):
    def start_dra_plugin(*, now_s, boot="first", account="a"):
        claims = json.dumps({"kubernetes.io": {"serviceaccount": {"name": "vgpu-manager", "uid": account}}}).encode()
        (tmp_path / "token").write_bytes(b"header." + base64.urlsafe_b64encode(claims).rstrip(b"=") + b".signature")
        installation = Installation(tmp_path, token_file=tmp_path / "token")
        installation.recover(boot_id=boot, now_s=now_s)
        return installation.since_s

    return start_dra_plugin


def test_restart_keeps_the_first_start_whatever_the_time_of_the_file(start, tmp_path) -> None:
    start(now_s=100.0)
    os.utime(tmp_path / "installation.json", (0, 0))

    assert start(now_s=900.0) == 100


def test_every_container_of_a_later_boot_is_newer(start) -> None:
    assert [start(now_s=100.0), start(now_s=40.0, boot="second")] == [100, 0]


@pytest.mark.parametrize("boot", ["first", "second"])
def test_next_installation_starts_again(start, boot) -> None:
    start(now_s=100.0)

    assert [start(now_s=now_s, boot=boot, account="b") for now_s in (500.0, 900.0)] == [500, 500]


@pytest.mark.parametrize("stored", ["", "[]", '{"schema": 1}'])
def test_unusable_record_starts_again(start, tmp_path, stored) -> None:
    (tmp_path / "installation.json").write_text(stored)

    assert [start(now_s=500.0), start(now_s=900.0)] == [500, 500]


def test_no_container_is_newer_before_the_record_is_read(tmp_path) -> None:
    assert Installation(tmp_path).since_s == math.inf
