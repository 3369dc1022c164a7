"""``priority``, ``if_pending`` and ``debounce`` for a service's jobs, through the public SQL functions."""

import json
from typing import NamedTuple

import psycopg
import pytest
from tests.support.endpoints_rig import add_internal, concurrently, saas_rig
from tests.support.identity_reference import reference_id

from redrive.domain.limits import Gate, GateKind
from redrive.domain.units import HOUR, MINUTE

pytestmark = pytest.mark.slow


class Publication(NamedTuple):
    event_id: str
    decided: str
    deliveries: list[str]


class Shop:
    """An application that publishes in SQL, on the real clock."""

    def __init__(self, saas, conn):
        self.saas, self.conn, self.app = saas, conn, saas.app

    def publish(self, options="", payload=1, event_type="jobs.index", tenant="acme", key="page-9", conn=None):
        call = f"redrive.publish(%s, %s, %s, tenant => %s, destination => 'jobs'{options and ', '}{options})"
        params = (event_type, json.dumps(payload), json.dumps(key), tenant)
        return Publication(
            *(conn or self.conn).execute(f"SELECT event_id, decided, deliveries FROM {call}", params).fetchone()
        )

    def rejection(self, *arguments, **options):
        with pytest.raises(psycopg.Error) as caught, self.conn.transaction():
            self.publish(*arguments, **options)
        return caught.value.sqlstate

    def show(self, publication):
        return self.app.operations.show(publication.deliveries[0])

    def work(self, after=0):
        """Run the jobs that are due, and return the payloads of all requests so far."""
        (now,) = self.conn.execute("SELECT redrive.clock_us()").fetchone()
        self.saas.clock.advance_to(max(now, self.saas.clock()))
        self.saas.work(after)
        return [json.loads(body)["data"] for _, _, body in self.saas.hooks.seen]


@pytest.fixture
def shop(database, monkeypatch):
    with saas_rig(database, monkeypatch) as saas, psycopg.connect(database, autocommit=True) as conn:
        add_internal(saas)
        yield Shop(saas, conn)


@pytest.mark.promise("services-pending")
def test_key_matches_only_a_pending_job(shop):
    first, merged = shop.publish("if_pending => 'keep'"), shop.publish("if_pending => 'keep'")
    assert (first.decided, merged) == ("created", first._replace(decided="duplicate"))
    assert shop.rejection("if_pending => 'keep'", payload=2) == "RD100"
    assert shop.publish("if_pending => 'keep'", payload=3, tenant="zenith").decided == "created"
    assert sorted(shop.work()) == [1, 3]
    later = shop.publish("if_pending => 'keep'", payload=2)
    assert (later.decided, later.event_id != first.event_id) == ("created", True)
    assert shop.work()[2:] == [2]


@pytest.mark.promise("key-spellings")
def test_pending_key_has_one_job_for_both_spellings_also_under_a_legacy_id(shop):
    first = shop.publish("if_pending => 'keep'", key=9)
    assert shop.publish("if_pending => 'keep'", key="9") == first._replace(decided="duplicate")
    shop.conn.execute("UPDATE redrive.ledger SET legacy_seq = 1")
    shop.conn.execute("UPDATE redrive.pending_key SET key_id = %s", (reference_id("event", ("acme", ("9",))),))
    for key in (9, "9"):
        assert shop.publish("if_pending => 'keep'", key=key) == first._replace(decided="duplicate")


def test_replacement_keeps_the_due_time_and_the_remaining_budget(shop):
    shop.saas.hooks.answers["/jobs"] = 500
    first = shop.publish("if_pending => 'replace'")
    shop.work()
    before, second = shop.show(first), shop.publish("if_pending => 'replace'", payload=2)
    after = shop.show(second)
    assert (second.decided, shop.show(first).disposition) == ("created", "cancelled")
    assert (after.max_attempts, after.deadline_at) == (before.max_attempts - 1, before.deadline_at)
    shop.saas.hooks.answers["/jobs"] = 204
    assert shop.work(after=600) == [1, 2]


@pytest.mark.promise("services-pending")
@pytest.mark.parametrize("option", ["if_pending => 'keep'", "if_pending => 'reschedule'", "debounce => '0'"])
def test_change_after_an_attempt_reaches_a_service_that_deduplicates(shop, option):
    shop.saas.hooks.answers["/jobs"] = 500
    first = shop.publish(f"{option}, priority => 1, sequence => 'a'")
    shop.publish("sequence => 'a'", payload=2, key="later")
    shop.work()
    second = shop.publish(option if "keep" in option else f"{option}, priority => 1")
    before, after = shop.show(first), shop.show(second)
    assert (second.decided, before.disposition, after.priority, after.sequence) == ("created", "cancelled", 1, "a")
    assert after.max_attempts == before.max_attempts - 1
    shop.saas.hooks.answers["/jobs"] = 204
    assert shop.work(after=600) == [1, 1, 2]
    assert len({headers["webhook-id"] for _, headers, _ in shop.saas.hooks.seen}) == 3


