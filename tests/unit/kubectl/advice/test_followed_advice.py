"""Follows the printed advice on random clusters, as text, until there is none left. VGPU_ADVICE_SEEDS=N runs N clusters."""

import os
import re

import pytest

from vgpu_testkit.advice.model import Model, parse_mib
from vgpu_testkit.advice.view import ask, commands_in

SEEDS = range(int(os.environ.get("VGPU_ADVICE_SEEDS", "40")))
UNCHECKED = "not checked against the room on the GPUs"


def follow(model, text, directions):
    """Runs the commands of one output. Returns False after a rollout that has failed as the output had warned."""
    print(text)
    assert model.is_tenant or "not checked" not in text
    for command, before in commands_in(text):
        service = model.service_in(command)
        old_mib, has_worked = service.mib, model.run(command)
        assert model.denials(service, service.mib) == [], "the webhook rejects it"
        assert has_worked or UNCHECKED in before, f"no room after {command}"
        if service.mib != old_mib:
            assert directions.setdefault(service, service.mib > old_mib) == (service.mib > old_mib), "the advice is reversed"
            assert service.mib > old_mib or service.mib >= service.need_mib + 1024, "less than 1 GiB is left"
        if not service.is_rolled_out:
            return False
    return True


def is_withheld(model, service):
    """Whether a service lacks memory although enough would fit. A tenant knows only the cards that it has."""
    short = [pod for pod in service.pods if pod.mib < service.need_mib]
    cards = [pod.card.mib for pod in short if model.is_tenant or not service.logs_errors]
    enough = service.need_mib if service.logs_errors else max(pod.mib for pod in service.pods) * 1.1
    return bool(short) and enough <= min([model.largest_mib(service), *cards])


@pytest.mark.parametrize("seed", SEEDS)
def test_following_why_keeps_every_replica_and_gets_the_size_that_fits(terminal, seed):
    model, directions = Model(seed), {}
    for service in model.services:
        old_mib, largest_mib = service.mib, model.largest_mib(service)

        text = ask(terminal, model, service.pods[0])

        if not follow(model, text, directions):
            return
        assert service.mib > old_mib or not is_withheld(model, service), "a size that fits is withheld"
        if service.need_mib > service.mib == old_mib and not model.is_tenant:
            assert list(map(parse_mib, re.findall(r"at most (\w+) fits", text))) == [largest_mib]
    if directions:
        follow(model, ask(terminal, model), directions)


@pytest.mark.parametrize("seed", SEEDS)
def test_following_recommend_keeps_every_replica_and_comes_to_an_end(terminal, seed):
    model, directions = Model(seed), {}
    for _ in range(12):
        before = [(pod.name, pod.mib) for pod in model.pods]

        if not follow(model, ask(terminal, model), directions):
            return

        if before == [(pod.name, pod.mib) for pod in model.pods]:
            break
    else:
        pytest.fail("the advice does not end")
    assert [service.name for service in model.services if is_withheld(model, service)] == [], "a size that fits is withheld"
    assert [service.name for service in model.services if service.mib > 2 * service.need_mib + 3072] == []
