"""An import stores the other messages of a batch, and names the one that stops it."""

import secrets

import pytest
import redis
from tests.support.cli_rig import ok, run
from tests.support.import_rig import configure, import_letters

from redrive import Redrive
from redrive.brokers.broker import ReceivedMessage
from redrive.brokers.dead_letters import formats, importer
from redrive.domain.message import QueueMessage
from redrive.errors import InvalidInput


@pytest.fixture
def fail_jobs(tmp_path, monkeypatch, redis_url):
    """Return a function that stores three failed BullMQ jobs. The job ``odd`` gets the given fields."""
    monkeypatch.chdir(tmp_path)
    queue = secrets.token_hex(4)
    configure(orders={"kind": "bullmq", "url": redis_url, "queue": queue})
    with Redrive() as app:
        app.init()

    def store(**odd_fields):
        with redis.Redis.from_url(redis_url) as client:
            for at, job_id in enumerate(("first", "odd", "last"), 1_700_000_000_000):
                fields = {"name": "charge", "data": "{}", "opts": "{}", "timestamp": at, "finishedOn": at}
                client.hset(f"bull:{queue}:{job_id}", mapping=fields | (odd_fields if job_id == "odd" else {}))
                client.zadd(f"bull:{queue}:failed", {job_id: at})

    return store


def assert_import_stops_at_the_odd_job():
    assert "job odd " in run("dead", "import", "orders", "-o", "json").error["message"]
    with Redrive() as app:
        assert {letter.key for letter in app.operations.dead_letters().items} == {"first", "last"}


def nested(depth):
    return '{"backoff":' + "[" * depth + "]" * depth + "}"


@pytest.mark.slow
def test_oversized_job_is_named(fail_jobs, monkeypatch):
    monkeypatch.setattr(formats, "MAX_BODY", 5)
    fail_jobs(data='"too large"')
    assert_import_stops_at_the_odd_job()


@pytest.mark.slow
def test_job_that_fails_to_store_is_named(fail_jobs, monkeypatch):
    store = importer.store

    def refuse_odd(tx, now, ledger, source, dead_letters, actor):
        if any(letter.key == "odd" for letter in dead_letters):
            raise OverflowError
        return store(tx, now, ledger, source, dead_letters, actor)

    monkeypatch.setattr(importer, "store", refuse_odd)
    fail_jobs()
    assert_import_stops_at_the_odd_job()


@pytest.mark.slow
@pytest.mark.parametrize("depth", [400, 900, 5000, 100_000])
def test_deeply_nested_options_do_not_stop_a_peek_or_an_import(fail_jobs, depth):
    fail_jobs(opts=nested(depth), data=nested(depth), stacktrace=nested(depth))
    assert len(ok("dead", "peek", "orders", "-o", "jsonl").lines) == 3
    assert import_letters()["imported"] == 3


@pytest.mark.parametrize(
    ("message_id", "headers", "name"),
    [("m-1", {}, "message m-1"), (None, {"task": "charge", "id": "t-1"}, "task t-1"), (None, {}, "SHA-256 e3b0c442")],
)
def test_message_with_unstorable_headers_is_named(message_id, headers, name):
    received = ReceivedMessage(QueueMessage(b"", {**headers, "note": "\ud800"}), message_id)
    with pytest.raises(InvalidInput, match=name):
        formats.read("rabbitmq", received)
