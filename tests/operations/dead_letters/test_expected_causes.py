"""The dead letters of a cause that is marked as expected stay recoverable, and are not incidents."""

import threading
from collections.abc import Iterator
from dataclasses import replace

import pytest
from tests.support.cli_rig import ok, run
from tests.support.console_rig import INVALID, ConsoleRig, console_rig
from tests.support.failing_jobs import BUG, work
from tests.support.fleet_support import execute
from tests.support.policies import full_policy

from redrive.domain.actor import Actor, Role
from redrive.domain.outcome import Category, Outcome, OutcomeKind
from redrive.domain.selectors import without_none
from redrive.domain.units import MINUTE
from redrive.errors import Forbidden, NotFound
from redrive.health.blockers import dead_work
from redrive.health.failures.snapshot import CurrentFailures
from redrive.ledger.lifecycle import expected_causes
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.ledger.stats import backlog
from redrive.operations.replays.preview import Selection
from redrive.runtime.expected_causes import review_expected_causes

REJECTED = Outcome(OutcomeKind.PERMANENT, Category.REJECTED, location="shop.py:4 in bill")
JOBS = Selection(DeadLetterFilter(handler="job"))
sqlite_only = pytest.mark.parametrize("url", ["sqlite"], indirect=True)


@pytest.fixture
def rig(url: str) -> Iterator[ConsoleRig]:
    with console_rig(url) as rig:
        yield rig


def expect(rig, selection=JOBS, actor="ann"):
    rig.app.dead_letters.acknowledge(selection, reason="routine", actor=actor, expected=True)
    return rig.app.dead_letters.list_expected()[0]


def dead_blockers(rig, tenant=None):
    blockers = rig.app.insight.health(tenant=tenant).blockers
    return [(blocker.severity, blocker.waiting.count) for blocker in blockers if blocker.code == "dead_letters"]


def maintain(rig):
    rig.desk.pass_time(MINUTE)
    review_expected_causes(rig.app.ledger, threading.Event())


def test_expected_cause_is_only_info_at_any_line_until_it_is_unmarked(rig, monkeypatch):
    monkeypatch.setattr(expected_causes, "BATCH_SIZE", 2)
    work(rig, REJECTED, 1)
    assert "--expected" in rig.app.insight.health().blockers[0].remedy
    mark = expect(rig)
    assert (mark.tenant, mark.location, mark.actor) == (None, "shop.py in bill", "ann")
    work(rig, replace(REJECTED, location="shop.py:41 in bill"), 6, tenant="zoe")
    for _ in ("before", "after"):
        report = rig.app.insight.health()
        assert (report.healthy, dead_blockers(rig), dead_blockers(rig, "zoe")) == (True, [("info", 7)], [("info", 6)])
        assert (report.blockers[0].since_at, mark.id in report.blockers[0].command) == (mark.oldest_at, True)
        maintain(rig)
    assert rig.app.plans.preview(JOBS).selected == 7
    totals, _ = rig.app.ledger.read_sync(lambda tx: CurrentFailures(tx, rig.desk.now, None).dead_letters())
    assert {total.oldest_at for total in totals} == {rig.desk.now}  # no age for Prometheus to alert on

    work(rig, REJECTED, 3)
    rig.app.dead_letters.unmark(mark.id, reason="changed", actor="bob")
    assert (rig.app.dead_letters.list_expected(), dead_blockers(rig)) == ([], [("info", 10)])
    work(rig, REJECTED, 1)
    assert dead_blockers(rig)[0] == ("incident", 1)
    entries = execute(rig.desk.url, f"SELECT action, actor FROM {{s}}audit WHERE target = '{mark.id}' ORDER BY audit")
    assert entries == [("dead.expected", "ann"), ("dead.unmarked", "bob")]


def test_expected_dead_letters_hide_no_other_cause_and_count_towards_no_limit(rig, monkeypatch):
    monkeypatch.setattr(dead_work, "MAX_READ", 4)
    monkeypatch.setattr(backlog, "_MAX_COUNTED", 4)
    work(rig, REJECTED, 1)
    expect(rig)
    others = [{"location": "shop.py:4 in bill_again"}, {"error": "KeyError"}, {"location": None}]
    for fields in others:
        work(rig, replace(REJECTED, **fields), 1)
    work(rig, REJECTED, 9)
    for _ in ("before", "after"):
        assert dead_blockers(rig) == [("incident", 1)] * 3 + [("info", 10)]
        maintain(rig)


def test_background_duty_acknowledges_expected_dead_letters_for_earlier_releases(rig):
    work(rig, REJECTED, 1)
    expect(rig)
    work(rig, REJECTED, 2)
    work(rig, REJECTED, 1, handler="mail")
    rig.desk.pass_time(MINUTE)
    rig.app.handler("unused")(lambda context, payload: None)
    rig.app.run(burst=True)
    selection = Selection(DeadLetterFilter(tenant="acme"))
    assert rig.app.dead_letters.acknowledge(selection, reason="known") == 1


