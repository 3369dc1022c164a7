"""What a handler returns or raises, and what becomes of the delivery."""

import asyncio
import functools
import threading
import time
from pathlib import Path
from typing import Any

import pytest
from tests.support.engine_support import (
    FAST,
    ONCE,
    assert_verified,
    attempt_outcomes,
    attempts,
    dead_letters,
    drain,
    make_app,
    query,
    running_worker,
    show_delivery,
)
from tests.support.waiting import NEVER_S, until_async
from tests.support.worker_time import freeze_monotonic

from redrive import Context, NoOp, Permanent, Policy, Redrive, Retry, Snooze, Unknown
from redrive.errors import ConfigError
from redrive.worker import jobs as job_runner
from redrive.worker import outcomes as job_outcomes
from redrive.worker.settings import WorkerSettings


def outcome_of(folder: Path, function: Any, policy: Policy = ONCE, **options: Any) -> tuple[str, list[tuple[str, str]]]:
    """How one delivery ended: its disposition and its attempts."""
    with make_app(folder) as app:
        app.handler("job", policy=policy, **options)(function)
        job = app.enqueue("job", {"n": 1}, key=1)
        drain(app)
        assert_verified(app)
        return show_delivery(app, job.delivery_id).disposition, attempt_outcomes(app, job.delivery_id)


def raising_handler(kind: str, error: BaseException | type[BaseException]) -> Any:
    if kind == "sync":

        def sync(context: Context, payload: Any) -> None:
            raise error

        return sync

    async def asynchronous(context: Context, payload: Any) -> None:
        raise error

    return asynchronous


async_and_sync = pytest.mark.parametrize("kind", ["async", "sync"])


@pytest.mark.promise("worker-sync-in-threads", "job-async-and-sync")
def test_async_and_sync_handlers_receive_the_payload(tmp_path: Path) -> None:
    received: dict[str, Any] = {}
    with make_app(tmp_path) as app:

        @app.handler("a")
        async def a(context: Context, payload: Any) -> None:
            received["a"] = (payload, threading.current_thread() is threading.main_thread())

        @app.handler("s")
        def s(context: Context, payload: Any) -> None:
            received["s"] = (payload, threading.current_thread() is threading.main_thread())

        payload = {"text": "grüße\u0000", "n": [1, 2.5, None, True]}
        jobs = [app.enqueue(name, payload, key=1) for name in ("a", "s")]
        drain(app)
        assert received == {"a": (payload, True), "s": (payload, False)}
        assert [show_delivery(app, job.delivery_id).disposition for job in jobs] == ["delivered", "delivered"]
        assert_verified(app)


@pytest.mark.promise("outcome-total", "job-signals", "job-other-exceptions")
@async_and_sync
@pytest.mark.parametrize(
    ("error", "final_state", "attempt"),
    [
        (NoOp, "no_op", ("no_op", "nothing_to_do")),
        (Permanent("policy"), "dead", ("permanent", "policy")),
        (Permanent, "dead", ("permanent", "rejected")),
        (Retry, "dead", ("retryable", "retry_requested")),
        (Unknown, "dead", ("unknown", "handler_error")),
        (ValueError("secret data"), "dead", ("retryable", "handler_error")),
        (StopIteration(), "dead", ("retryable", "handler_error")),
        (TimeoutError(), "dead", ("retryable", "handler_error")),
    ],
    ids=lambda value: (
        getattr(value, "__name__", None) or (type(value).__name__ if isinstance(value, Exception) else "")
    ),
)
@pytest.mark.full_except("Permanent--0-async")
def test_exceptions_that_handlers_raise_to_signal_an_outcome_are_recorded_as_that_outcome(
    tmp_path: Path, kind: str, error: Any, final_state: str, attempt: tuple[str, str]
) -> None:
    assert outcome_of(tmp_path, raising_handler(kind, error)) == (final_state, [attempt])


