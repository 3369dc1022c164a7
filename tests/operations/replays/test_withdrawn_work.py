"""Every way of withdrawing work, in every state, against every way of running it again."""

import contextvars
import json
import re
from contextlib import suppress

import pytest
from tests.support.endpoints_rig import KEY
from tests.support.policies import full_policy
from tests.support.reads_support import BUSY, LEDGERS, OK, REFUSED, ledger_location
from tests.support.replay_rig import replay_rig

from redrive import UNIQUE, AddressPolicy, Conflict, InvalidInput, JobSpec, NotFound, RetentionRules
from redrive.domain.units import DAY, MINUTE
from redrive.ledger.queries.criteria import AuditFilter, DeadLetterFilter
from redrive.operations.replays.preview import Selection
from redrive.worker.context import HANDLER

pytestmark = pytest.mark.promise("withdrawn-stays-withdrawn")
WHY = {"reason": "test"}
ACME = Selection(DeadLetterFilter(tenant="acme"), allow_in_doubt=True)


@pytest.fixture(params=LEDGERS)
def rig(request, tmp_path, monkeypatch):
    monkeypatch.setenv("REDRIVE_SECRET_KEY", KEY)
    policy = AddressPolicy.build(["127.0.0.0/8"], [443])
    location = ledger_location(request, tmp_path)
    with replay_rig(
        location, secret_keys=["env:REDRIVE_SECRET_KEY"], address_policy=policy, endpoint_address_policy=policy
    ) as rig:
        yield rig


class Work:
    """One job of a batch, or one event of a customer's endpoint, in a given state. Nothing is sent."""

    def __init__(self, rig, kind, state):
        self.rig, self.app, self.customer = rig, rig.app, rig.app.endpoints("acme")
        self.plan = self.lease = None
        if kind == "job":
            self.batch = self.app.batch([JobSpec("job", "original", key="k", if_pending="keep")], tenant="acme")
            self.id = next(iter(self.batch.members())).delivery
        else:
            self.customer.create("https://127.0.0.1/hooks")
            (self.id,) = self.app.publish("order.paid", ["original"], event_id="e", tenant="acme").deliveries
        self.endpoint = self.app.operations.show(self.id).destination
        for step in STATES[state]:
            step(self)

    def claim(self):
        (self.lease,) = self.rig.claim()

    def die(self):
        assert self.rig.run(REFUSED)

    def deliver(self):
        assert self.rig.run(OK)

    def plan_replay(self):
        self.plan = self.rig.replay(start=False)

    def plan_resend(self):
        self.plan = self.app.resend(self.id, **WHY, start=False).id

    def start(self):
        self.app.releases.start(self.plan or "", attended=True)
        self.rig.step()

    def merge(self, **options):
        self.rig.enqueue("new", key="k", tenant="acme", **options)

    def runs_again(self, rerun):
        with suppress(Conflict, InvalidInput, NotFound):
            RERUNS[rerun](self)
        self.rig.step()
        return "original" in str(self.rig.run())


