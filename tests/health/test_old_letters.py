"""Surveys reuse summaries of the old dead letters, and get the same results as without them."""

import random
import threading
from collections import Counter
from contextlib import suppress
from dataclasses import replace

import pytest
from tests.state_machine.seeds import cases
from tests.support.console_rig import console_rig
from tests.support.endpoints_rig import CUSTOMER
from tests.support.failing_jobs import BUG, HANDLERS, RETRIES, wait, work
from tests.support.ledger_verbs import ANY_DELIVERY
from tests.support.reads_support import LEDGERS, OK, REFUSED, ledger_location

from redrive import Redrive
from redrive.domain.outcome import OutcomeKind
from redrive.domain.selectors import without_none
from redrive.domain.units import HOUR, MINUTE
from redrive.errors import InvalidInput, NotFound
from redrive.health.blockers import dead_groups
from redrive.health.failures import snapshot
from redrive.health.failures.old_letters import count_backlog
from redrive.ledger.maintenance.election import set_election_time
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.ledger.statements import ALL_ROWS
from redrive.ledger.stats import failures
from redrive.ledger.stats.duties import ALERT_SURVEY
from redrive.operations.filtering import to_filter_options
from redrive.operations.replays.preview import Selection

pytestmark = pytest.mark.slow
FATAL = replace(BUG, kind=OutcomeKind.PERMANENT)
OUTCOMES = (FATAL, replace(FATAL, location="shop.py:9 in bill"), replace(FATAL, error="OSError"), BUG, OK)
KEY = "any text of 32 characters or more"
TENANTS = ("acme", "zoe", "max")


@pytest.fixture(params=LEDGERS)
def rig(request, tmp_path, monkeypatch):
    monkeypatch.setattr(snapshot, "LIVE_LIMITS", snapshot.LIVE_LIMITS._replace(failed=1))
    monkeypatch.setattr(snapshot, "_DUTY_CYCLE", 1)
    with console_rig(ledger_location(request, tmp_path)) as instance:
        instance.app.close()
        instance.app = Redrive(instance.desk.url, environment="test", clock=instance.desk.clock, secret_keys=[KEY])
        yield instance


def refresh(rig, after_us=MINUTE):
    wait(rig, after_us)
    set_election_time(rig.app.ledger, ALERT_SURVEY, rig.desk.now)
    snapshot.refresh_snapshot(rig.app.ledger, threading.Event())


def assert_exact(rig):
    read, now = rig.app.ledger.read_sync, rig.desk.now
    seqs, _ = read(lambda tx: failures.find_backlog(tx, now, None, ALL_ROWS, ALL_ROWS))
    counts, _ = count_backlog(read, now, snapshot.WORKER_LIMITS)
    assert Counter(counts) == Counter(read(lambda tx: failures.count_failures(tx, now, seqs)))
    groups = read(lambda tx: dead_groups.read_all_groups(tx, now))
    assert groups == read(lambda tx: dead_groups.read_groups(tx, None, ALL_ROWS))


def replay(rig, selection, *, halt):
    plan = rig.app.plans.create(replace(selection, allow_in_doubt=True), reason="fixed", start=True, attended=True)
    rig.app.releases._step(plan.id)
    if halt:
        rig.app.releases.halt(plan.id, reason="not yet")


def change(rig, rng, action, endpoint):
    tenant, handler, letters = rng.choice(TENANTS), rng.choice(HANDLERS[:2]), rig.app.dead_letters
    selection = Selection(DeadLetterFilter(**without_none(tenant=tenant, handler=handler)))
    if action == "jobs":
        work(rig, rng.choice(OUTCOMES), 2, tenant=tenant, handler=handler)
    elif action == "webhooks":
        rig.app.publish(rng.choice(("a.b", "a.c")), {}, event_id=str(rng.random()), tenant="acme")
        rig.work(REFUSED)
    elif action == "sequence":
        rig.app.enqueue(
            "sync",
            key=str(rng.random()),
            tenant="acme",
            sequence="s",
            on_dead="block",
            policy=RETRIES,
            allow_unknown=True,
        )
        work(rig, FATAL)
    elif action in ("acknowledge", "expect"):
        letters.acknowledge(selection, reason="known", expected=action == "expect")
    elif action == "unmark":
        for mark in letters.list_expected()[:1]:
            letters.unmark(mark.id, reason="changed")
    elif action in ("disable", "enable"):
        getattr(rig.app.endpoints("acme"), action)(endpoint, actor=CUSTOMER)
    elif action == "discard":
        rig.app.cancel(**ANY_DELIVERY, **to_filter_options(selection.filter), dead=True, reason="obsolete")
    else:
        replay(rig, selection, halt=action == "halt")


@pytest.mark.parametrize(("rig", "seed"), cases({"sqlite": (0,), "postgres": (1,)}), indirect=["rig"])
def test_results_equal_the_full_computation(rig, seed):
    rng = random.Random(seed)
    rig.destination("crm")
    endpoint = rig.app.endpoints("acme").create("https://customer.example/hook").id
    arrivals = ["jobs"] * 5 + ["webhooks", "sequence"]
    actions = [*arrivals, "acknowledge", "expect", "unmark", "disable", "enable", "discard", "replay", "halt"]
    for action in arrivals * 3:
        change(rig, rng, action, endpoint)
    refresh(rig, 2 * HOUR)
    for action in rng.sample(actions * 2, 2 * len(actions)):
        with suppress(NotFound, InvalidInput):  # the selection may be empty
            change(rig, rng, action, endpoint)
        assert_exact(rig)
        if rng.random() < 0.7:
            refresh(rig, rng.choice((MINUTE, MINUTE, 40 * MINUTE)))
    assert_exact(rig)


def test_unchanged_old_dead_letters_are_not_read_again(rig, monkeypatch):
    def count(tx, now, seqs):
        counted.extend(seqs)
        return count_failures(tx, now, seqs)

    counted, count_failures = [], failures.count_failures
    work(rig, FATAL, 6)
    refresh(rig, 3 * HOUR - rig.desk.now % HOUR)
    work(rig, FATAL, 1)
    monkeypatch.setattr(failures, "count_failures", count)
    monkeypatch.delattr(dead_groups, "read_groups")
    [group] = rig.app.ledger.read_sync(lambda tx: dead_groups.read_all_groups(tx, rig.desk.now))
    refresh(rig)
    assert (group.size, rig.app.failures.list().groups[0].dead, len(counted)) == (7, 7, 1)


def test_dead_letters_that_a_halted_replay_returns_are_failures_again(rig):
    work(rig, FATAL, 3)
    replay(rig, Selection(), halt=True)
    assert [group.dead for group in rig.app.failures.list().groups] == [3]
