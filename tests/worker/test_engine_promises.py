"""Promises of the contract that no other test shows by itself."""

import asyncio
import contextlib
import logging
import sqlite3
import time
from pathlib import Path
from typing import Any

import pytest
from tests.support.engine_support import (
    FAST,
    ONCE,
    SECRET,
    ReceivedRequest,
    Reply,
    assert_verified,
    attempt_outcomes,
    attempts,
    dead_letters,
    drain,
    inject_faulty_ledger,
    make_app,
    query,
    rig,
    running_worker,
    settings,
    show_delivery,
)
from tests.support.waiting import NEVER_S, until_async

from redrive import Conflict, Context, Redrive, Retry
from redrive.domain.outcome import INTERRUPTED, Category, Outcome, OutcomeKind
from redrive.domain.ports import Withdrawn
from redrive.errors import LedgerFull, LedgerReadOnly
from redrive.webhooks.signing import verify
from redrive.worker.settings import WorkerSettings

# --- identity outlives the row (contract 2.1) ------------------------------------------------------------------


@pytest.mark.promise("identity-tombstone")
def test_idempotency_key_still_deduplicates_after_its_delivery_is_purged(tmp_path: Path) -> None:
    """As after retention: every row of the delivery is gone, but for its ID and payload hash."""
    payloads: list[Any] = []
    with make_app(tmp_path) as app:

        @app.handler("job", policy=ONCE)
        async def job(context: Context, payload: Any) -> None:
            payloads.append(payload)

        first = app.enqueue("job", {"n": 1}, key="k")
        drain(app)
        with contextlib.closing(sqlite3.connect(app.ledger.path)) as conn:
            for (name,) in conn.execute("SELECT name FROM sqlite_master WHERE type = 'trigger'").fetchall():
                conn.execute(f"DROP TRIGGER {name}")
            for table in ("attempt", "delivery_state", "delivery"):
                assert conn.execute(f"DELETE FROM {table}").rowcount == 1
            conn.commit()
        duplicate = app.enqueue("job", {"n": 1}, key="k")
        assert (duplicate.delivery_id, duplicate.created) == (first.delivery_id, False)
        with pytest.raises(Conflict):
            app.enqueue("job", {"n": 2}, key="k")
        drain(app)
        assert payloads == [{"n": 1}]
        assert query(app, "SELECT count(*) FROM delivery") == [(0,)]


# --- attempts are written ahead (contract 2.5) -----------------------------------------------------------------


@pytest.mark.promise("attempt-written-ahead")
def test_attempt_is_committed_before_the_request_is_sent(tmp_path: Path) -> None:
    observed_states: list[Any] = []

    def respond(request: ReceivedRequest, number: int) -> Reply:
        with contextlib.closing(sqlite3.connect(tmp_path / "ledger.db")) as conn:
            text = "SELECT disposition, attempt, fence, leased_by IS NOT NULL FROM delivery_state"
            observed_states.append((request.headers["redrive-attempt"], *conn.execute(text).fetchone()))
        return 503 if number < 3 else 200

    with rig(tmp_path, respond) as (app, receiver):
        app.destinations.add("a", settings(receiver.url("/a"), secrets=()))
        app.publish("order.paid", 1, event_id=1)
        drain(app)
    assert observed_states == [(f"0.{n}", 1, n, n, 1) for n in (1, 2, 3)]


@pytest.mark.promise("attempt-not-written-not-sent", "ledger-read-only", "ledger-full")
@pytest.mark.parametrize("error", [LedgerFull("full"), LedgerReadOnly("read-only")], ids=lambda e: e.code)
@pytest.mark.full_except("ledger_read_only")
def test_nothing_is_sent_while_the_attempt_cannot_be_written(tmp_path: Path, error: Exception) -> None:
    with rig(tmp_path) as (app, receiver):
        app.destinations.add("a", settings(receiver.url("/a"), secrets=()))
        ledger = inject_faulty_ledger(app)
        ledger.refuse["claim"] = error
        delivery_id = app.publish("order.paid", 1, event_id=1).deliveries[0]

        async def main() -> None:
            async with running_worker(app):
                await until_async(lambda: ledger.refused.get("claim", 0) >= 3)
                assert receiver.connections == 0
                assert (show_delivery(app, delivery_id).disposition, show_delivery(app, delivery_id).attempt) == (
                    "waiting",
                    0,
                )
                del ledger.refuse["claim"]
                await until_async(lambda: show_delivery(app, delivery_id).disposition == "delivered")

        asyncio.run(main())
        assert len(receiver.got) == 1
        assert attempt_outcomes(app, delivery_id) == [("delivered", "ok")]
        assert_verified(app)


