"""A customer's ``resend`` and ``recover``, counted at the receiver."""

from collections import Counter
from functools import partial

import pytest
from tests.support.endpoints_rig import concurrently

from redrive import Conflict, LedgerUnavailable
from redrive.domain.limits import Gate, GateKind
from redrive.endpoints import redelivery
from redrive.errors import RateLimited
from redrive.operations.limits.scopes import scope_options
from redrive.operations.replays.preview import Selection

pytestmark = [pytest.mark.slow, pytest.mark.promise("endpoint-resend")]
on_sqlite_by_default = pytest.mark.full_except("sqlite")
SLOW_RETRIES = {"base": "1h", "floor": "1h", "cap": "2h"}


def fail(saas, count=1, status=500, **template):
    """Return an endpoint and the IDs of deliveries that have failed once. The receiver then works again."""
    saas.configure(**template)
    endpoint = saas.acme.create(saas.hooks.url("/acme"))
    delivery_ids = [saas.publish().deliveries[0] for _ in range(count)]
    saas.hooks.answers["/acme"] = status
    saas.work()
    saas.hooks.answers.clear()
    saas.hooks.seen.clear()
    return endpoint, delivery_ids


def dead(saas, count=1, **template):
    return fail(saas, count, policy={"max_attempts": 1}, **template)


def due_times(saas, delivery_ids):
    """Return the seconds until each delivery's next attempt."""
    return [(saas.acme.delivery(delivery_id).next_attempt_at - saas.clock()) / 1e6 for delivery_id in delivery_ids]


@pytest.mark.full_except("sqlite-dead")
@pytest.mark.parametrize("state", ["waiting", "dead", "delivered"])
def test_each_of_ten_resends_sends_one_request(saas, state):
    status = 200 if state == "delivered" else 500
    _, (delivery_id,) = fail(saas, 1, status, policy={"max_attempts": 1} if state == "dead" else SLOW_RETRIES)
    saas.hooks.answers["/acme"] = status
    resent = []
    for _ in range(10):
        resent.append(saas.acme.resend(delivery_id))
        saas.work()
    assert saas.received() == [delivery.id for delivery in resent]
    assert {delivery.status for delivery in resent} == {"pending"}
    assert len({delivery_id, *saas.received()}) == (11 if state == "delivered" else 1)
    assert len(saas.audited("endpoint.resend")) == 10
    assert len(saas.acme.attempts(delivery_id)) == (1 if state == "delivered" else 11)


@pytest.mark.critical
def test_simultaneous_resends_of_a_dead_letter_send_it_once(saas):
    endpoint, (delivery_id,) = dead(saas)
    results = concurrently(
        *[partial(saas.acme.resend, delivery_id)] * 4, partial(saas.acme.recover, endpoint, since="1h")
    )
    saas.work()
    assert not any(isinstance(result, Exception) for result in results)
    assert saas.received() == [delivery_id]


@on_sqlite_by_default
def test_resend_during_an_attempt_sends_nothing_more(saas):
    saas.acme.create(saas.hooks.url("/acme"))
    (delivery_id,) = saas.publish().deliveries
    results = []
    saas.hooks.act = lambda headers, body: results.append(saas.acme.resend(delivery_id)) or {}
    saas.work()
    assert [(result.status, result.next_attempt_at) for result in results] == [("pending", None)]
    assert saas.received() == [delivery_id]


@on_sqlite_by_default
def test_failed_resend_shows_its_own_response_and_a_history_in_order(saas):
    _, (delivery_id,) = dead(saas)
    saas.hooks.answers["/acme"] = 404
    saas.clock.advance(60)
    saas.acme.resend(delivery_id, actor="customer")
    assert [entry.kind for entry in saas.app.operations.timeline(delivery_id)][-3:] == [
        "dead_letter",
        "generation",
        "rescheduled",
    ]
    saas.work(after=1)
    delivery = saas.acme.delivery(delivery_id)
    assert (delivery.status, delivery.http_status, delivery.next_attempt_at) == ("failed", 404, None)
    assert [(attempt.number, attempt.http_status) for attempt in saas.acme.attempts(delivery_id)] == [
        (1, 500),
        (2, 404),
    ]
    assert saas.app.insight.explain(delivery_id).code == "dead"
    assert len(saas.app.operations.dead_letters().items) == 1