def test_unknown_outcome_inside_a_task_group_is_held_instead_of_retried(tmp_path: Path) -> None:
    async def charge() -> None:
        raise TimeoutError

    async def pay(context: Context, payload: Any) -> None:
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(charge())

    ending = outcome_of(tmp_path, pay, FAST, outcomes={TimeoutError: Unknown()}, unknown="hold")
    assert ending == ("dead", [("unknown", "handler_error")])


@pytest.mark.parametrize(
    ("members", "outcomes", "retry_on", "expected"),
    [
        ([ValueError(), Permanent(), ExceptionGroup("inner", [Unknown()])], {}, None, Unknown()),
        ([TimeoutError()], {Exception: Permanent(), TimeoutError: Unknown()}, None, Unknown()),
        ([Unknown()], {}, ["ExceptionGroup"], Unknown()),
        ([ValueError(), Permanent("gone")], {}, None, Permanent("gone")),
        ([Snooze(5)], {}, None, Snooze(5)),
        ([Snooze(5), Retry(9)], {}, None, Retry(9)),
        ([Snooze(5), ValueError()], {}, None, ValueError()),
        ([NoOp()], {}, None, ValueError()),
        ([KeyError()], {KeyError: NoOp()}, None, ValueError()),
        ([KeyError(), OSError()], {Exception: NoOp(), OSError: Retry(9)}, None, Retry(9)),
        ([ConnectionResetError()], {}, ["ConnectionError"], ValueError()),
        ([ConnectionError(), KeyError()], {}, ["ConnectionError"], Permanent("handler_error")),
        ([KeyError()], {}, ["ExceptionGroup"], ValueError()),
        ([KeyError()], {ExceptionGroup: Retry(9)}, None, Retry(9)),
    ],
)
def test_most_cautious_member_of_an_exception_group_decides(
    members: list[Exception], outcomes: Any, retry_on: list[str] | None, expected: Exception
) -> None:
    for ordered in (members, members[::-1]):
        signal = job_outcomes.signal_for(ExceptionGroup("tasks", ordered), outcomes, retry_on)
        assert job_outcomes.outcome_of(signal) == job_outcomes.outcome_of(expected)


@pytest.mark.parametrize("outcomes", [[(TimeoutError, Unknown())], {TimeoutError, Unknown()}], ids=["pairs", "set"])
def test_outcomes_that_are_not_a_dictionary_are_rejected(outcomes: Any) -> None:
    with pytest.raises(ConfigError, match="outcomes"):
        Redrive().handler("job", outcomes=outcomes)(lambda context, payload: None)
    with pytest.raises(ConfigError, match="outcomes"):
        Redrive(task_defaults={"outcomes": outcomes})


@pytest.mark.promise("outcome-total", "worker-raising-row")
@async_and_sync
@pytest.mark.parametrize("error", [SystemExit(3), GeneratorExit(), asyncio.CancelledError()], ids=repr)
def test_base_exception_fails_the_attempt_without_stopping_the_worker(
    tmp_path: Path, kind: str, error: BaseException
) -> None:
    with make_app(tmp_path) as app:
        app.handler("bad", policy=FAST)(raising_handler(kind, error))

        @app.handler("good")
        async def good(context: Context, payload: Any) -> None:
            pass

        bad = app.enqueue("bad", key=1)
        good_jobs = [app.enqueue("good", key=n) for n in range(5)]
        drain(app)
        assert attempt_outcomes(app, bad.delivery_id) == [("retryable", "handler_error")] * 3
        assert all(show_delivery(app, job.delivery_id).disposition == "delivered" for job in good_jobs)
        assert_verified(app)


@pytest.mark.promise("outcome-total", "job-signals")
@pytest.mark.parametrize(
    "value", [0, False, "no", {"status": "failed"}, object()], ids=lambda value: type(value).__name__
)
@pytest.mark.full_except("int")
def test_job_succeeds_whatever_value_its_handler_returns(tmp_path: Path, value: object) -> None:
    assert outcome_of(tmp_path, lambda context, payload: value) == ("delivered", [("delivered", "ok")])


