"""The properties that replacements, corrections and copies inherit, and the jobs that batches share."""

import json
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from tests.jobs.batch_support import POLICY, settle_batches, spec
from tests.support.policies import full_policy
from tests.support.reads_support import BUSY, LEDGERS, OK, REFUSED, LedgerHarness, ledger_location, opened

from redrive import AddressPolicy, Batch, DestinationSettings, Event, Permanent, Redrive, RetentionRules
from redrive.domain.limits import Gate, GateKind
from redrive.domain.outcome import Outcome
from redrive.domain.units import DAY, HOUR, MINUTE, SECOND
from redrive.ledger.lifecycle import turns
from redrive.ledger.tables.stored_request import dump_request
from redrive.operations.pause.pausing import Pausing

pytestmark = pytest.mark.promise("successor-inherits")
MERGING = {mode: {"if_pending": mode} for mode in ("keep", "replace", "reschedule")} | {"debounce": {"debounce": "4s"}}
KEYED = {"plain": {}, **MERGING}


class Rig:
    """An application whose ``job`` returns its payload, and whose ``report`` records its batch's results."""

    def __init__(self, harness: LedgerHarness, app: Redrive) -> None:
        self.harness, self.app = harness, app
        self.reports: list[list[Any]] = []
        for name in ("job", "report"):
            app.handler(name, policy=POLICY, store_result=True)(getattr(self, name))

    def job(self, context: Any, payload: Any) -> Any:
        if payload == "bad":
            raise Permanent
        return payload

    def report(self, context: Any, payload: Any) -> None:
        self.job(context, payload)
        self.reports.append(list(self.app.current_batch().results()))

    def work(self) -> None:
        self.harness.pass_time(5 * SECOND)
        self.app.run(burst=True)
        self.harness.pass_time(SECOND)

    def send(self, outcome: Outcome = OK) -> list[Any]:
        """End each claimable delivery with an outcome, and return the payloads."""
        self.harness.pass_time(5 * SECOND)
        self.app.ledger.transact_sync(turns.advance)
        leases = self.harness.reserve(50, routes=[("webhook", 1), ("job", 1)])
        self.harness.pass_time(1000)
        for lease in leases:
            self.harness.end(lease, outcome)
        return [json.loads(bytes(lease.payload)) for lease in leases]

    def drain(self, plan_id: str | None = None) -> list[Any]:
        sent: list[Any] = []
        while True:
            if plan_id is not None:
                self.app.releases._step(plan_id)
            if not (payloads := self.send()):
                return sent
            sent += payloads

    def add_destination(self, name: str) -> None:
        self.app.destinations.add(name, DestinationSettings(f"https://example.com/{name}", policy=POLICY))

    def publish(self, *numbers: int, **options: Any) -> list[str]:
        events = [Event("order.paid", number, number, sequence="order", **options) for number in numbers]
        return [publication.deliveries[0] for publication in self.app.publish_many(events)]

    def resend(self, canary: int = 0, **selection: Any) -> str:
        plan = self.app.resend(**selection, reason="restored", attended=True, canary=canary)
        self.app.releases._step(plan.id)
        return plan.id


@pytest.fixture(params=LEDGERS)
def rig(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Rig]:
    with (
        opened(ledger_location(request, tmp_path)) as harness,
        Redrive(harness.url, environment="test", clock=harness.clock) as app,
    ):
        yield Rig(harness, app)
        assert app.operations.verify().problems == ()


@pytest.mark.slow
@pytest.mark.full_except("sqlite-current", "postgres-released")
@pytest.mark.parametrize("stored_by", ["current", "released"])
def test_each_batch_gets_its_own_callback_despite_if_pending_or_debounce(rig: Rig, stored_by: str) -> None:
    modes = [mode for mode in KEYED if KEYED[mode]]
    callbacks = [spec(mode, "report", payload=payload, **KEYED[mode]) for mode in modes for payload in "aab"]
    for number, callback in enumerate(callbacks):
        rig.app.batch([spec(number, payload=number)], on_success=callback)
        if stored_by == "released":
            rig.harness.change(
                "UPDATE @batch_callback SET request = ? WHERE batch = (SELECT max(batch) FROM @batch)",
                dump_request(rig.app._job_request([callback], False, None)),
            )
    rig.work()
    rig.work()
    assert sorted(rig.reports) == [[number] for number in range(len(callbacks))]


@pytest.mark.slow
@pytest.mark.promise("successor-inherits")
def test_keyed_callback_of_several_batches_runs_once(rig: Rig) -> None:
    def create(attempt: int, payload: str) -> Batch:
        return rig.app.batch([spec(1, payload=1)], on_success=spec("payout", "report", payload=payload), key=attempt)

    batches = [create(1, "a"), create(2, "a")]
    rig.work()
    batches += [create(3, "a"), create(4, "changed")]  # these succeed at once
    rig.work()
    *same, changed = (batch.status().callbacks[0].delivery for batch in batches)
    assert (rig.reports, len(set(same)), rig.app.operations.show(changed).hold) == ([[1]], 1, "operator")
    rig.app.resume(changed, reason="a second payout is due")
    rig.work()
    assert rig.reports == [[1], [1]]