@on_sqlite_by_default
def test_resend_does_not_wait_for_an_open_circuit_breaker(saas):
    _, delivery_ids = fail(saas, 55, policy=SLOW_RETRIES)
    saas.hooks.answers["/acme"] = 500
    saas.publish()
    saas.work(after=3)
    saas.hooks.answers.clear()
    saas.hooks.seen.clear()
    (blocked,) = saas.publish().deliveries
    saas.work()
    assert (saas.received(), due_times(saas, [blocked])) == ([], [30])
    saas.acme.resend(delivery_ids[0])
    saas.work(after=1)
    saas.work(after=1)
    assert sorted(saas.received()) == sorted([blocked, delivery_ids[0]])


@on_sqlite_by_default
def test_resend_honours_retry_after_until_the_url_changes(saas):
    saas.hooks.act = lambda headers, body: {"Retry-After": "600"}
    endpoint, (delivery_id,) = fail(saas, status=429)
    assert saas.acme.resend(delivery_id).next_attempt_at >= saas.clock() + 600e6
    saas.work()
    assert saas.received() == []
    saas.acme.update(endpoint, url=saas.hooks.url("/new"))
    saas.work(after=1)
    assert saas.received("/new") == [delivery_id]


@on_sqlite_by_default
def test_resend_cannot_override_staff_or_a_disabled_endpoint(saas):
    endpoint, (paused, discarded) = dead(saas, 2)
    held, cancelled = (saas.publish().deliveries[0] for _ in range(2))
    gate = Gate(GateKind.DESTINATION, endpoint.id)
    saas.app.pause(held, reason="review")
    saas.app.cancel(cancelled, reason="mistake")
    saas.app.cancel([discarded], dead=True, reason="mistake")
    for delivery_id in (held, cancelled, discarded):
        with pytest.raises(Conflict):
            saas.acme.resend(delivery_id)
    saas.acme.disable(endpoint)
    for call in (partial(saas.acme.resend, paused), partial(saas.acme.recover, endpoint, since="1h")):
        with pytest.raises(Conflict):
            call()
    saas.acme.enable(endpoint)
    saas.app.pause(**scope_options(gate), reason="incident")
    assert saas.acme.recover(endpoint, since="1h").replayed == 1
    saas.acme.resend(paused)
    saas.work()
    assert (saas.received(), saas.app.insight.explain(paused).code) == ([], "paused")
    saas.app.resume(**scope_options(gate), reason="over")
    saas.work()
    assert saas.received() == [paused]


@pytest.mark.full_except("sqlite-halted")
@pytest.mark.parametrize("stage", ["started", "queued", "halted"])
def test_dead_letter_in_an_operators_replay_is_sent_once(saas, stage):
    _, delivery_ids = dead(saas, 2)
    releases = saas.app.releases
    selection = Selection(deliveries=tuple(delivery_ids), allow_in_doubt=True)
    replay = saas.app.plans.create(selection, reason="fixed", start=True, attended=True)
    if stage != "started":
        releases._step(replay.id)
    if stage == "halted":
        releases.halt(replay.id, reason="check")
        with pytest.raises(Conflict):
            saas.acme.resend(delivery_ids[0])
        saas.work()
        assert saas.received() == []
        releases.resume(replay.id, reason="checked", attended=True)
    saas.acme.resend(delivery_ids[0])
    for _ in range(3):
        releases._step(replay.id)
        saas.work(after=1)
    releases._step(replay.id)
    assert sorted(saas.received()) == sorted(delivery_ids)
    assert saas.app.plans.show(replay.id).state == "done"


@on_sqlite_by_default
def test_dead_letter_can_be_resent_once_its_halted_replay_is_cancelled(saas):
    _, (delivery_id,) = dead(saas)
    selection = Selection(deliveries=(delivery_id,), allow_in_doubt=True)
    replay = saas.app.plans.create(selection, reason="fixed", start=True, attended=True)
    saas.app.pause(replay.id, reason="check")
    with pytest.raises(Conflict):
        saas.acme.resend(delivery_id)
    saas.app.cancel(replay.id, reason="not needed")
    saas.acme.resend(delivery_id)
    saas.work()
    assert saas.received() == [delivery_id]