@pytest.mark.promise("job-async-and-sync")
def test_coroutine_returned_by_a_sync_handler_is_awaited(tmp_path: Path) -> None:
    calls: list[Any] = []

    async def real(extra: str, context: Context, payload: Any) -> None:
        await asyncio.sleep(0)
        calls.append((extra, payload))

    class Callable:
        async def __call__(self, context: Context, payload: Any) -> None:
            calls.append("object")

    def wrapped(context: Context, payload: Any) -> Any:
        return real("wrapped", context, payload)

    with make_app(tmp_path) as app:
        app.handler("partial")(functools.partial(real, "partial"))
        app.handler("wrapped")(wrapped)
        app.handler("object")(Callable())
        for name in ("partial", "wrapped", "object"):
            app.enqueue(name, 7, key=1)
        drain(app)
    assert sorted(map(str, calls)) == ["('partial', 7)", "('wrapped', 7)", "object"]


def test_exception_in_a_coroutine_returned_by_a_handler_fails_the_job(tmp_path: Path) -> None:
    def wrapped(context: Context, payload: Any) -> Any:
        return raising_handler("async", Permanent("gone"))(context, payload)

    assert outcome_of(tmp_path, wrapped) == ("dead", [("permanent", "gone")])


@pytest.mark.promise("job-async-and-sync")
def test_generator_function_is_rejected_as_a_handler(tmp_path: Path) -> None:
    def generator(context: Context, payload: Any) -> Any:
        yield

    async def async_generator(context: Context, payload: Any) -> Any:
        yield

    with make_app(tmp_path, init=False) as app:
        for function in (generator, async_generator, "not a function"):
            with pytest.raises(ConfigError) as caught:
                app.handler("job")(function)  # type: ignore[type-var]
            assert caught.value.param == "handler"
        assert app.handlers == ("webhook",)


@pytest.mark.promise("retry-not-early", "job-signals")
@async_and_sync
@pytest.mark.full_except("sync")
def test_job_is_not_retried_before_its_retry_after_delay(tmp_path: Path, kind: str) -> None:
    with make_app(tmp_path, random=lambda: 0.0) as app:
        calls: list[float] = []

        def sync(context: Context, payload: Any) -> None:
            calls.append(time.monotonic())
            if len(calls) == 1:
                raise Retry(after=0.3)

        async def asynchronous(context: Context, payload: Any) -> None:
            sync(context, payload)

        app.handler("job", policy=FAST)(sync if kind == "sync" else asynchronous)
        job = app.enqueue("job", key=1)
        drain(app)
        first, second = attempts(app, job.delivery_id)
        assert first.retry_after_us == 300_000
        assert first.next_at == first.ended_at + 300_000
        assert second.started_at >= first.next_at
        assert calls[1] - calls[0] >= 0.3


@pytest.mark.promise("outcome-total", "job-other-exceptions")
def test_exception_to_outcome_mapping_uses_the_most_derived_matching_class(tmp_path: Path) -> None:
    class Ours(Exception):
        pass

    class Worse(Ours):
        pass

    outcomes: Any = {Ours: Permanent("policy"), Worse: NoOp(), KeyError: Unknown(), OSError: Retry(after=0)}
    with make_app(tmp_path) as app:

        @app.handler("job", policy=ONCE, outcomes=outcomes)
        async def job(context: Context, payload: Any) -> None:
            raise {"ours": Ours, "worse": Worse, "key": KeyError, "os": FileNotFoundError, "other": ValueError}[payload]

        jobs = {name: app.enqueue("job", name, key=name) for name in ("ours", "worse", "key", "os", "other")}
        drain(app)
        assert {name: attempt_outcomes(app, job.delivery_id) for name, job in jobs.items()} == {
            "ours": [("permanent", "policy")],
            "worse": [("no_op", "nothing_to_do")],
            "key": [("unknown", "handler_error")],
            "os": [("retryable", "retry_requested")],
            "other": [("retryable", "handler_error")],
        }


