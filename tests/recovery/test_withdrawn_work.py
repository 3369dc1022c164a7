"""Every way of withdrawing work, in every state, against every way of running it again."""

from contextlib import suppress

import pytest
from tests.support.endpoints_rig import KEY
from tests.support.reads_support import BUSY, LEDGERS, OK, REFUSED, ledger_location
from tests.support.replay_rig import replay_rig

from redrive import UNIQUE, AddressPolicy, Conflict, InvalidInput, JobSpec, NotFound, RetentionRules
from redrive.domain.units import DAY, MINUTE
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.recovery.preview import Selection
from redrive.recovery.resend import Resend

pytestmark = pytest.mark.promise("withdrawn-stays-withdrawn")
WHY = {"reason": "test"}
ACME = Selection(DeadLetterFilter(tenant="acme"), doubts_settled=True)


@pytest.fixture(params=LEDGERS)
def rig(request, tmp_path, monkeypatch):
    monkeypatch.setenv("REDRIVE_SECRET_KEY", KEY)
    policy = AddressPolicy.build(["127.0.0.0/8"], [443])
    location = ledger_location(request, tmp_path)
    with replay_rig(location, secret_keys=["env:REDRIVE_SECRET_KEY"], address_policy=policy) as rig:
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
        self.plan = self.app.plans.create(Resend(deliveries=(self.id,)), **WHY).id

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
    "held": [lambda work: work.app.operations.pausing.hold(work.id, **WHY)],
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
    "cancel": ("job event", UNFINISHED, lambda work: work.app.operations.cancel(work.id, **WHY)),
    "bulk_cancel": ("job event", UNFINISHED, lambda work: work.app.bulk.cancel([work.id], **WHY)),
    "batch_cancel": ("job", UNFINISHED + DEAD, lambda work: work.batch.cancel(**WHY)),
    "replace": ("job", PENDING, lambda work: work.merge(if_pending="replace")),
    "debounce": ("job", PENDING, lambda work: work.merge(debounce="1s")),
    "discard": ("job event", DEAD, lambda work: work.app.dead_letters.discard(ACME, **WHY)),
    "correct": ("job event", DEAD, lambda work: work.app.dead_letters.correct(work.id, ["new"], **WHY)),
    "erase": ("event", STATES, lambda work: work.customer.erase_payload("e")),
    "unsubscribe": ("event", STATES, lambda work: work.customer.update(work.endpoint, event_types=["user.*"])),
    "remove_endpoint": ("event", STATES, lambda work: work.customer.remove(work.endpoint)),
    "remove": ("event", STATES, lambda work: work.app.destinations.remove(work.endpoint, tenant="acme", **WHY)),
}
RERUNS = {
    "start": Work.start,
    "resume": lambda work: work.app.releases.resume(work.plan or "", attended=True, **WHY),
    "release": lambda work: work.app.operations.pausing.release(work.id, **WHY),
    "retry": lambda work: work.app.bulk.retry([work.id], **WHY),
    "replay": lambda work: work.rig.replay(work.id),
    "recover": lambda work: work.app.recoveries.start(ACME, resume=True, attended=True, **WHY),
    "correct": lambda work: work.app.dead_letters.correct(work.id, ["original", 2], doubts_settled=True, **WHY),
    "resend": lambda work: (work.plan_resend(), work.start()),
    "backfill": lambda work: work.app.plans.create(Resend(destination=work.endpoint, backfill=True), start=True, **WHY),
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
    rig.app.operations.cancel(work.id, reason=reason)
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