STATES = {
    "waiting": [],
    "held": [lambda work: work.app.pause(work.id, **WHY)],
    "retrying": [lambda work: work.rig.run(BUSY)],
    "running": [Work.claim],
    "lost": [Work.claim],
    "dead": [Work.die],
    "planned": [Work.die, Work.plan_replay],
    "requeued": [Work.die, Work.plan_replay, Work.start],
    "rerunning": [Work.die, Work.plan_replay, Work.start, Work.claim],
    "halted": [Work.die, Work.plan_replay, Work.start, lambda work: work.app.releases.halt(work.plan, **WHY)],
    "delivered": [Work.deliver],
    "resend_planned": [Work.deliver, Work.plan_resend],
}
PENDING = ("waiting", "held", "retrying")
UNFINISHED = (*PENDING, "running", "lost", "requeued", "rerunning")
DEAD = ("dead", "planned", "halted")
WITHDRAWALS = {
    "cancel": ("job event", UNFINISHED, lambda work: work.app.cancel(work.id, **WHY)),
    "bulk_cancel": ("job event", UNFINISHED, lambda work: work.app.cancel([work.id], **WHY)),
    "filter_cancel": ("job event", ("planned", "halted"), lambda work: work.app.cancel(tenant="acme", **WHY)),
    "batch_cancel": ("job", UNFINISHED + DEAD, lambda work: work.batch.cancel(**WHY)),
    "replace": ("job", PENDING, lambda work: work.merge(if_pending="replace")),
    "debounce": ("job", PENDING, lambda work: work.merge(debounce="1s")),
    "discard": ("job event", DEAD, lambda work: work.app.cancel(tenant="acme", dead=True, **WHY)),
    "correct": ("job event", DEAD, lambda work: work.app.correct(work.id, ["new"], **WHY)),
    "erase": ("event", STATES, lambda work: work.customer.erase_payload("e")),
    "unsubscribe": ("event", STATES, lambda work: work.customer.update(work.endpoint, event_types=["user.*"])),
    "remove_endpoint": ("event", STATES, lambda work: work.customer.remove(work.endpoint)),
    "remove": ("event", STATES, lambda work: work.app.destinations.remove(work.endpoint, tenant="acme", **WHY)),
}
RERUNS = {
    "start": Work.start,
    "resume": lambda work: work.app.releases.resume(work.plan or "", attended=True, **WHY),
    "release": lambda work: work.app.resume(work.id, **WHY),
    "retry": lambda work: work.app.retry([work.id], **WHY),
    "replay": lambda work: work.rig.replay(work.id),
    "recover": lambda work: work.app.recover(tenant="acme", allow_in_doubt=True, resume=True, attended=True, **WHY),
    "correct": lambda work: work.app.correct(work.id, ["original", 2], allow_in_doubt=True, **WHY),
    "resend": lambda work: (work.plan_resend(), work.start()),
    "backfill": lambda work: work.app.resend(destination=work.endpoint, backfill=True, **WHY),
    "endpoint_resend": lambda work: work.customer.resend(work.id),
    "endpoint_recover": lambda work: work.customer.recover(work.endpoint, since="1d"),
    "endpoint_resume": lambda work: work.customer.resume(work.endpoint),
}
CASES = [
    (way, kind, state) for way, (kinds, states, _) in WITHDRAWALS.items() for kind in kinds.split() for state in states
]


@pytest.mark.slow
@pytest.mark.parametrize("reason", ["unsubscribed", "rdr_1 is halted: by mistake"], ids=["unsubscribed", "halted"])
@pytest.mark.parametrize("state", ["waiting", "running"])
@pytest.mark.full_except("waiting-unsubscribed", "sqlite-running")
def test_backfill_skips_a_cancelled_event_whatever_the_reason(rig, state, reason):
    work = Work(rig, "event", state)
    rig.app.cancel(work.id, reason=reason)
    if work.lease:
        rig.harness.end(work.lease, BUSY)
    assert not work.runs_again("backfill")


@pytest.mark.slow
def test_backfill_sends_an_event_after_subscribing_again_even_if_the_reason_is_reworded(rig, monkeypatch):
    monkeypatch.setattr("redrive.endpoints.redelivery._UNSUBSCRIBED", "reworded")
    work = Work(rig, "event", "waiting")
    work.customer.update(work.endpoint, event_types=["user.*"])
    work.customer.update(work.endpoint, event_types=["order.*"])
    assert work.runs_again("backfill")


