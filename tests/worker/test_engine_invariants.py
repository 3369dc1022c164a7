"""What a worker knows is not lost, what has started is not refunded, and nothing spins."""

import asyncio
import queue
import sqlite3
import threading
import time
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from tests.support.engine_support import (
    FAST,
    ManualClock,
    assert_verified,
    attempt_outcomes,
    drain,
    inject_faulty_ledger,
    make_app,
    query,
    rig,
    running_worker,
    settings,
    show_delivery,
)
from tests.support.fleet_support import burst
from tests.support.policies import full_policy
from tests.support.virtual_time import EPOCH_US, open_app, run, virtual_time
from tests.support.waiting import DEADLINE_S, NEVER_S, until_async
from tests.support.worker_time import LeaseClock, record_calls

from redrive import Context, Permanent, Policy, Retry, Unknown
from redrive.domain.delivery import AttemptCompletion, Lease
from redrive.domain.outcome import DELIVERED, INTERRUPTED, OWN_FAULT, Outcome
from redrive.domain.policy import OnUnknown
from redrive.domain.ports import LeaseGuard
from redrive.errors import LedgerBusy
from redrive.process.threads import Threads
from redrive.webhooks.compiled import CompiledDestination
from redrive.webhooks.handler import UnconfirmedDelivery
from redrive.webhooks.secrets import SecretUnavailable
from redrive.webhooks.sender.request import Timeouts
from redrive.worker.closer import OutcomeWriter
from redrive.worker.engine import Worker
from redrive.worker.heartbeat import lease_clock
from redrive.worker.jobs import JobHandler
from redrive.worker.settings import WorkerSettings

SHORT = WorkerSettings(slots=4, lease_s=0.2, reap_s=0.05, poll_s=0.05, drain_s=5)


# --- a known outcome --------------------------------------------------------------------------------------


@pytest.mark.slow
def test_lease_is_kept_until_the_attempts_outcome_is_committed(tmp_path: Path, clock: LeaseClock) -> None:
    """Another worker's reaper finds nothing to reap, though the outcome waits for four leases."""
    with (
        make_app(tmp_path, worker=SHORT, clock=clock) as app,
        make_app(tmp_path, init=False, worker=SHORT, clock=clock) as other_app,
    ):
        ledger = inject_faulty_ledger(app)

        @app.handler("job", policy=FAST)
        async def job(context: Context, payload: Any) -> None:
            raise Permanent("rejected")

        @other_app.handler("elsewhere")
        async def elsewhere(context: Context, payload: Any) -> None:
            pass

        ledger.refuse["close_attempts"] = LedgerBusy("busy")
        delivery_id = app.enqueue("job", key=1).delivery_id

        async def main() -> None:
            async with running_worker(app), running_worker(other_app):
                await until_async(lambda: ledger.refused.get("close_attempts"))
                await clock.wait(4 * SHORT.lease_s)
                assert show_delivery(app, delivery_id).disposition == "leased"
                del ledger.refuse["close_attempts"]
                await until_async(lambda: show_delivery(app, delivery_id).disposition == "dead")

        asyncio.run(main())
        assert attempt_outcomes(app, delivery_id) == [("permanent", "rejected")]
        assert_verified(app)


@pytest.mark.slow
def test_worker_keeps_its_jobs_leased_and_records_their_outcomes_once_the_database_is_writable_again(
    tmp_path: Path, clock: LeaseClock
) -> None:
    with make_app(tmp_path, worker=SHORT, clock=clock) as app:
        ledger = inject_faulty_ledger(app)

        @app.handler("job", policy=FAST)
        async def job(context: Context, payload: Any) -> None:
            ledger.refuse["extend_sync"] = LedgerBusy("busy")
            raise Permanent("rejected")

        ledger.refuse["close_attempts"] = LedgerBusy("busy")
        delivery_id = app.enqueue("job", key=1).delivery_id

        async def main() -> None:
            async with running_worker(app):
                await until_async(lambda: ledger.refused.get("close_attempts"))
                await clock.wait(3 * SHORT.lease_s)
                assert show_delivery(app, delivery_id).disposition == "leased"
                ledger.refuse.clear()
                await until_async(lambda: show_delivery(app, delivery_id).disposition == "dead")

        asyncio.run(main())
        assert attempt_outcomes(app, delivery_id) == [("permanent", "rejected")]