@pytest.mark.full_except("sqlite")
def test_identical_callbacks_of_one_batch_are_one_job_that_no_other_enqueue_replaces(rig: Rig) -> None:
    callback = spec("report", "report", debounce="4s")
    first, second = rig.app.batch([], on_success=callback, on_complete=callback).status().callbacks
    assert first.delivery == second.delivery
    assert rig.app.enqueue_many([replace(callback, payload="other")])[0].replaced is None


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_corrected_callback_reads_its_batch_although_retention_ran(rig: Rig) -> None:
    callback = spec("report", "report", payload="bad", policy=full_policy(POLICY, max_age=9 * DAY))
    batch = rig.app.batch([spec(1, payload=1)], on_success=callback, key=1)
    rig.work()
    corrected = rig.app.correct(batch.status().callbacks[0].delivery, "good", reason="typo").id
    rig.harness.pass_time(2 * DAY)
    rig.app.operations.purge(RetentionRules.parse({"delivered": "1d"}), actor="ann")
    rig.work()
    assert (rig.reports, batch.status().callbacks[0].delivery) == ([[1]], corrected)


@pytest.mark.slow
def test_corrected_member_takes_its_place_in_every_batch(rig: Rig) -> None:
    members = [spec(1, payload="bad", priority=0, lock="account"), spec(2, payload=2)]
    batches = [rig.app.batch(members, on_success=spec(key, "report"), key=key) for key in "ab"]
    rig.work()
    corrected = rig.app.correct(next(batches[0].members("dead")).delivery, 1, reason="typo").id
    assert rig.app.operations.verify().problems == ()
    assert batches[0].add(members) == 0
    rig.work()
    assert rig.reports == [[1, 2], [1, 2]]
    view = rig.app.operations.show(corrected)
    assert (view.priority, view.lock) == (0, "account")


def test_replaced_member_keeps_its_place_in_every_batch(rig: Rig) -> None:
    first = rig.app.batch([spec(key, payload=n, if_pending="replace") for n, key in enumerate("aba")])
    cursor = next(first.members()).delivery
    second = rig.app.batch([spec("a", payload=3, if_pending="replace")])
    assert second.add([spec("a", payload=4, debounce=0)]) == 0
    job = rig.app.enqueue("job", 4, key="a", if_pending="replace", priority=0)
    assert {next(batch.members()).delivery for batch in (first, second)} == {job.delivery_id}
    assert list(rig.app.batches.members(first.id, after=cursor).items) == list(first.members())[1:]
    assert rig.app.operations.verify().problems == ()
    assert (rig.drain(), settle_batches(rig.app.ledger)) == ([4, 1], True)
    assert [(batch.status().state, batch.status().total) for batch in (first, second)] == [
        ("succeeded", 2),
        ("succeeded", 1),
    ]


@pytest.mark.slow
def test_cancelling_batches_spares_the_jobs_that_other_calls_requested(rig: Rig) -> None:
    def specs(name: str, modes: dict[str, Any], priority: int) -> list[Any]:
        """Return a job for each mode. A new priority replaces the pending job, if the mode allows that."""
        return [spec(f"{name} {mode}", payload=name, priority=priority, **modes[mode]) for mode in modes]

    rig.app.enqueue_many(specs("before", KEYED, 0))
    batches = [
        rig.app.batch(specs("before", KEYED, n) + specs("after", MERGING, n) + specs("own", KEYED, n)) for n in (1, 2)
    ]
    rig.app.enqueue_many(specs("after", MERGING, 3))
    assert [batch.cancel(reason="wrong file").cancelled for batch in batches] == [0, len(KEYED)]
    assert sorted(rig.drain()) == ["after"] * len(MERGING) + ["before"] * len(KEYED)


def test_replacement_without_keys_inherits_them_and_joins_the_end_of_the_sequence(rig: Rig) -> None:
    keys = {"lock": "account", "sequence": "order"}
    rig.app.enqueue_many([spec(1, if_pending="replace", **keys), spec(1, payload="second", if_pending="replace")])
    rig.app.enqueue("job", "other", key=2, **keys)
    view = rig.app.operations.show(rig.app.enqueue("job", "third", key=1, if_pending="replace").delivery_id)
    assert [rig.send(), rig.send()] == [["other"], ["third"]]
    assert (view.lock, view.sequence) == ("account", "order")