@pytest.mark.slow
@pytest.mark.parametrize(("way", "kind", "state"), CASES)
@pytest.mark.full_except(
    "sqlite-batch_cancel-job-dead",
    "postgres-batch_cancel-job-planned",
    "sqlite-cancel-event-running",
    "filter_cancel-job-planned",
    "sqlite-unsubscribe-event-halted",
)
def test_withdrawn_work_never_runs_again(rig, way, kind, state):
    work = Work(rig, kind, state)
    WITHDRAWALS[way][-1](work)
    if state == "lost":
        rig.harness.pass_time(10 * MINUTE)
        rig.harness.reap()
    elif work.lease:
        rig.harness.end(work.lease, REFUSED)
    for rerun in RERUNS:
        assert not work.runs_again(rerun), rerun


@pytest.mark.full
@pytest.mark.parametrize("rerun", RERUNS)
def test_each_way_runs_work_that_is_not_withdrawn(rig, rerun):
    states = {"start": "planned", "resume": "halted", "release": "held", "retry": "retrying", "resend": "delivered"}
    work = Work(rig, "event", "waiting" if rerun == "backfill" else states.get(rerun, "dead"))
    if rerun == "backfill":
        for event_types in (["user.*"], ["*"]):
            work.customer.update(work.endpoint, event_types=event_types)
    assert work.runs_again(rerun)


@pytest.mark.parametrize("rerun", ["endpoint_recover", "endpoint_resume"])
@pytest.mark.full_except("sqlite-endpoint_recover")
def test_customers_recovery_leaves_the_dead_letter_of_a_halted_replay(rig, rerun):
    work = Work(rig, "event", "halted")
    assert not work.runs_again(rerun)
    assert work.runs_again("resume")


@pytest.mark.full_except("sqlite")
def test_cancelled_batch_withdraws_only_its_own_members_and_outlives_retention(rig):
    rig.enqueue("adopted", key="adopted")
    specs = [JobSpec("job", name, key=name) for name in ("own", "adopted", "shared")]
    batch = rig.app.batch(specs, on_complete=JobSpec("job", "callback", key=UNIQUE))
    rig.app.batch(specs[-1:])
    rig.run(REFUSED)
    batch.cancel(**WHY)
    assert rig.run(REFUSED) == ["callback"]
    rig.replay()
    assert sorted(rig.drain()) == ["adopted", "callback", "shared"]
    rig.harness.pass_time(3 * DAY)
    rig.app.operations.purge(RetentionRules.parse({"delivered": "1d", "cancelled": "1d"}), actor="ann")
    assert rig.app.plans.preview(Selection()).left_out == {"batch_cancelled": 1}


@pytest.mark.parametrize("on_dead", ["continue", "block"])
@pytest.mark.full_except("sqlite-continue")
def test_skipped_member_frees_its_sequence_or_is_named_for_discarding(rig, on_dead):
    batch = rig.app.batch([JobSpec("job", 0, key=0, sequence="s", on_dead=on_dead)])
    rig.run(REFUSED)
    rig.replay()
    rig.enqueue(1, sequence="s")
    batch.cancel(**WHY)
    assert rig.drain() == ([1] if on_dead == "continue" else [])
    if on_dead == "block":
        assert rig.app.insight.health().blockers[0].command.startswith("redrive cancel ")


def closed_in_audit_log(app):
    """Return the delivery IDs that the audit log's entries about closed dead letters name."""
    entries = app.audit.export(AuditFilter(action="dead"))
    return sorted(delivery_id for entry in entries for delivery_id in json.loads(entry.after).get("deliveries", ()))