# --- a restart refunds nothing (contract 2.2) ------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.promise("budget-survives-restart")
def test_retry_budget_is_shared_across_worker_restarts(tmp_path: Path) -> None:
    """Each deploy executes once and is replaced, by an application that knows nothing but the ledger."""
    attempt_numbers: list[int] = []

    def job(context: Context, payload: Any) -> None:
        attempt_numbers.append(context.attempt)
        raise Retry

    def deploy(app: Redrive) -> None:
        async def main() -> None:
            before = len(attempt_numbers)
            async with running_worker(app):
                await until_async(lambda: len(attempt_numbers) > before or dead_letters(app))

        app.handler("job", policy=FAST)(job)
        asyncio.run(main())

    with make_app(tmp_path) as app:
        app.handler("job", policy=FAST)(job)
        delivery_id = app.enqueue("job", key=1).delivery_id
    for _ in range(FAST.max_attempts + 2):
        # One slot: what is in flight when the deploy ends is all that it ever charged.
        with make_app(
            tmp_path, init=False, worker=WorkerSettings(slots=1, threads=1, reap_s=0.05, poll_s=NEVER_S)
        ) as app:
            deploy(app)
    assert attempt_numbers == [1, 2, 3]
    with make_app(tmp_path, init=False) as app:
        assert (show_delivery(app, delivery_id).disposition, show_delivery(app, delivery_id).attempt) == ("dead", 3)
        assert [(dead_letter.cause, dead_letter.attempts) for dead_letter in dead_letters(app)] == [
            ("attempts_exhausted", 3)
        ]
        assert_verified(app)


# --- deferred and interrupted are the engine's alone (contract 2.9) --------------------------------------------

ENGINE_ONLY_OUTCOMES = [Outcome(OutcomeKind.DEFERRED, Category.OWN_FAULT), INTERRUPTED]


@pytest.mark.promise("deferred-engine-only")
@pytest.mark.parametrize("outcome", ENGINE_ONLY_OUTCOMES, ids=lambda outcome: outcome.kind.value)
@pytest.mark.parametrize("kind", ["async", "sync"])
@pytest.mark.full_except("async-deferred")
def test_handler_cannot_trigger_worker_internal_outcomes_by_returning_or_raising_them(
    tmp_path: Path, kind: str, outcome: Outcome
) -> None:
    def sync(context: Context, payload: Any) -> Any:
        if payload == "raise":
            raise Withdrawn
        return outcome

    async def asynchronous(context: Context, payload: Any) -> Any:
        return sync(context, payload)

    with make_app(tmp_path) as app:
        app.handler("job", policy=FAST)(sync if kind == "sync" else asynchronous)
        returned = app.enqueue("job", "return", key=1).delivery_id
        raised = app.enqueue("job", "raise", key=2).delivery_id
        drain(app)
        assert attempt_outcomes(app, returned) == [("delivered", "ok")]
        assert attempt_outcomes(app, raised) == [("retryable", "handler_error")] * FAST.max_attempts
        assert query(app, "SELECT count(*) FROM transition") == [(0,)]
        assert_verified(app)


# --- signatures and bodies -----------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.promise("signing-fresh-timestamp")
def test_each_attempt_is_signed_at_its_own_time_under_the_same_id(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("HOOK_SECRET", SECRET)
    with rig(tmp_path, lambda request, number: (503, {"Retry-After": "1"}, b"") if number == 1 else 200) as (
        app,
        receiver,
    ):
        app.destinations.add("a", settings(receiver.url("/a")))
        app.publish("order.paid", {"n": 1}, event_id=1)
        drain(app)
        first, second = receiver.got
    assert first.delivery == second.delivery
    times = [int(request.headers["webhook-timestamp"]) for request in (first, second)]
    assert times[1] > times[0]
    assert first.headers["webhook-signature"] != second.headers["webhook-signature"]
    for request, at in zip((first, second), times, strict=True):
        verify([SECRET], request.headers, request.body, now=at, tolerance_s=0)
    assert abs(times[1] - time.time()) < 30


@pytest.mark.promise("bodies-not-stored")
def test_response_bodies_and_headers_are_never_stored_or_logged(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.DEBUG)
    markers = (b"BODY-4111-1111", b"COOKIE-e5d1", b"HEADER-77ab")

    def respond(request: ReceivedRequest, number: int) -> Reply:
        headers = {"Set-Cookie": f"sid={markers[1].decode()}", "X-Debug": markers[2].decode()}
        return {1: (503, headers, markers[0]), 2: (502, headers, markers[0])}.get(number, (400, headers, markers[0]))

    with rig(tmp_path, respond) as (app, receiver):
        app.destinations.add("a", settings(receiver.url("/a"), secrets=()))
        delivery_id = app.publish("order.paid", 1, event_id=1).deliveries[0]
        drain(app)
        assert [attempt.status for attempt in attempts(app, delivery_id)] == [503, 502, 400]
        texts = [str(entry.as_dict()) for entry in app.operations.timeline(delivery_id)]
        files = [path.read_bytes() for path in tmp_path.rglob("*") if path.is_file()]
    for text in markers:
        assert not any(text in data for data in files)
        assert not any(text.decode() in output for output in [*texts, caplog.text])