@pytest.mark.promise("job-other-exceptions")
@pytest.mark.parametrize(
    "outcomes",
    [{"ValueError": Permanent()}, {ValueError: "permanent"}, {ValueError: Permanent}, {int: NoOp()}],
    ids=str,
)
def test_invalid_exception_to_outcome_mapping_is_rejected(tmp_path: Path, outcomes: Any) -> None:
    with make_app(tmp_path, init=False) as app, pytest.raises(ConfigError) as caught:
        app.handler("job", outcomes=outcomes)
    assert caught.value.param == "outcomes"


@pytest.mark.promise("errors-carry-no-data", "job-other-exceptions")
def test_an_exception_message_is_never_on_the_ledger(tmp_path: Path) -> None:
    with make_app(tmp_path) as app:
        app.handler("job", policy=FAST)(raising_handler("async", RuntimeError("card 4111111111111111")))
        app.enqueue("job", key=1)
        drain(app)
        path = app.ledger.path
    for file in tmp_path.iterdir():
        assert b"4111111111111111" not in file.read_bytes(), file
    assert path.exists()


# --- timeouts -------------------------------------------------------------------------------------------


@pytest.mark.promise("worker-handler-timeout")
def test_async_handler_is_cancelled_at_its_timeout_with_an_unknown_outcome(tmp_path: Path) -> None:
    cancelled: list[int] = []

    async def slow(context: Context, payload: Any) -> None:
        try:
            await asyncio.sleep(NEVER_S)
        except asyncio.CancelledError:
            cancelled.append(context.attempt)
            raise

    assert outcome_of(tmp_path, slow, FAST, timeout=0.05) == ("dead", [("unknown", "handler_timeout")] * 3)
    assert cancelled == [1, 2, 3]


@pytest.mark.parametrize(
    ("cleanup_error", "expected"),
    [
        (ConnectionResetError(), ("unknown", "handler_timeout")),
        (ExceptionGroup("tasks", [OSError()]), ("unknown", "handler_timeout")),
        (Permanent(), ("permanent", "rejected")),
    ],
    ids=["exception", "group", "signal"],
)
def test_timed_out_async_job_is_not_retried_under_hold_if_its_cleanup_raises(
    tmp_path: Path, cleanup_error: Exception, expected: tuple[str, str]
) -> None:
    async def pay(context: Context, payload: Any) -> None:
        try:
            await asyncio.Event().wait()
        finally:
            raise cleanup_error

    assert outcome_of(tmp_path, pay, FAST, timeout=0.01, unknown="hold") == ("dead", [expected])


def test_job_that_enqueues_an_invalid_payload_is_dead_lettered_as_partly_run(tmp_path: Path) -> None:
    with make_app(tmp_path) as app:

        @app.handler("pay", policy=FAST, unknown="hold")
        def pay(context: Context, payload: Any) -> None:
            app.enqueue("pay", {"receipt": object()})

        job = app.enqueue("pay")
        drain(app)
        assert attempt_outcomes(app, job.delivery_id) == [("permanent", "handler_error")]
        app.recover(handler="pay", reason="fixed")
        drain(app)
        assert len(attempt_outcomes(app, job.delivery_id)) == 1


@pytest.mark.promise("worker-handler-timeout")
def test_timeout_error_raised_by_a_handler_is_an_ordinary_failure_and_not_a_job_timeout(tmp_path: Path) -> None:
    async def times_out_internally(context: Context, payload: Any) -> None:
        async with asyncio.timeout(0.01):
            await asyncio.sleep(NEVER_S)

    assert outcome_of(tmp_path, times_out_internally, timeout=30) == ("dead", [("retryable", "handler_error")])


