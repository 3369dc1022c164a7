"""Resuming after an outage, blocking events, and the backlog of a disabled endpoint."""

import itertools
import re

import pytest
from tests.support.endpoints_rig import CUSTOMER
from tests.support.portal_rig import Visitor
from tests.support.raw_sql import execute

from redrive import Conflict, LedgerUnavailable
from redrive.domain.limits import Gate, GateKind
from redrive.endpoints import redelivery
from redrive.operations.pause.pausing import Pausing
from redrive.operations.replays.preview import Selection

pytestmark = pytest.mark.promise("endpoint-resume")
on_sqlite_by_default = pytest.mark.full_except("sqlite")


def publish(saas, count, sequence="a", on_dead="continue", **options):
    return [saas.publish(sequence=sequence, on_dead=on_dead, **options).deliveries[0] for _ in range(count)]


def outage(saas, count, status=410, **options):
    """Return an endpoint and the deliveries for which it responded with ``status``. The receiver then works again."""
    endpoint = saas.acme.create(saas.hooks.url("/acme"))
    delivery_ids = publish(saas, count, **options)
    saas.hooks.answers["/acme"] = status
    saas.work()
    saas.hooks.answers.clear()
    saas.hooks.seen.clear()
    return endpoint, delivery_ids


def disabled(saas):
    saas.configure(policy={"max_age": "5d"}, recover_pace="1/s")
    saas.clock.advance("1h")  # past the migrations, which use the real time
    return saas.acme.disable(saas.acme.create(saas.hooks.url("/acme")))


def statuses(saas, endpoint):
    return [delivery.status for delivery in reversed(saas.acme.deliveries(endpoint).items)]


@pytest.mark.slow
def test_portal_button_sends_the_missed_event_before_newer_ones(saas):
    endpoint, delivery_ids = outage(saas, 3)
    visitor = Visitor(saas.app)
    (button,) = re.findall(r"/endpoints/\w+/(?:enable|resume)", visitor.get(f"/endpoints/{endpoint.id}").text)
    visitor.post(button)
    saas.work(after=1)
    assert saas.received() == delivery_ids


@pytest.mark.slow
@on_sqlite_by_default
def test_probe_does_not_overtake_a_missed_event(saas):
    endpoint, _ = outage(saas, 2)
    saas.work(after="2h")
    saas.work(after=1)
    assert (saas.received(), saas.acme.get(endpoint).status) == ([], "disabled")


@pytest.mark.slow
@on_sqlite_by_default
def test_missed_events_are_reported_after_a_probe_enables_the_endpoint(saas):
    endpoint, _ = outage(saas, 1)
    newer = publish(saas, 1, "b")
    saas.work(after="2h")
    assert (saas.received(), [blocker.code for blocker in saas.acme.blockers(endpoint)]) == (newer, ["missed"])
    assert "/resume" in Visitor(saas.app).get(f"/endpoints/{endpoint.id}").text


@pytest.mark.slow
@on_sqlite_by_default
def test_resume_does_not_restore_stale_state(saas):
    endpoint, _ = outage(saas, 2)
    saas.acme.enable(endpoint)
    saas.work(after=1)
    assert (saas.acme.resume(endpoint).superseded, statuses(saas, endpoint)) == (1, ["failed", "succeeded"])
    assert saas.acme.recover(endpoint, since="1h").replayed == 1


@pytest.mark.slow
@pytest.mark.full_except("sqlite-enabled", "postgres-disabled")
@pytest.mark.parametrize("state", ["enabled", "disabled"])
def test_interrupted_resume_keeps_the_order_and_has_no_limit(saas, monkeypatch, state):
    saas.configure(policy={"max_attempts": 1})
    endpoint, delivery_ids = outage(saas, 5, 500)
    if state == "disabled":
        saas.acme.disable(endpoint)
    delivery_ids += publish(saas, 1)
    batches = itertools.count(1)

    def fail_second_batch(*arguments):
        if next(batches) == 2:
            raise LedgerUnavailable("the connection was lost")

    monkeypatch.setattr("redrive.endpoints.resuming._BATCH_SIZE", 2)
    monkeypatch.setattr(redelivery, "MAX_RECOVERED", 2)
    monkeypatch.setattr(redelivery, "allow_attempt_now", fail_second_batch)
    with pytest.raises(LedgerUnavailable):
        saas.acme.resume(endpoint)
    saas.work(after=60)
    assert saas.received() == (delivery_ids[:2] if state == "enabled" else [])
    assert [saas.acme.resume(endpoint).replayed for _ in range(2)] == [3, 0]
    saas.work(after=1)
    assert saas.received() == delivery_ids


