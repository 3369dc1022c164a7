"""Counting and dismissing missed events, and the reasons that a request leaves some unsent."""

import pytest
from tests.support.endpoints_rig import CUSTOMER

from redrive import Conflict
from redrive.endpoints import missed_events
from redrive.operations.replays.preview import Selection
from redrive.types import EndpointWait, MissedCounts

pytestmark = [pytest.mark.slow, pytest.mark.promise("endpoint-resume")]


def fail(saas, count, status=500, **options):
    saas.hooks.answers["/a"] = status
    delivery_ids = [saas.publish(**options).deliveries[0] for _ in range(count)]
    saas.work()
    saas.hooks.answers.clear()
    saas.hooks.seen.clear()
    return delivery_ids


def create(saas, **policy):
    saas.configure(policy=policy or {"max_attempts": 1})
    return saas.acme.create(saas.hooks.url("/a"))


def test_results_give_the_reason_for_each_event_that_is_not_sent(saas):
    endpoint = create(saas)
    halted, corrected, closed, missed = fail(saas, 4)
    (head,) = fail(saas, 1, sequence="a")
    saas.publish(sequence="a")
    replay = saas.app.plans.create(Selection(deliveries=(halted, head), allow_in_doubt=True), reason="x", start=True)
    saas.app.pause(replay.id, reason="check")
    saas.app.cancel([closed], dead=True, reason="mistake")
    correction = saas.app.correct(corrected, {"order": 0}, reason="typo", allow_in_doubt=True)
    saas.work()
    assert saas.acme.get(endpoint).missed == MissedCounts(failed=1, retrying=0, held=2, more=False)
    assert saas.acme.delivery(corrected).corrected_by == correction.id
    for delivery_id, obstacle in ((halted, "held"), (corrected, "corrected"), (closed, "closed")):
        assert saas.acme.delivery(delivery_id).obstacle == obstacle
        with pytest.raises(Conflict):
            saas.acme.resend(delivery_id)

    resumed = saas.acme.resume(endpoint, actor=CUSTOMER)
    assert (resumed.replayed, resumed.rescheduled, resumed.left_out) == (1, 0, {"held": 2, "blocked": 1})
    recovered = saas.acme.recover(endpoint, since="1h", actor=CUSTOMER)
    assert recovered.left_out == {"held": 2, "blocked": 1, "corrected": 1, "closed": 1, "queued": 1}
    saas.work(after=1)
    assert saas.received() == [correction.id, missed]


@pytest.mark.full_except("sqlite")
def test_results_give_the_end_of_a_retry_after(saas):
    endpoint = create(saas, max_attempts=5)
    saas.hooks.act = lambda headers, body: {"retry-after": "600"}
    (delivery_id,) = fail(saas, 1, 429)
    wait = saas.acme.resume(endpoint).wait
    assert (wait.code, round((wait.until_at - saas.clock()) / 60e6)) == ("throttled", 10)
    assert saas.acme.resend(delivery_id).wait == saas.acme.recover(endpoint, since="1h").wait == wait
    saas.app.pause(tenant="acme", reason="incident")
    assert saas.acme.resume(endpoint).wait == EndpointWait("paused", None)


@pytest.mark.full_except("sqlite")
def test_dismissal_covers_only_earlier_failures_and_deletes_nothing(saas):
    endpoint = create(saas)
    dismissed = fail(saas, 2)
    blocking = fail(saas, 1, sequence="a")
    assert saas.acme.dismiss(endpoint, actor=CUSTOMER) == 2
    saas.clock.advance(1)
    later = fail(saas, 1)
    assert saas.acme.get(endpoint).missed.failed == saas.acme.resume(endpoint).replayed == 2
    saas.work(after=1)
    assert sorted(saas.received()) == sorted(blocking + later)
    assert saas.acme.recover(endpoint, since="1h").replayed == len(dismissed)


def test_list_counts_each_endpoints_events_with_the_same_statements(saas, monkeypatch):
    create(saas)
    saas.acme.create(saas.hooks.url("/a"), event_types=["order.refunded"])
    saas.acme.create(saas.hooks.url("/b"))
    saas.zenith.create(saas.hooks.url("/a"))
    fail(saas, 1, tenant="zenith")
    fail(saas, 2)
    fail(saas, 1, event_type="order.refunded")
    statements, read_sql = [], missed_events.sql
    monkeypatch.setattr(missed_events, "sql", lambda name: statements.append(name) or read_sql(name))
    monkeypatch.setattr(missed_events, "_MAX_COUNTED", 2)
    counts = sorted((endpoint.missed.failed, endpoint.missed.more) for endpoint in saas.acme.list())
    assert counts == [(0, False), (1, False), (2, True)]
    assert len(statements) == len(set(statements))


@pytest.mark.full_except("sqlite")
def test_new_url_gets_the_events_behind_an_open_breaker_oldest_first(saas):
    endpoint = create(saas, base="2h", floor="2h", cap="5h")
    delivery_ids = fail(saas, 55)
    saas.clock.advance(3)  # the breaker waits for every worker's report
    fail(saas, 1)
    saas.publish()
    assert "breaker_open" in [blocker.code for blocker in saas.acme.blockers(endpoint)]
    saas.configure(recover_pace="1/m")
    saas.acme.update(endpoint, url=saas.hooks.url("/new"))
    saas.work(after=1)
    assert saas.received() == delivery_ids[:1]
    saas.work(after="1m")
    assert saas.received() == delivery_ids[:2]
    assert saas.acme.get(endpoint).missed.retrying == 0