@pytest.mark.slow
@pytest.mark.parametrize("by", ["handler", "redrive"])
@pytest.mark.full_except("sqlite-handler", "postgres-redrive")
def test_filter_cancels_a_running_replay_and_reports_the_other_dead_letters(rig, monkeypatch, by):
    monkeypatch.setattr("redrive.operations.bulk.candidates._SEARCH_SIZE", 3)
    expired, unplanned, *replayed = rig.dead(range(10))
    rig.harness.pass_time(rig.app.plans.show(rig.replay(expired, start=False)).expires_at - rig.harness.now)
    replay = rig.replay(*replayed, canary=1)
    rig.step()
    selection = {by: "job" if by == "handler" else replay}
    preview = rig.app.preview_cancellation(**selection)
    report = rig.app.cancel(**selection, seen=preview, **WHY)
    assert (
        (report.summary.count, report.summary.dead_letters) == (preview.count, preview.summary.dead_letters) == (8, 7)
    )
    assert report.skipped == ({"dead": 2} if by == "handler" else {})
    assert rig.drain() == []
    assert {letter.delivery for letter in rig.app.operations.dead_letters().items} == {expired, unplanned}
    assert closed_in_audit_log(rig.app) == sorted(replayed[1:])


@pytest.mark.slow
def test_key_cancels_only_its_tenants_dead_letter_and_counts_a_correction_once(rig):
    (own,), (other,) = (rig.dead([tenant], key="k", tenant=tenant) for tenant in ("acme", "globex"))
    assert rig.app.cancel(key="k", tenant="acme", state="waiting", **WHY).skipped == {"dead": 1}
    correction = rig.app.correct(own, "new", **WHY).id
    assert rig.app.preview_cancellation([own, correction]).count == 1
    report = rig.app.cancel(key="k", tenant="acme", **WHY)
    assert (report.cancelled, report.skipped) == (1, {})
    assert rig.app.cancel([own], **WHY).skipped == {"finished": 1}
    with pytest.raises(Conflict, match=correction):
        rig.app.cancel(own, **WHY)
    assert [letter.delivery for letter in rig.app.operations.dead_letters().items] == [other]


@pytest.mark.slow
def test_cancellation_does_not_claim_a_dead_letter_that_succeeded_late(rig):
    job = rig.enqueue("paid", key="k", policy=full_policy(max_attempts=1))
    (lease,) = rig.claim()
    rig.harness.pass_time(DAY)
    rig.harness.reap()
    rig.harness.end(lease, OK)
    assert rig.app.cancel(key="k", **WHY).cancelled == 0
    with pytest.raises(Conflict):
        rig.app.cancel(job, **WHY)


@pytest.mark.slow
@pytest.mark.parametrize("threshold", [0, 1])
def test_cancellation_closes_no_dead_letters_that_need_approval(tmp_path, threshold):
    with replay_rig(tmp_path / "ledger.db", recovery={"approve_discard_over": threshold}) as rig:
        dead = rig.dead(range(2))
        with pytest.raises(Conflict):
            rig.app.cancel([*dead, rig.enqueue("waiting")], **WHY)
        assert (rig.run(), len(rig.app.operations.dead_letters().items)) == ([], 2)
        with suppress(Conflict):
            rig.app.cancel(dead[0], **WHY)
        assert len(rig.app.operations.dead_letters().items) == 2 - threshold


@pytest.mark.slow
@pytest.mark.promise("closed-dead-letters-audited")
def test_audit_log_names_the_closed_dead_letters(rig):
    *listed, single, filtered = rig.dead(range(5))
    rig.app.dead_letters.acknowledge(Selection(), **WHY)
    rig.app.cancel(listed, resolved="applied", **WHY)
    assert closed_in_audit_log(rig.app) == sorted(listed)
    rig.app.cancel(single, **WHY)
    rig.app.cancel(handler="job", dead=True, **WHY)
    assert closed_in_audit_log(rig.app) == sorted([*listed, single, filtered])


@pytest.mark.slow
def test_holding_an_unsent_item_names_its_replay_instead_of_a_recovery(rig):
    (job,) = rig.dead([1])
    replay = rig.replay()
    with pytest.raises(Conflict) as unsent:
        rig.app.pause(job, **WHY)
    assert re.findall(r"redrive (\w+ \w+)", unsent.value.hint) == [f"pause {replay}", f"cancel {job}"]
    correction = rig.app.correct(job, 2, **WHY).id
    with pytest.raises(Conflict) as corrected:
        rig.app.pause(job, **WHY)
    assert (correction in corrected.value.hint, "recover" in corrected.value.hint) == (True, False)