@sqlite_only
def test_retries_of_an_expected_cause_are_not_failing(rig):
    work(rig, BUG, 5, policy=full_policy(max_attempts=1))
    work(rig, BUG, 1)
    assert "failing" in [blocker.code for blocker in rig.app.insight.health().blockers]
    expect(rig)
    assert rig.app.insight.health().healthy


def test_mark_of_a_webhook_covers_one_status_of_one_destination(rig):
    rig.destination("crm")
    rig.publish()
    rig.work(INVALID)
    mark = expect(rig, Selection(DeadLetterFilter(handler="webhook")))
    assert (mark.tenant, mark.subject, mark.status) == ("acme", "destination crm", 422)
    rig.destination("erp")
    rig.publish()
    rig.work(INVALID)
    rig.publish()
    rig.work(replace(INVALID, status=400))
    assert dead_blockers(rig) == [("incident", 1)] * 3 + [("info", 2)]


@sqlite_only
@pytest.mark.promise("tenant-scope")
@pytest.mark.parametrize(
    ("actor", "tenant"),
    [
        (Actor("ann", Role.OPERATOR, tenants=frozenset({"acme"})), None),
        (Actor("ann", Role.OPERATOR, tenants=frozenset({"acme", "initech"})), None),
        ("ann", "acme"),
    ],
)
def test_mark_for_one_tenant_silences_no_other(rig, actor, tenant):
    work(rig, REJECTED, 1)
    work(rig, REJECTED, 2, tenant="zoe")
    assert (
        expect(rig, Selection(DeadLetterFilter(handler="job", **without_none(tenant=tenant))), actor).tenant == "acme"
    )
    work(rig, REJECTED, 3)
    work(rig, REJECTED, 4, tenant="zoe")
    assert (dead_blockers(rig), dead_blockers(rig, "zoe")) == ([("incident", 6), ("info", 4)], [("incident", 6)])


@sqlite_only
@pytest.mark.promise("tenant-scope")
def test_restricted_users_cannot_mark_or_unmark_beyond_their_access(rig):
    dead_letters, zoe = rig.app.dead_letters, Actor("zoe", Role.OPERATOR, tenants=frozenset({"zoe"}))
    work(rig, REJECTED, 1)
    with pytest.raises(Forbidden):
        expect(rig, actor=Actor("eve", Role.OPERATOR, event_types=frozenset({"order.*"})))
    expect(rig)
    expect(rig, Selection(DeadLetterFilter(tenant="acme")))
    assert (len(dead_letters.list_expected()), dead_letters.list_expected(actor=zoe)) == (2, [])
    for mark in dead_letters.list_expected():
        with pytest.raises(NotFound):
            dead_letters.unmark(mark.id, reason="changed", actor=zoe)


def test_erasure_deletes_only_the_tenants_own_marks(rig):
    work(rig, REJECTED, 1)
    expect(rig)
    expect(rig, Selection(DeadLetterFilter(tenant="acme")))
    rig.app.erase_tenant("acme", reason="requested")
    assert [mark.tenant for mark in rig.app.dead_letters.list_expected()] == [None]


@sqlite_only
def test_command_marks_lists_and_unmarks_a_cause(rig):
    ledger = ("--ledger", rig.desk.url, "--environment", "test")
    command = ("dead", "acknowledge", "--handler", "job", "--expected", "--reason", "routine", "--yes", *ledger)
    work(rig, REJECTED, 1)
    assert run(*command, "--error", "KeyError", "-o", "json").error["code"] == "not_found"
    ok(*command, "--dry-run")
    assert ok("dead", "expected", *ledger, "-o", "json").json["items"] == []
    printed = ok(*command).out
    (mark,) = rig.app.dead_letters.list_expected()
    work(rig, REJECTED, 6)
    assert mark.id in printed
    assert mark.id in ok("status", "--fail", *ledger).out
    ok("dead", "unmark", mark.id, "--reason", "changed", *ledger)
    work(rig, REJECTED, 1)
    assert run("status", "--fail", *ledger).code == 5


@sqlite_only
def test_console_marks_lists_and_unmarks_a_cause(rig):
    work(rig, REJECTED, 1)
    browser, digest = rig.browser(), rig.app.dead_letters.preview(JOBS).digest
    assert 'name="expected"' in browser.get("/bulk/acknowledge?handler=job").text
    form = {"reason": "routine", "expected": "on", "seen-digest": digest}
    page = browser.post("/bulk/acknowledge?handler=job", data=form, follow_redirects=True).text
    (mark,) = rig.app.dead_letters.list_expected()
    assert mark.id in page
    assert 'href="/expected"' in browser.get("/deliveries?state=dead").text
    browser.post("/expected", data={"id": mark.id, "reason": "changed"})
    assert rig.app.dead_letters.list_expected() == []