@pytest.mark.promise("worker-claims-free-slots", "worker-handler-timeout")
@pytest.mark.full
def test_timed_out_sync_handler_lets_the_next_job_start_while_its_own_job_stays_leased_until_it_returns(
    tmp_path: Path,
) -> None:
    release = threading.Event()
    started: list[str] = []
    lease_checks: list[bool] = []
    settings = WorkerSettings(slots=1, threads=1, reap_s=0.05, poll_s=0.1, drain_s=5)
    with make_app(tmp_path, worker=settings) as app:

        @app.handler("stuck", policy=ONCE, timeout=0.05)
        def stuck(context: Context, payload: Any) -> None:
            started.append("stuck")
            release.wait(NEVER_S)
            lease_checks.append(context.holds_lease())

        @app.handler("next")
        def following(context: Context, payload: Any) -> None:
            started.append("next")

        job = app.enqueue("stuck", key=1)

        async def main() -> None:
            async with running_worker(app):
                await until_async(lambda: started)
                second = app.enqueue("stuck", key=2)
                app.enqueue("next", key=1)
                await until_async(lambda: "next" in started)
                await asyncio.sleep(0.3)
                assert started == ["stuck", "next"]
                assert show_delivery(app, job.delivery_id).disposition == "leased"
                release.set()
                await until_async(
                    lambda: attempt_outcomes(app, job.delivery_id) and attempt_outcomes(app, second.delivery_id)
                )
                assert attempt_outcomes(app, job.delivery_id) == [("unknown", "handler_timeout")]

        asyncio.run(main())
        assert lease_checks[0] is False
        assert_verified(app)


@pytest.mark.promise("worker-heartbeat")
@pytest.mark.full
def test_a_sync_handlers_lease_is_kept_while_it_runs(tmp_path: Path) -> None:
    settings = WorkerSettings(slots=2, lease_s=0.3, reap_s=0.05)
    with make_app(tmp_path, worker=settings) as app:
        held: list[bool] = []

        @app.handler("job", policy=FAST, timeout=30)
        def job(context: Context, payload: Any) -> None:
            time.sleep(1.0)
            held.append(context.holds_lease())

        enqueued = app.enqueue("job", key=1)
        drain(app)
        assert held == [True]
        assert attempt_outcomes(app, enqueued.delivery_id) == [("delivered", "ok")]
        assert query(app, "SELECT fence FROM delivery_state") == [(1,)]