def test_debounce_postpones_up_to_max_wait_and_reschedule_moves_the_job(shop):
    first = shop.publish("debounce => '1 minute'")
    due_at = shop.show(first).available_at
    assert shop.publish("debounce => '10 minutes'").decided == "duplicate"
    assert 9 * MINUTE <= shop.show(first).available_at - due_at < 10 * MINUTE
    shop.publish("debounce => '2 hours', max_wait => '2 hours'")
    assert shop.show(first).available_at - due_at <= 2 * HOUR - MINUTE
    assert shop.work() == []
    shop.publish("if_pending => 'reschedule'", payload=2)
    assert shop.work() == [2]


def test_job_of_another_type_is_never_replaced(shop):
    first = shop.publish("if_pending => 'replace'")
    assert shop.rejection("if_pending => 'replace'", payload=2, event_type="jobs.mail") == "RD100"
    assert shop.show(first).disposition == "waiting"


def test_full_queue_refuses_a_new_job_but_not_a_replacement(shop):
    shop.app.limits.set(Gate(GateKind.TENANT, "acme"), max_waiting=1)
    with shop.conn.transaction():
        shop.publish("if_pending => 'replace'")
        assert shop.rejection("if_pending => 'replace'", key="other") == "RD101"
        assert shop.publish("if_pending => 'replace'", payload=2).decided == "created"
    assert shop.work() == [2]


def test_cancel_finds_the_pending_job_by_its_key(shop):
    shop.publish("debounce => '1 minute'")
    shop.publish("debounce => '1 minute'", payload=2)
    assert shop.conn.execute("""SELECT cancelled FROM redrive.cancel('acme', '"page-9"')""").fetchone() == (1,)
    assert shop.publish("if_pending => 'keep'", payload=3).decided == "created"
    assert shop.work(after=600) == [3]


def test_replacement_stays_in_its_sequence(shop):
    shop.publish("sequence => 's', delay => '1 minute'", payload=0, key="head")
    shop.publish("sequence => 's', if_pending => 'replace'")
    shop.publish("if_pending => 'replace'", payload=2)
    assert shop.work() == []
    assert shop.work(after=61) == [0, 2]


def test_higher_priority_runs_first(shop):
    shop.app.limits.set(Gate(GateKind.HANDLER, "http/jobs.index"), concurrency=1)
    for priority in (3, 2, 0):
        shop.publish(f"priority => {priority}", payload=priority, key=priority)
    assert shop.work() == [0, 2, 3]


def test_batch_mixes_merged_and_plain_jobs(shop):
    job = {"event_type": "jobs.index", "tenant": "acme", "destination": "jobs"}
    items = [
        job | {"event_id": "a", "payload": 1, "debounce": 5},
        job | {"event_id": "b", "payload": "plain", "priority": 1},
        job | {"event_id": "a", "payload": 2, "debounce": "5 seconds"},
        job | {"event_id": "a", "payload": 2, "if_pending": "keep"},
    ]
    rows = shop.conn.execute("SELECT n, decided FROM redrive.publish_many(%s)", (json.dumps(items),)).fetchall()
    assert rows == [(1, "created"), (2, "created"), (3, "created"), (4, "duplicate")]
    assert sorted(shop.work(after=10), key=str) == [2, "plain"]


@pytest.mark.critical
def test_concurrent_producers_leave_one_pending_job(shop, database):
    def publish(payload):
        with psycopg.connect(database) as conn:
            return shop.publish("debounce => '1 minute'", payload=payload, conn=conn).decided

    assert concurrently(*(lambda payload=payload: publish(payload) for payload in range(6))) == ["created"] * 6
    assert len(shop.work(after=600)) == 1


def test_invalid_options_are_refused(shop):
    invalid = (
        "priority => 4",
        "if_pending => 'merge'",
        "max_wait => '1 minute'",
        "debounce => '-1 second'",
        "debounce => '1 minute', delay => '1 minute'",
        "debounce => '1 minute', if_pending => 'keep'",
        "debounce => '1 minute', max_wait => '1 second'",
    )
    for options in invalid:
        with pytest.raises(psycopg.errors.InvalidParameterValue):
            shop.publish(options)
    with pytest.raises(psycopg.errors.InvalidParameterValue, match="only to jobs"):
        shop.conn.execute("SELECT redrive.publish('order.paid', '1', '1', if_pending => 'keep')")