@pytest.mark.slow
@pytest.mark.full_except("sqlite-handler", "postgres-destination")
@pytest.mark.parametrize("scope", ["all", "handler", "tenant", "destination"])
def test_merging_keeps_the_credit_for_a_pause(rig: Rig, scope: str) -> None:
    def enqueue(payload: int) -> list[Any]:
        changed = [
            spec(("new", mode), payload=payload, destination="crm", **MERGING[mode])
            for mode in MERGING
            if mode != "keep"
        ]
        return rig.app.enqueue_many([spec(mode, destination="crm", **MERGING[mode]) for mode in MERGING] + changed)

    name = {"all": "", "handler": "job", "tenant": "default", "destination": "crm"}[scope]
    gate, pausing = Gate(GateKind[scope.upper()], name), Pausing(rig.app.ledger)
    enqueue(0)
    rig.harness.pass_time(4 * SECOND)
    deadlines = [rig.app.operations.show(job.delivery_id).deadline_at for job in enqueue(0)]
    pausing.pause(gate, reason="outage", stop_age=True)
    for minutes in (44, 50):
        rig.harness.pass_time(minutes * MINUTE)
        jobs = enqueue(minutes)
    rig.harness.pass_time(MINUTE)
    pausing.resume(gate, reason="over")
    assert [rig.app.operations.show(job.delivery_id).deadline_at - 95 * MINUTE for job in jobs] == deadlines
    assert len(rig.send()) == len(jobs)


@pytest.mark.full_except("sqlite")
def test_replacement_gets_pause_credit_only_while_its_predecessor_would_have(rig: Rig) -> None:
    gate, pausing = Gate(GateKind.TENANT, "default"), Pausing(rig.app.ledger)
    started_at = rig.harness.now
    rig.app.enqueue("job", key="retry", if_pending="replace")
    rig.app.enqueue("job", key="later", if_pending="replace", delay="2h")
    rig.send(BUSY)
    pausing.pause(gate, reason="outage", stop_age=True)
    rig.harness.pass_time(10 * MINUTE)
    rig.app.enqueue("job", key="retry", if_pending="reschedule", delay="55m")
    jobs = [rig.app.enqueue("job", "new", key=key, if_pending="replace") for key in ("retry", "later")]
    rig.harness.pass_time(20 * MINUTE)
    pausing.resume(gate, reason="over")
    assert [rig.app.operations.show(job.delivery_id).deadline_at - started_at for job in jobs] == [
        90 * MINUTE,
        3 * HOUR,
    ]


@pytest.mark.slow
@pytest.mark.full_except("sqlite-resend", "postgres-backfill")
@pytest.mark.parametrize("kind", ["resend", "backfill"])
def test_resent_events_keep_their_order_through_a_retry_and_a_halt(rig: Rig, kind: str) -> None:
    rig.add_destination("first")
    rig.publish(0, 1, 2, 3)
    rig.drain()
    rig.add_destination("second")
    name = "first" if kind == "resend" else "second"
    rig.publish(4, destination=name)
    rig.app.ledger.transact_sync(turns.advance)
    plan_id = rig.resend(destination=name, backfill=kind == "backfill")
    assert rig.harness.reserve(routes=[("webhook", 1)]) == []
    assert rig.send(BUSY) == [0]
    rig.app.releases._step(plan_id)
    rig.app.releases.halt(plan_id, reason="checking")
    rig.app.releases.resume(plan_id, reason="fine", attended=True)
    assert rig.drain(plan_id) == [0, 1, 2, 3, 4]


@pytest.mark.slow
def test_resend_orders_listed_and_corrected_events_by_position(rig: Rig) -> None:
    rig.add_destination("first")
    dead, *others = rig.publish(9, 1, 2)
    rig.send(REFUSED)
    rig.app.ledger.transact_sync(turns.advance)
    corrected = rig.app.correct(dead, 0, reason="typo").id
    assert rig.harness.reserve(routes=[("webhook", 1)]) == []
    assert rig.drain() == [0, 1, 2]
    assert rig.drain(rig.resend(canary=1, deliveries=(*others, corrected))) == [0, 1, 2]


@pytest.mark.full_except("sqlite-delivered", "sqlite-late")
@pytest.mark.parametrize("success", ["delivered", "late"])
def test_customers_resend_precedes_newer_pending_events(
    rig: Rig, success: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    harness = rig.harness
    monkeypatch.setenv("KEY", "any text of 32 characters or more")
    policy = AddressPolicy.build(["127.0.0.0/8"], [8443], allow_http=True)
    options = {"secret_keys": ["env:KEY"], "endpoint_address_policy": policy}
    with Redrive(harness.url, environment="test", clock=harness.clock, **options) as app:
        endpoints = app.endpoints("acme")
        endpoints.create("https://127.0.0.1:8443/hooks")
        first, _ = rig.publish(0, 1, tenant="acme", on_dead="block")
        app.ledger.transact_sync(turns.advance)
        (lease,) = harness.reserve(routes=[("webhook", 1)])
        if success == "late":
            harness.pass_time(9 * DAY)
            harness.reap()
        harness.end(lease, OK)
        app.ledger.transact_sync(turns.advance)
        endpoints.resend(first)
    assert harness.reserve(routes=[("webhook", 1)]) == []
    assert [rig.send(), rig.send()] == [[0], [1]]