def expire_on_hold(rig, *, is_released=False, **options):
    job = rig.enqueue("held", policy=full_policy(max_age=DAY), **options)
    rig.pass_turns()
    rig.harness.pass_time(2 * DAY)  # only a job that is already overdue expires on hold
    rig.app.pause(job, reason="suspected fraud")
    if is_released:
        rig.app.resume(job, **WHY)
    rig.harness.reap()
    rig.harness.change("UPDATE @worker SET seen_at = ?", rig.harness.clock())
    return job


@pytest.mark.slow
def test_hold_ends_with_its_release_or_with_an_attempt_that_was_requested_by_id(rig):
    expire_on_hold(rig, is_released=True)
    held = expire_on_hold(rig)
    assert rig.app.plans.preview(Selection()).left_out == {"was_held": 1}
    rig.app.releases.end(rig.replay(held), **WHY)
    assert rig.app.plans.preview(Selection()).left_out == {"was_held": 1}
    rig.replay(held)
    rig.step()
    assert rig.run(REFUSED) == ["held"]
    assert rig.app.plans.preview(Selection()).selected == 2


@pytest.mark.slow
def test_replacement_that_died_under_an_inherited_hold_is_left_out(rig, monkeypatch):
    pending = {"key": "sync", "if_pending": "replace", "policy": full_policy(max_age=DAY)}
    rig.app.pause(rig.enqueue("first", **pending), reason="suspected fraud")
    replacement = rig.enqueue("second", **pending)
    rig.harness.pass_time(2 * DAY)
    with monkeypatch.context() as patch:  # up to 1.0.0rc1, a hold did not stop the age
        patch.setattr("redrive.ledger.lifecycle.deadlines.uncredited_pause_us", lambda *arguments: 0)
        rig.harness.reap()
    assert rig.app.operations.show(replacement).disposition == "dead"
    assert rig.app.plans.preview(Selection()).left_out == {"was_held": 1}


@pytest.mark.slow
def test_plan_of_an_earlier_release_skips_a_dead_letter_that_was_held(rig, monkeypatch):
    expire_on_hold(rig)
    with monkeypatch.context() as patch:
        patch.setattr("redrive.operations.replays.preview.find_held", lambda tx, seqs: set())
        replay = rig.replay()
    assert rig.drain() == []
    assert [item.why for item in rig.app.plans.items(replay)[0]] == ["was_held"]


@pytest.mark.slow
def test_only_a_person_decides_about_a_dead_letter_that_was_held(rig):
    job = expire_on_hold(rig, sequence="account", on_dead="block")
    rig.enqueue("next", sequence="account")
    rig.pass_turns()
    rig.harness.pass_time(10 * MINUTE)
    assert "suspected fraud" in rig.app.insight.explain(job).next_step
    (blocker,) = (entry for entry in rig.app.insight.health().blockers if entry.code == "sequence_stopped")
    assert blocker.command == f"redrive show {job}"
    in_job = contextvars.copy_context()
    in_job.run(HANDLER.set, "repair")
    with pytest.raises(Conflict):
        in_job.run(rig.app.correct, job, "new", **WHY)
    rig.app.correct(job, "new", **WHY)
    assert rig.drain() == ["new", "next"]


@pytest.mark.slow
def test_job_handle_closes_its_dead_letter(rig):
    @rig.app.task(name="payout")
    def payout() -> None: ...

    job = payout.enqueue()
    (lease,) = rig.harness.reserve(1, routes=(("payout", 1),))
    rig.harness.end(lease, REFUSED)
    assert (job.cancel(), list(rig.app.operations.dead_letters().items)) == (True, [])
    with pytest.raises(Conflict):
        job.cancel()
