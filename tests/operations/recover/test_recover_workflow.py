"""Recoveries on both ledgers. Effects are counted by the handler and the receiver, not by the ledger."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import pytest
from tests.support.cli_rig import receiver
from tests.support.console_rig import BUSY, UNSURE, ConsoleRig, console_rig
from tests.support.reads_support import LEDGERS, ledger_location
from tests.support.recovery_rig import ONCE, SLOW, Jobs, fail_webhooks, finish, run_worker

from redrive.domain.actor import Actor, Role
from redrive.domain.limits import Gate, GateKind
from redrive.domain.outcome import Category, Outcome, OutcomeKind
from redrive.domain.recovery_rules import RecoveryRules
from redrive.domain.units import HOUR, SECOND
from redrive.errors import Conflict, Forbidden, InvalidInput, NotFound
from redrive.ledger.queries.criteria import AuditFilter
from redrive.ledger.statements import sql
from redrive.ledger.times import format_iso
from redrive.operations.pause.pausing import Pausing
from redrive.webhooks import switching

OPERATOR = Actor("ann", Role.OPERATOR)


@pytest.fixture(params=LEDGERS)
def rig(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[ConsoleRig]:
    with console_rig(ledger_location(request, tmp_path)) as instance:
        yield instance
        assert instance.app.operations.verify().problems == ()


def open_breaker(rig: ConsoleRig, name: str) -> None:
    values = (rig.ids[name], 1, rig.desk.now, rig.desk.now + HOUR, 1)
    rig.app.ledger.transact_sync(lambda tx, now: tx.rows(sql("breaker_set"), values))


@pytest.mark.slow
@pytest.mark.full_except("postgres")
def test_one_recovery_clears_a_paused_handlers_bug_across_tenants(rig: ConsoleRig) -> None:
    jobs = Jobs(rig)
    for tenant in ("a", "b", "c"):
        jobs.enqueue(f"waiting-{tenant}", tenant)
        jobs.enqueue(f"dead-{tenant}", tenant, ONCE)
    jobs.enqueue("other")
    run_worker(rig)
    rig.app.pause(handler="job", as_is=True, reason="bug")
    jobs.error = None
    (group,) = rig.app.operations.dead_letter_errors()
    selection = group.filters
    paused = rig.app.preview_recovery(**selection)
    assert (paused.has_effect, paused.left_out, [block.kind for block in paused.blocks]) == (False, 6, ["handler"])
    preview = rig.app.preview_recovery(**selection, resume=True)
    assert (preview.retry.count, preview.replay.selected, preview.replay.left_out) == (3, 0, {"in_doubt": 3})
    checked = {**selection, "allow_in_doubt": True}
    with pytest.raises(Conflict):
        rig.app.recover(**checked, reason="fixed", resume=True, seen=preview)
    result = rig.app.recover(
        **checked, reason="fixed", resume=True, seen=rig.app.preview_recovery(**checked, resume=True)
    )
    assert (result.retried, result.replay.selected, result.left_out) == (3, 3, 0)
    finish(rig)
    assert jobs.effects == {f"{state}-{tenant}": 1 for state in ("waiting", "dead") for tenant in "abc"}
    assert not rig.app.preview_recovery(**checked).has_effect


@pytest.mark.slow
@pytest.mark.parametrize("block", ["breaker", "disabled", "tenant"])
@pytest.mark.full_except("sqlite-breaker", "sqlite-tenant", "postgres-disabled")
def test_recovery_delivers_each_webhook_once_after_an_outage(rig: ConsoleRig, block: str) -> None:
    destination = rig.destination("crm", policy=SLOW)
    fail_webhooks(rig)
    open_breaker(rig, "crm")
    if block == "disabled":
        switching.disable_automatically(rig.app.ledger, destination, "failing")
    elif block == "tenant":
        rig.app.pause(tenant="acme", as_is=True, reason="outage")
    with receiver() as server:
        rig.reach("crm", server)
        selection = {"tenant": "acme"} if block == "tenant" else {"destination": destination}
        preview = rig.app.preview_recovery(**selection, resume=True, actor=OPERATOR)
        assert (preview.retry.count, preview.replay.selected, preview.left_out) == (2, 2, 0)
        rig.app.recover(**selection, reason="back", resume=True, seen=preview, actor=OPERATOR)
        finish(rig)
        finish(rig)  # the replay waits for the circuit breaker's trial delivery
    events = [headers["webhook-id"] for _, headers, body in server.seen if b'"n"' in body]
    assert len(events) == len(set(events)) == 4


@pytest.mark.slow
def test_recovery_of_only_dead_letters_ends_the_breakers_cooldown(rig: ConsoleRig) -> None:
    destination = rig.destination("crm", policy=SLOW)
    fail_webhooks(rig, waiting=0)
    open_breaker(rig, "crm")
    result = rig.app.recover(destination=destination, reason="back")
    assert result.breakers == (destination,)
    rig.app.releases._step(result.replay.id)
    assert rig.work() >= 1


@pytest.mark.slow
@pytest.mark.promise("recover-once")
def test_failures_after_the_preview_neither_block_the_confirmation_nor_join_the_replay(rig: ConsoleRig) -> None:
    rig.destination("crm", policy=SLOW)
    fail_webhooks(rig)
    selection = {"tenant": "acme"}
    preview = rig.app.preview_recovery(**selection)
    rig.desk.pass_time(9 * HOUR)
    assert rig.work(BUSY) == 2
    fail_webhooks(rig, dead=3)
    first = rig.app.recover(**selection, reason="fixed", seen=preview)
    assert (first.retried, first.replay.selected, first.newly_dead, first.repeated) == (2, 2, 3, False)
    entries = len(rig.app.audit.list().items)
    second = rig.app.recover(**selection, reason="fixed", seen=preview)
    assert (second.repeated, second.replay.id, len(rig.app.audit.list().items)) == (True, first.replay.id, entries)
    assert len(rig.app.audit.list(AuditFilter(action="recovery.started")).items) == 1


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.full_except("postgres")
@pytest.mark.promise("recover-once")
def test_concurrent_confirmations_run_each_job_once(rig: ConsoleRig) -> None:
    jobs = Jobs(rig)
    for key in "abcd":
        jobs.enqueue(key, policy=ONCE if key < "c" else SLOW)
    run_worker(rig)
    jobs.error = None
    selection = {"handler": "job", "allow_in_doubt": True}
    preview = rig.app.preview_recovery(**selection)

    def confirm(_: int) -> None:
        with suppress(Conflict):
            rig.app.recover(**selection, reason="fixed", seen=preview)

    with ThreadPoolExecutor(3) as executor:
        list(executor.map(confirm, range(3)))
    finish(rig)
    assert jobs.effects == dict.fromkeys("abcd", 1)


@pytest.mark.slow
@pytest.mark.promise("recover-all-or-nothing")
def test_refused_replay_or_newer_pause_changes_nothing(rig: ConsoleRig) -> None:
    rig.destination("crm", policy=SLOW)
    fail_webhooks(rig)
    pausing, selection = Pausing(rig.app.ledger), {"tenant": "acme"}
    before_pause = rig.app.preview_recovery(**selection, resume=True)
    pausing.pause(Gate(GateKind.TENANT, "acme"), reason="emergency")
    entries = len(rig.app.audit.list().items)
    with pytest.raises(Conflict):
        rig.app.recover(**selection, reason="fixed", resume=True, seen=before_pause)
    for rules, error in (
        ({"operator": {"deliveries": 1, "rate": "10/s"}}, Forbidden),
        ({"proof_for": ["permanent"]}, Conflict),
    ):
        rig.app._recovery = RecoveryRules.parse(rules)
        preview = rig.app.preview_recovery(**selection, resume=True, actor=OPERATOR)
        assert preview.refusal is not None
        with pytest.raises(error):
            rig.app.recover(**selection, reason="fixed", resume=True, seen=preview, actor=OPERATOR)
    with pytest.raises(InvalidInput):
        rig.app.recover(reason="fixed")
    with pytest.raises(NotFound):
        rig.app.recover(tenant="acme", handler="webhok", reason="fixed", resume=True)
    assert len(rig.app.audit.list().items) == entries


@pytest.mark.slow
def test_operators_mixed_replay_waits_for_approval_but_the_retries_do_not(rig: ConsoleRig) -> None:
    for tenant in ("acme", "zoe"):
        rig.destination(f"{tenant}-crm", tenant, policy=SLOW)
    for tenant in ("acme", "zoe"):
        fail_webhooks(rig, tenant)
    selection = {"handler": "webhook"}
    assert not rig.app.preview_recovery(**selection).needs_approval
    preview = rig.app.preview_recovery(**selection, actor=OPERATOR)
    replay = rig.app.recover(**selection, reason="fixed", seen=preview, actor=OPERATOR).replay
    assert (preview.needs_approval, replay.awaits_approval) == (True, True)
    rig.desk.pass_time(SECOND)
    assert rig.work() == 4
    with pytest.raises(Conflict):
        rig.app.releases.start(replay.id, actor=OPERATOR)
    with pytest.raises(NotFound):
        rig.app.plans.approve(replay.id, reason="ok", actor=Actor("bob", Role.APPROVER, tenants=frozenset({"zoe"})))
    rig.app.plans.approve(replay.id, reason="ok", actor=Actor("bob", Role.APPROVER))
    rig.app.releases.start(replay.id, actor=OPERATOR)
    rig.release()
    assert rig.app.plans.show(replay.id).delivered == 4


@pytest.mark.slow
def test_recovery_resumes_only_named_scopes_that_the_user_controls(rig: ConsoleRig) -> None:
    for tenant in ("acme", "zoe"):
        rig.destination(f"{tenant}-crm", tenant, policy=SLOW)
        fail_webhooks(rig, tenant)
    pausing, selection = Pausing(rig.app.ledger), {"handler": "webhook"}
    pausing.pause(Gate(GateKind.HANDLER, "webhook"), reason="bug")
    pausing.pause(Gate(GateKind.TENANT, "zoe"), reason="unpaid")
    restricted = Actor("ann", Role.ADMIN, tenants=frozenset({"acme"}))
    result = rig.app.recover(**selection, reason="fixed", resume=True, actor=restricted)
    assert (result.lifted, result.retried, result.replay, result.left_out) == ((), 0, None, 4)
    result = rig.app.recover(**selection, reason="fixed", resume=True)
    assert (result.retried, result.replay.selected, result.left_out) == (2, 2, 4)
    assert [pause.name for pause in pausing.active_pauses().pauses] == ["zoe"]


def test_status_filter_selects_waiting_deliveries_and_plain_503s_need_no_warning(rig: ConsoleRig) -> None:
    destination = rig.destination("crm", policy=SLOW)
    fail_webhooks(rig, dead=0)
    gate, pausing = Gate(GateKind.DESTINATION, destination), Pausing(rig.app.ledger)
    assert pausing.in_doubt(gate).count == 0
    for outcome in (UNSURE, Outcome(OutcomeKind.RETRYABLE, Category.HTTP_5XX, status=500)):
        rig.publish()
        rig.work(outcome)
    assert pausing.in_doubt(gate).count == 2
    retry = rig.app.preview_recovery(destination=destination, status=503).retry
    assert (retry.count, list(retry.warnings())) == (2, [])


@pytest.mark.slow
@pytest.mark.full_except("postgres")
def test_replay_reports_the_new_exception(rig: ConsoleRig) -> None:
    jobs = Jobs(rig)
    for key in "ab":
        jobs.enqueue(key, policy=ONCE)
    run_worker(rig)
    jobs.error = ZeroDivisionError
    replay = rig.app.recover(handler="job", allow_in_doubt=True, reason="x").replay
    finish(rig)
    rig.app.releases._step(replay.id)
    assert [(group.error, group.count) for group in rig.app.releases.errors(replay.id)] == [("ZeroDivisionError", 2)]


def test_since_limits_the_dead_letters_but_not_the_deliveries_that_are_still_failing(rig: ConsoleRig) -> None:
    rig.destination("crm", policy=SLOW)
    fail_webhooks(rig)
    preview = rig.app.preview_recovery(tenant="acme", since=format_iso(rig.desk.now + 1))
    assert (preview.retry.count, preview.replay.selected) == (2, 0)