@pytest.mark.slow
@on_sqlite_by_default
def test_held_events_follow_missed_ones_at_the_pace_without_expiring(saas):
    endpoint = disabled(saas)
    delivery_ids = publish(saas, 1, None) + publish(saas, 1)
    saas.clock.advance(1)
    delivery_ids += publish(saas, 1, None)
    saas.work(after=5 * 86400 - 1)
    result = saas.acme.resume(endpoint)
    assert (result.replayed, result.rescheduled) == (2, 1)
    for count, wait_s in enumerate((0.1, 1, 1), 1):
        saas.work(after=wait_s)
        assert saas.received() == delivery_ids[:count]


@pytest.mark.slow
@on_sqlite_by_default
def test_resume_cannot_override_staff(saas):
    saas.configure(policy={"max_attempts": 1})
    endpoint, (discarded, in_replay, missed) = outage(saas, 3, 500, sequence=None)
    saas.app.pause(*publish(saas, 1), reason="review")
    saas.app.cancel([discarded], dead=True, reason="mistake")
    replay = saas.app.plans.create(Selection(deliveries=(in_replay,), allow_in_doubt=True), reason="x", start=True)
    saas.app.releases.halt(replay.id, reason="check")
    saas.app.destinations.disable(endpoint.id, reason="abuse")
    with pytest.raises(Conflict):
        saas.acme.resume(endpoint, actor=CUSTOMER)
    assert saas.acme.resume(endpoint).replayed == 1
    saas.work(after=1)
    assert saas.received() == [missed]


@pytest.mark.slow
def test_blocking_event_is_named_notified_once_and_never_skipped(saas):
    notices = []

    @saas.app.task(name="notice")
    def notice(status: str, tenant: str, endpoint_id: str, url: str, reason: str | None, failing_since: str | None):
        notices.append((status, reason))

    saas.configure(notify="notice")
    endpoint, delivery_ids = outage(saas, 2, on_dead="block")
    saas.acme.enable(endpoint)
    saas.work(after="31d")
    unrelated = publish(saas, 1, "b")
    saas.work(after=1)
    assert saas.received() == unrelated
    assert notices == [("disabled", "gone"), ("failing", "blocked")]
    (listed,) = saas.acme.list()
    assert (listed.status, listed.blocked_by) == ("failing", delivery_ids[0])
    assert saas.acme.delivery(delivery_ids[1]).blocked_by == delivery_ids[0]
    assert "badge bad" in Visitor(saas.app).get("/").text
    saas.acme.resume(endpoint)
    saas.work(after=1)
    assert (saas.received(), notices[2:]) == (unrelated + delivery_ids, [("recovered", None)])


@pytest.mark.slow
@on_sqlite_by_default
def test_resume_frees_a_sequence_whose_blocker_was_unsubscribed(saas):
    endpoint, _ = outage(saas, 1, event_type="order.refunded", on_dead="block")
    newer = publish(saas, 1)
    saas.acme.update(endpoint, event_types=["order.paid"])
    saas.acme.resume(endpoint)
    saas.work(after=1)
    assert saas.received() == newer


@pytest.mark.slow
@pytest.mark.full_except("sqlite-continue", "postgres-block")
@pytest.mark.parametrize("on_dead", ["continue", "block"])
def test_sequence_of_a_disabled_endpoint_expires_and_resumes_in_order(saas, on_dead):
    endpoint, delivery_ids = disabled(saas), []
    for _ in range(3):
        delivery_ids += publish(saas, 2, on_dead=on_dead)
        saas.work(after="3d")
    assert statuses(saas, endpoint) == ["failed"] * 4 + ["pending"] * 2
    saas.acme.resume(endpoint)
    saas.work(after=10)
    assert saas.received() == delivery_ids


@pytest.mark.slow
@on_sqlite_by_default
def test_pause_stops_the_ageing_of_a_disabled_endpoints_sequence(saas):
    endpoint = disabled(saas)
    publish(saas, 2)
    gate, pausing = Gate(GateKind.TENANT, "acme"), Pausing(saas.app.ledger)
    pausing.pause(gate, reason="incident", stop_age=True)
    saas.work(after="6d")
    pausing.resume(gate, reason="over")
    saas.work(after="4d")
    assert statuses(saas, endpoint) == ["pending"] * 2


@pytest.mark.slow
@on_sqlite_by_default
def test_recover_window_keeps_a_backlog_that_predates_its_expiry_rule(saas):
    endpoint = disabled(saas)
    older = publish(saas, 2)
    saas.clock.advance(1)
    table = "schema_migration" if saas.url.startswith("sqlite") else "redrive.schema_migration"
    execute(saas.url, f"UPDATE {table} SET applied_at = {saas.clock()} WHERE name = 'endpoint_backlogs'")
    publish(saas, 2)
    saas.work(after="6d")
    saas.work(after="31d")
    assert saas.acme.resume(endpoint).replayed == len(older)
    assert statuses(saas, endpoint) == ["pending"] * 2 + ["failed"] * 2
