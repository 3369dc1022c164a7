"""A cause has no line number, so a deployment that moves the ``raise`` does not create another blocker."""

import shlex
from collections.abc import Iterator
from dataclasses import replace

import pytest
from tests.support.cli_rig import ok
from tests.support.console_rig import ConsoleRig, console_rig
from tests.support.failing_jobs import BUG, wait, work

from redrive.domain.failure_cause import without_line
from redrive.domain.outcome import DELIVERED, OWN_FAULT, Category, Flag, Outcome, OutcomeKind
from redrive.domain.units import HOUR, MINUTE
from redrive.ledger.queries.criteria import DeadLetterFilter

REJECTED = Outcome(OutcomeKind.PERMANENT, Category.REJECTED, location="shop.py:4 in bill")


@pytest.fixture
def rig(url: str) -> Iterator[ConsoleRig]:
    with console_rig(url) as rig:
        yield rig


def blockers(rig: ConsoleRig, code: str) -> list:
    return [blocker for blocker in rig.app.insight.health().blockers if blocker.code == code]


def test_dead_letters_keep_their_blocker_when_the_line_moves_and_its_commands_select_every_line(rig):
    work(rig, REJECTED, 1)
    (before,) = blockers(rig, "dead_letters")
    work(rig, replace(REJECTED, location="shop.py:41 in bill"), 2)
    work(rig, replace(REJECTED, location="shop.py:4 in bill_again"), 1)
    after, other = blockers(rig, "dead_letters")
    assert (after.id, after.waiting.count, other.waiting.count) == (before.id, 3, 1)
    assert "shop.py:41 in bill" in after.summary

    ledger = ("--ledger", rig.desk.url, "--environment", "test", "-o", "json")
    if rig.desk.dialect == "sqlite":  # on PostgreSQL, the command's clock is before the test's
        assert ok(*shlex.split(after.command)[1:], *ledger, "--dry-run").json["replay"]["selected"] == 3
    acknowledge = after.remedy.partition("(")[2].partition(")")[0]
    assert ok(*shlex.split(acknowledge)[1:], *ledger, "--yes").json["acknowledged"] == 3
    assert [blocker.id for blocker in blockers(rig, "dead_letters") if blocker.severity == "incident"] == [other.id]


def test_failing_jobs_keep_their_blocker_when_the_line_moves(rig):
    work(rig, BUG, 5)
    (before,) = blockers(rig, "failing")
    work(rig, replace(BUG, location="shop.py:41 in bill"), 6)
    (after,) = blockers(rig, "failing")
    assert (after.id, after.waiting.count) == (before.id, 11)
    assert "shop.py:41 in bill" in after.summary
    assert "shop.py in bill" in shlex.split(after.command)


def test_moved_line_is_ready_to_recover_only_when_its_cause_has_ended(rig):
    def recovered_locations():
        return {group.location for group in rig.app.failures.list().groups if group.state == "recovered"}

    moved = replace(REJECTED, location="shop.py:41 in bill")
    work(rig, REJECTED, 5)
    wait(rig, HOUR)
    work(rig, DELIVERED, 20)
    assert recovered_locations() == {REJECTED.location}
    work(rig, moved, 5)
    assert recovered_locations() == set()
    wait(rig, 3 * HOUR)
    work(rig, DELIVERED, 20)
    assert recovered_locations() == {moved.location}


def test_location_without_its_line_selects_only_that_function(rig):
    locations = ["a.py:1 in f", "a.py:1 in f2", "a.pyx:1 in f", "node:a/b.js:7 in x:y", "a in b.py:3 in f", "no_line"]
    for location in locations:
        work(rig, replace(REJECTED, location=location), 1)
    for location in locations:
        selected = rig.app.operations.dead_letters(DeadLetterFilter(location=without_line(location))).items
        assert [dead_letter.last_location for dead_letter in selected] == [location]


def test_fault_in_a_worker_points_to_the_workers_log(rig):
    refused = replace(OWN_FAULT, flags=Flag.TOLD_TO_WAIT)
    work(rig, refused, 5)
    for _ in range(5):
        wait(rig, MINUTE)
        work(rig, refused)
    (group,) = rig.app.failures.list().groups
    (blocker,) = blockers(rig, "failing")
    assert "worker's log" in group.cause
    assert "worker's log" in blocker.summary