@pytest.mark.promise("worker-handler-timeout")
def test_sync_handler_timeout_starts_when_it_gets_a_thread(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    clock = freeze_monotonic(monkeypatch, job_runner)
    with make_app(tmp_path, worker=WorkerSettings(slots=4, threads=1)) as app:

        @app.handler("job", policy=ONCE, timeout=0.04)
        def job(context: Context, payload: Any) -> None:
            clock.advance(0.025)
            time.sleep(0.05)  # the event loop checks the timeouts in real time

        jobs = [app.enqueue("job", key=n) for n in range(4)]
        drain(app)
        assert [attempt_outcomes(app, enqueued.delivery_id) for enqueued in jobs] == [[("delivered", "ok")]] * 4


def test_a_handler_may_enqueue_more_work(tmp_path: Path) -> None:
    with make_app(tmp_path) as app:

        @app.handler("sync")
        def sync(context: Context, payload: int) -> None:
            if payload:
                app.enqueue("async", payload - 1, key=payload)

        @app.handler("async")
        async def asynchronous(context: Context, payload: int) -> None:
            if payload:
                app.enqueue("sync", payload - 1, key=payload)
                await app.enqueue_async("sync", 0, key=("leaf", payload))

        app.enqueue("sync", 6, key="first")
        drain(app)
        assert query(app, "SELECT disposition, count(*) FROM delivery_state GROUP BY 1") == [(2, 10)]


# --- unknown --------------------------------------------------------------------------------------------


@pytest.mark.promise("unknown-retry", "job-unknown")
def test_unknown_outcome_is_retried_under_the_same_id_with_the_retry_policy(tmp_path: Path) -> None:
    ids: list[str] = []

    async def job(context: Context, payload: Any) -> None:
        ids.append(context.delivery_id)
        if len(ids) == 1:
            raise Unknown

    assert outcome_of(tmp_path, job, FAST) == ("delivered", [("unknown", "handler_error"), ("delivered", "ok")])
    assert ids[0] == ids[1]


@pytest.mark.promise("unknown-hold", "job-unknown")
def test_unknown_outcome_is_dead_lettered_without_a_retry_when_unknown_is_set_to_hold(tmp_path: Path) -> None:
    with make_app(tmp_path) as app:
        app.handler("job", policy=FAST, unknown="hold")(raising_handler("async", Unknown))
        app.enqueue("job", key=1)
        drain(app)
        (dead_letter,) = dead_letters(app)
        assert (dead_letter.cause, dead_letter.attempts, dead_letter.ambiguous) == ("ambiguous", 1, True)


@pytest.mark.promise("unknown-confirm", "job-unknown")
@pytest.mark.parametrize("confirm_kind", ["async", "sync", "wrapped"])
@pytest.mark.parametrize(
    ("confirm_result", "final_state", "later_attempts"),
    [
        (True, "delivered", [("delivered", "confirmed")]),
        (False, "delivered", [("delivered", "ok")]),
        (1, "delivered", [("delivered", "confirmed")]),
        (None, "dead", [("retryable", "confirm_failed")] * 2),
        (ValueError(), "dead", [("retryable", "confirm_failed")] * 2),
    ],
    ids=["there", "not there", "exists in SQLite", "cannot tell", "raises"],
)
@pytest.mark.full_except("there-sync")
def test_confirm_callback_decides_whether_a_job_that_may_have_taken_effect_is_run_again(
    tmp_path: Path, confirm_kind: str, confirm_result: Any, final_state: str, later_attempts: list[tuple[str, str]]
) -> None:
    confirm_calls: list[tuple[str, Any, int]] = []
    handler_calls: list[int] = []

    def sync(context: Context, payload: Any) -> Any:
        confirm_calls.append((context.delivery_id, payload, context.attempt))
        if isinstance(confirm_result, Exception):
            raise confirm_result
        return confirm_result

    async def asynchronous(context: Context, payload: Any) -> Any:
        return sync(context, payload)

    confirm: Any = {"sync": sync, "async": asynchronous, "wrapped": lambda c, p: asynchronous(c, p)}[confirm_kind]
    with make_app(tmp_path) as app:

        @app.handler("job", policy=FAST, unknown="confirm", confirm=confirm)
        async def job(context: Context, payload: Any) -> None:
            handler_calls.append(context.attempt)
            if context.attempt == 1:
                assert not context.ambiguous
                raise Unknown
            assert context.ambiguous

        enqueued = app.enqueue("job", {"n": 1}, key=1)
        drain(app)
        assert attempt_outcomes(app, enqueued.delivery_id) == [("unknown", "handler_error"), *later_attempts]
        assert confirm_calls == [(enqueued.delivery_id, {"n": 1}, 2 + number) for number in range(len(later_attempts))]
        assert handler_calls == ([1, 2] if confirm_result is False else [1])
        assert show_delivery(app, enqueued.delivery_id).disposition == final_state
        if final_state == "dead":
            assert [(letter.cause, letter.ambiguous) for letter in dead_letters(app)] == [("ambiguous", True)]
        if confirm_result is True:
            assert attempts(app, enqueued.delivery_id)[1].flags == ("confirmed",)
        assert_verified(app)


@pytest.mark.promise("job-unknown")
def test_handler_that_must_verify_unknown_outcomes_requires_a_confirm_callback(tmp_path: Path) -> None:
    with make_app(tmp_path, init=False) as app, pytest.raises(ConfigError) as caught:
        app.handler("job", unknown="confirm")
    assert caught.value.param == "confirm"