def test_outcome_writer_lists_outcomes_as_pending_until_they_commit() -> None:
    class Ledger:
        def __init__(self) -> None:
            self.commit = asyncio.Event()

        async def close_attempts(self, worker: int, closings: list[AttemptCompletion]) -> list[Any]:
            await self.commit.wait()
            return []

    async def main() -> None:
        ledger: Any = Ledger()
        closer = OutcomeWriter(ledger, 1, lambda: None)
        running = asyncio.create_task(closer.run())
        closer.add(AttemptCompletion(7, 3, 0, 1, 0, 0, DELIVERED, 0.0, 1))
        caught_up = asyncio.create_task(closer.wait_for_queued())
        for _ in range(5):
            await asyncio.sleep(0)
        assert [pending.key for pending in closer.pending_leases()] == [(7, 3, 0)]
        assert not caught_up.done()
        ledger.commit.set()
        async with asyncio.timeout(DEADLINE_S):
            await caught_up
        assert closer.pending_leases() == []
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)

    asyncio.run(main())


def test_crash_of_the_outcome_writer_stops_the_worker_with_its_error(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def broken(self: OutcomeWriter, batch: list[AttemptCompletion]) -> None:
        raise ZeroDivisionError

    monkeypatch.setattr(OutcomeWriter, "_close", broken)
    with make_app(tmp_path) as app:

        @app.handler("job")
        async def job(context: Context, payload: Any) -> None:
            pass

        app.enqueue("job", key=1)

        async def main() -> None:
            async with asyncio.timeout(DEADLINE_S):
                await app.work()

        with pytest.raises(ZeroDivisionError):
            asyncio.run(main())


# --- cancelled --------------------------------------------------------------------------------------------


def test_cancelled_worker_releases_leases_it_just_claimed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    payloads: list[int] = []
    with make_app(tmp_path) as app:

        @app.handler("job")
        async def job(context: Context, payload: Any) -> None:
            payloads.append(payload)

        for n in range(3):
            app.enqueue("job", n, key=n)
        granted = asyncio.Event()
        receive = Worker._receive

        async def slow(self: Worker, *args: Any) -> list[Lease]:
            leases = await receive(self, *args)
            granted.set()
            await until_async(lambda: self.is_stopping)
            return leases

        monkeypatch.setattr(Worker, "_receive", slow)

        async def main() -> None:
            task = asyncio.create_task(app.work())
            async with asyncio.timeout(DEADLINE_S):
                await granted.wait()
                task.cancel()
                with pytest.raises(asyncio.CancelledError):
                    await task

        asyncio.run(main())
        assert payloads == []
        assert query(app, "SELECT disposition, attempt, fence FROM delivery_state") == [(0, 0, 1)] * 3
        assert query(app, "SELECT count(*) FROM worker WHERE stopped_at IS NULL") == [(0,)]
        assert_verified(app)


def test_cancelled_worker_finishes_and_records_running_attempts(tmp_path: Path, drains: list[Any]) -> None:
    with make_app(tmp_path) as app:
        started = asyncio.Event()

        @app.handler("job")
        async def job(context: Context, payload: Any) -> None:
            started.set()
            await until_async(lambda: drains)

        delivery_id = app.enqueue("job", key=1).delivery_id

        async def main() -> None:
            task = asyncio.create_task(app.work())
            async with asyncio.timeout(DEADLINE_S):
                await started.wait()
                later = app.enqueue("job", key=2).delivery_id
                task.cancel()
                with pytest.raises(asyncio.CancelledError):
                    await task
            assert show_delivery(app, later).fence in (0, 1)

        asyncio.run(main())
        assert attempt_outcomes(app, delivery_id) == [("delivered", "ok")]
        assert query(app, "SELECT count(*) FROM delivery_state WHERE disposition = 1") == [(0,)]
        assert_verified(app)


# --- nothing that started is refunded -----------------------------------------------------------------------


@pytest.mark.parametrize("outcome", [OWN_FAULT, INTERRUPTED], ids=lambda outcome: str(outcome.kind))
@pytest.mark.parametrize("starts", [True, False])
@pytest.mark.full_except("True-deferred")
def test_requeued_job_uses_an_attempt_only_if_its_handler_had_started(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, outcome: Outcome, starts: bool
) -> None:
    async def execute(self: JobHandler, lease: Lease, guard: LeaseGuard) -> Outcome | None:
        if lease.fence > 1:
            return DELIVERED
        if starts:
            guard.start()
        return outcome

    monkeypatch.setattr(JobHandler, "execute", execute)
    with make_app(tmp_path) as app:

        @app.handler("job", policy=FAST)
        async def job(context: Context, payload: Any) -> None:
            pass

        delivery_id = app.enqueue("job", key=1).delivery_id
        drain(app)
        charged = [("retryable", "handler_error")] if starts else []
        assert attempt_outcomes(app, delivery_id) == [*charged, ("delivered", "ok")]


CONFIRM = full_policy(max_attempts=3, base="1ms", cap="5ms", on_unknown=OnUnknown.CONFIRM)


def test_webhook_retry_is_postponed_without_calling_the_confirm_callback_if_its_secret_is_unavailable(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    confirm_calls: list[int] = []
    ready = CompiledDestination.ready

    def failing_ready(self: CompiledDestination, now_us: int) -> Any:
        if receiver.got:
            raise SecretUnavailable("gone")
        return ready(self, now_us)

    monkeypatch.setattr(CompiledDestination, "ready", failing_ready)
    with rig(tmp_path, lambda request, number: 502) as (app, receiver):

        @app.confirm("ask")
        async def ask(sent: UnconfirmedDelivery) -> bool | None:
            confirm_calls.append(sent.attempt)
            return False

        app.destinations.add("a", settings(receiver.url("/a"), policy=CONFIRM, confirm="ask", secrets=()))
        delivery_id = app.publish("order.paid", {}, event_id=1).deliveries[0]

        async def main() -> None:
            async with running_worker(app):
                await until_async(lambda: show_delivery(app, delivery_id).deferrals)

        asyncio.run(main())
        assert confirm_calls == []
        assert attempt_outcomes(app, delivery_id) == [("unknown", "http_gateway")]


def test_webhook_uses_an_attempt_if_its_secret_becomes_unavailable_after_the_confirm_callback_ran(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    confirm_calls: list[int] = []
    ready = CompiledDestination.ready

    def failing_ready(self: CompiledDestination, now_us: int) -> Any:
        if confirm_calls:
            raise SecretUnavailable("gone")
        return ready(self, now_us)

    monkeypatch.setattr(CompiledDestination, "ready", failing_ready)
    with rig(tmp_path, lambda request, number: 502) as (app, receiver):

        @app.confirm("ask")
        async def ask(sent: UnconfirmedDelivery) -> bool | None:
            confirm_calls.append(sent.attempt)
            return False

        app.destinations.add("a", settings(receiver.url("/a"), policy=CONFIRM, confirm="ask", secrets=()))
        delivery_id = app.publish("order.paid", {}, event_id=1).deliveries[0]

        async def main() -> None:
            async with running_worker(app):
                await until_async(lambda: len(attempt_outcomes(app, delivery_id)) == 2)

        asyncio.run(main())
        assert confirm_calls == [2]
        assert attempt_outcomes(app, delivery_id) == [("unknown", "http_gateway"), ("retryable", "own_fault")]
        assert_verified(app)


def test_webhook_still_connecting_at_shutdown_uses_no_attempt(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    connecting = asyncio.Event()

    async def hanging_send(self: Any, request: Any) -> Any:
        connecting.set()
        await asyncio.sleep(NEVER_S)

    monkeypatch.setattr("redrive.webhooks.sender.sender.Sender.send", hanging_send)
    with rig(tmp_path) as (app, receiver):
        app.destinations.add("a", settings(receiver.url("/a"), secrets=()))
        delivery_id = app.publish("order.paid", {}, event_id=1).deliveries[0]

        async def main() -> None:
            async with running_worker(app):
                await connecting.wait()

        asyncio.run(main())
        assert (show_delivery(app, delivery_id).disposition, show_delivery(app, delivery_id).attempt) == ("waiting", 0)
        assert attempt_outcomes(app, delivery_id) == []
        assert_verified(app)


# --- confirm ------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("kind", ["async", "sync"])
def test_confirm_callback_that_checks_for_side_effects_is_subject_to_the_handler_timeout(
    tmp_path: Path, kind: str
) -> None:
    def sync(context: Context, payload: Any) -> bool:
        while context.holds_lease():  # until the timeout
            time.sleep(0.01)
        return True

    async def asynchronous(context: Context, payload: Any) -> bool:
        await asyncio.sleep(NEVER_S)
        return True

    with make_app(tmp_path) as app:

        @app.handler(
            "job",
            policy=Policy(max_attempts=2, base="1ms", cap="1ms"),
            timeout=0.1,
            unknown="confirm",
            confirm=sync if kind == "sync" else asynchronous,
        )
        async def job(context: Context, payload: Any) -> None:
            raise Unknown

        delivery_id = app.enqueue("job", key=1).delivery_id

        async def main() -> None:
            async with running_worker(app):
                await until_async(lambda: show_delivery(app, delivery_id).disposition == "dead")

        asyncio.run(main())
        assert attempt_outcomes(app, delivery_id) == [("unknown", "handler_error"), ("retryable", "confirm_failed")]


@pytest.mark.slow
def test_webhook_confirm_function_is_subject_to_the_total_timeout(tmp_path: Path) -> None:
    clock = ManualClock()
    with rig(tmp_path, lambda request, number: 502, clock=clock) as (app, receiver):

        @app.confirm("ask")
        async def ask(sent: UnconfirmedDelivery) -> bool | None:
            await asyncio.sleep(NEVER_S)
            return True

        destination = settings(receiver.url("/a"), policy=CONFIRM, confirm="ask", secrets=())
        app.destinations.add("a", destination)
        delivery_id = app.publish("order.paid", {}, event_id=1).deliveries[0]
        burst(app)
        # Shorten the timeout only now, so that the request itself has no deadline to miss.
        app.destinations.update("a", replace(destination, timeouts=Timeouts(total=0.1)))
        for _ in range(2):
            clock.advance(1)
            burst(app)
        assert attempt_outcomes(app, delivery_id) == [
            ("unknown", "http_gateway"),
            *[("retryable", "confirm_failed")] * 2,
        ]


@pytest.mark.slow
def test_job_enqueued_with_a_confirm_callback_is_not_rerun_by_a_deploy_that_removed_the_callback(
    tmp_path: Path, drains: list[Any]
) -> None:
    """A release that dropped ``unknown="confirm"`` does not run again what was promised to be asked about."""
    policy = full_policy(max_attempts=3, base="1ms", cap="1ms")
    calls: list[str] = []
    with make_app(tmp_path) as old, make_app(tmp_path, init=False) as new, make_app(tmp_path, init=False) as last:

        @old.handler("job", policy=policy, unknown="confirm", confirm=lambda context, payload: True)
        async def first(context: Context, payload: Any) -> None:
            stop.set()
            await until_async(lambda: drains)  # so that this worker does not claim the retry
            raise Unknown

        @new.handler("job", policy=policy)
        async def second(context: Context, payload: Any) -> None:
            calls.append("new")

        @last.handler("job", policy=policy, confirm=lambda context, payload: True)
        async def third(context: Context, payload: Any) -> None:
            calls.append("last")

        stop = asyncio.Event()
        delivery_id = old.enqueue("job", key=1, delay=0).delivery_id

        async def once() -> None:
            async with running_worker(old) as stop_worker:
                await stop.wait()
                stop_worker.set()

        asyncio.run(once())

        async def deferred() -> None:
            async with running_worker(new):
                await until_async(
                    lambda: (
                        show_delivery(new, delivery_id).deferrals
                        or show_delivery(new, delivery_id).disposition == "delivered"
                    )
                )

        asyncio.run(deferred())
        assert show_delivery(new, delivery_id).disposition == "waiting"
        drain(last)
        assert calls == []
        assert attempt_outcomes(last, delivery_id)[-1] == ("delivered", "confirmed")
        assert_verified(last)


def test_dead_letter_is_not_marked_as_possibly_applied_after_a_check_found_no_side_effect(tmp_path: Path) -> None:
    with make_app(tmp_path) as app:

        @app.handler(
            "job",
            policy=Policy(max_attempts=2, base="1ms", cap="1ms"),
            unknown="confirm",
            confirm=lambda context, payload: False,
        )
        async def job(context: Context, payload: Any) -> None:
            raise Unknown if context.attempt == 1 else Retry

        app.enqueue("job", key=1)
        drain(app)
        (dead_letter,) = app.operations.dead_letters().items
        assert (dead_letter.cause, dead_letter.ambiguous) == ("attempts_exhausted", False)
        assert_verified(app)


# --- waiting, threads, clocks ---------------------------------------------------------------------------------


def test_delivery_past_its_max_age_does_not_cause_a_busy_claim_loop(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    reserves: list[str] = []
    make_app(tmp_path, clock=lambda: EPOCH_US).close()
    with (
        virtual_time(monkeypatch, seed=1) as loop,
        open_app(loop, f"sqlite:///{tmp_path / 'ledger.db'}", worker=WorkerSettings(reap_s=60)) as app,
    ):

        @app.handler("job", policy=Policy(max_age="1ms"))
        async def job(context: Context, payload: Any) -> None:
            raise AssertionError

        app.enqueue("job", key=1)
        app.ledger.writer.on_commit.append(lambda point: reserves.append(point) if point == "reserve" else None)

        async def main() -> None:
            await asyncio.sleep(0.05)
            async with running_worker(app):
                await asyncio.sleep(0.5)

        run(loop, main())
        assert 1 <= len(reserves) <= 25


def test_closing_the_thread_pool_does_not_hang_when_its_queue_empties_concurrently(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    threads = Threads(1, "test")

    class Emptied(queue.SimpleQueue[Any]):
        """Says that it has something, as it did a moment ago."""

        def empty(self) -> bool:
            return False

    threads._queue = Emptied()
    closing_thread = threading.Thread(target=threads.close, daemon=True)
    closing_thread.start()
    closing_thread.join(DEADLINE_S)
    assert not closing_thread.is_alive()


def test_lease_clock_advances_while_the_host_is_suspended() -> None:
    clock = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)  # where there is no such clock, it cannot be told
    before = time.clock_gettime(clock)
    assert before <= lease_clock() <= time.clock_gettime(clock)


def test_outcome_is_still_recorded_after_the_database_was_locked_for_longer_than_the_lease(
    tmp_path: Path, clock: LeaseClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    with make_app(tmp_path, worker=SHORT, clock=clock) as app:
        ledger = inject_faulty_ledger(app)
        running, locked = asyncio.Event(), asyncio.Event()
        reaps = record_calls(monkeypatch, OutcomeWriter, "wait_for_queued")

        @app.handler("job", policy=FAST)
        async def job(context: Context, payload: Any) -> None:
            running.set()
            await locked.wait()
            raise Permanent("rejected")

        delivery_id = app.enqueue("job", key=1).delivery_id

        async def main() -> None:
            async with running_worker(app):
                await until_async(running.is_set)
                lock_holder = sqlite3.connect(app.ledger.path, isolation_level=None)
                lock_holder.execute("BEGIN IMMEDIATE")
                locked.set()
                await until_async(lambda: "close_attempts" in ledger.calls)
                clock.advance(3 * SHORT.lease_s)
                await until_async(lambda: reaps)  # the reaper has seen the expired lease
                lock_holder.execute("COMMIT")
                lock_holder.close()
                await until_async(lambda: show_delivery(app, delivery_id).disposition == "dead")

        asyncio.run(main())
        assert attempt_outcomes(app, delivery_id) == [("permanent", "rejected")]