@on_sqlite_by_default
def test_resends_and_recoveries_are_limited_per_tenant(saas):
    endpoint, (delivery_id,) = fail(saas, status=200, resend_limit="2/min", recover_limit="1/h")
    saas.acme.resend(delivery_id)
    saas.acme.send_example(endpoint)
    saas.acme.recover(endpoint, since="1h")
    for call in (partial(saas.acme.recover, endpoint, since="1h"), partial(saas.acme.resend, delivery_id)):
        with pytest.raises(RateLimited) as error:
            call()
    saas.zenith.send_example(saas.zenith.create(saas.hooks.url("/zenith")))
    saas.clock.advance(error.value.retry_after_s)
    saas.acme.resend(delivery_id)
    saas.work()
    assert len(saas.received("/acme")) == 3


def test_recover_sends_its_window_oldest_first_at_the_pace(saas):
    endpoint, (too_old,) = dead(saas, recover_pace="1/s")
    saas.clock.advance("1h")
    since = saas.clock.now
    saas.publish()
    saas.work()
    saas.hooks.answers["/acme"] = 500
    missed = [saas.publish().deliveries[0] for _ in range(3)]
    saas.publish("order.refunded")
    saas.clock.advance("1h")
    until = saas.clock.now
    saas.publish()
    saas.work()
    saas.hooks.answers.clear()
    saas.hooks.seen.clear()
    saas.acme.update(endpoint, event_types=["order.paid"])
    assert [saas.acme.recover(endpoint, since=since, until=until).replayed for _ in range(2)] == [3, 0]
    assert due_times(saas, missed) == [0, 1, 2]
    for _ in range(3):
        saas.work()
        saas.clock.advance(1)
    assert (saas.received(), saas.acme.delivery(too_old).status) == (missed, "failed")


@on_sqlite_by_default
def test_further_recoveries_continue_at_the_same_pace(saas, monkeypatch):
    monkeypatch.setattr(redelivery, "MAX_RECOVERED", 2)
    endpoint, delivery_ids = fail(saas, 5, policy=SLOW_RETRIES, recover_pace="1/s")
    results = [saas.acme.recover(endpoint, since="1h") for _ in range(4)]
    assert [(result.retried, result.more) for result in results] == [(2, True), (2, True), (1, False), (0, False)]
    assert due_times(saas, delivery_ids) == [0, 1, 2, 3, 4]
    saas.work(after=5)
    assert sorted(saas.received()) == sorted(delivery_ids)


@on_sqlite_by_default
def test_recover_covers_events_that_expired_while_disabled_and_its_own_retries(saas):
    saas.configure(policy=SLOW_RETRIES)
    endpoint = saas.acme.disable(saas.acme.create(saas.hooks.url("/acme")))
    (delivery_id,) = saas.publish().deliveries
    saas.work(after="20d")
    expired = saas.acme.delivery(delivery_id)
    assert (expired.status, expired.error is not None) == ("failed", True)
    saas.acme.enable(endpoint)
    saas.hooks.answers["/acme"] = 500
    assert saas.acme.recover(endpoint, since="30d").replayed == 1
    saas.work()
    saas.hooks.answers.clear()
    assert saas.acme.recover(endpoint, since="30d").retried == 1
    saas.work()
    assert (saas.received(), saas.acme.delivery(delivery_id).status) == ([delivery_id] * 2, "succeeded")


@on_sqlite_by_default
def test_interrupted_recovery_is_completed_by_repeating_it(saas, monkeypatch):
    endpoint, delivery_ids = dead(saas, 5, recover_pace="1/s")
    batches, append_audit = Counter(), redelivery.append_audit

    def fail_second_batch(*arguments):
        batches["started"] += 1
        if batches["started"] == 2:
            raise LedgerUnavailable("the connection was lost")
        append_audit(*arguments)

    monkeypatch.setattr(redelivery, "_BATCH_SIZE", 2)
    monkeypatch.setattr(redelivery, "append_audit", fail_second_batch)
    with pytest.raises(LedgerUnavailable):
        saas.acme.recover(endpoint, since="1h")
    assert saas.acme.recover(endpoint, since="1h").replayed == 3
    assert due_times(saas, delivery_ids) == [0, 1, 2, 3, 4]
    saas.work(after=5)
    assert sorted(saas.received()) == sorted(delivery_ids)
