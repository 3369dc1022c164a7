"""What a handler and a confirm function return: results, and mistakes that must not count as one."""

import asyncio
import concurrent.futures
import logging
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from tests.support.engine_support import FAST, ONCE, attempt_outcomes, drain, make_app, rig, settings, show_delivery
from tests.support.policies import full_policy
from tests.support.waiting import NEVER_S

from redrive import NoOp, OnUnknown, Permanent, Policy, Retry, Unknown
from redrive.errors import ConfigError

FAILED = ("retryable", "handler_error")
async_and_sync = pytest.mark.parametrize("kind", ["async", "sync"])


def returning_handler(kind: str, make_value: Callable[[], Any]) -> Any:
    if kind == "sync":
        return lambda context, payload: make_value()

    async def asynchronous(context: Any, payload: Any) -> Any:
        return make_value()

    return asynchronous


def outcome_of(folder: Path, function: Any, policy: Policy = ONCE, **options: Any) -> tuple[str, list[tuple[str, str]]]:
    """How one delivery ended: its disposition and its attempts."""
    with make_app(folder) as app:
        app.handler("job", policy=policy, **options)(function)
        job = app.enqueue("job", {"n": 1}, key=1)
        drain(app)
        return show_delivery(app, job.delivery_id).disposition, attempt_outcomes(app, job.delivery_id)


@pytest.mark.promise("job-results")
@async_and_sync
@pytest.mark.parametrize(
    ("value", "attempt"),
    [
        (Retry("1us"), ("retryable", "retry_requested")),
        (Retry, ("retryable", "retry_requested")),
        (Permanent("no such address"), ("permanent", "rejected")),
        (Permanent, ("permanent", "rejected")),
        (NoOp(), ("no_op", "nothing_to_do")),
        (Unknown, ("unknown", "handler_error")),
        (KeyError("order"), ("permanent", "policy")),
        (ConnectionError(), FAILED),
    ],
    ids=repr,
)
@pytest.mark.full_except("Retry('1us')-('retryable', 'retry_requested')-async")
def test_returned_exception_is_treated_as_raised(
    tmp_path: Path, kind: str, value: Any, attempt: tuple[str, str]
) -> None:
    outcomes: Any = {KeyError: Permanent("policy")}
    disposition, attempts = outcome_of(tmp_path, returning_handler(kind, lambda: value), outcomes=outcomes)
    assert (disposition, attempts) == ("no_op" if attempt[0] == "no_op" else "dead", [attempt])


def letters() -> Any:
    yield "never sent"


async def pages() -> Any:
    yield "never read"


@pytest.mark.promise("job-results")
@async_and_sync
@pytest.mark.parametrize(
    "make_value",
    [letters, pages, lambda: map(print, "ab"), lambda: filter(print, "ab"), lambda: letters, lambda: [].append],
    ids=["generator", "async generator", "map", "filter", "function", "method"],
)
def test_returned_iterator_or_callable_fails_the_attempt(
    tmp_path: Path, kind: str, make_value: Callable[[], Any], caplog: pytest.LogCaptureFixture
) -> None:
    with caplog.at_level(logging.WARNING, "redrive"):
        assert outcome_of(tmp_path, returning_handler(kind, make_value)) == ("dead", [FAILED])
    assert "the handler returned a" in caplog.text


@pytest.mark.promise("job-results", "job-async-and-sync")
@async_and_sync
@pytest.mark.parametrize("fails", [False, True])
@pytest.mark.full_except("False-async")
def test_returned_awaitable_or_future_is_awaited(tmp_path: Path, kind: str, fails: bool) -> None:
    """``return send(...)`` where ``await`` was forgotten, and a future of an executor."""
    sent: list[str] = []

    def send() -> None:
        if fails:
            raise Permanent("gone")
        sent.append("thread")

    async def send_async() -> Any:
        await asyncio.sleep(0)
        return pool.submit(send)

    expected = ("dead", [("permanent", "gone")]) if fails else ("delivered", [("delivered", "ok")])
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        for number, make_value in enumerate((send_async, lambda: pool.submit(send))):
            (tmp_path / str(number)).mkdir()
            assert outcome_of(tmp_path / str(number), returning_handler(kind, make_value)) == expected
    assert len(sent) == (0 if fails else 2)


@pytest.mark.promise("job-results", "worker-handler-timeout")
@async_and_sync
def test_returned_awaitable_is_subject_to_the_handler_timeout(tmp_path: Path, kind: str) -> None:
    hanging = returning_handler(kind, lambda: asyncio.sleep(NEVER_S))
    assert outcome_of(tmp_path, hanging, timeout=0.05) == ("dead", [("unknown", "handler_timeout")])


INVALID_CONFIRM_RESULTS = [-1, 2, "no", "", {"found": False}, [], NoOp, Retry()]


@pytest.mark.promise("confirm-answers", "unknown-confirm")
@pytest.mark.parametrize("confirm_result", INVALID_CONFIRM_RESULTS, ids=repr)
@pytest.mark.full_except("-1")
def test_invalid_return_value_from_a_jobs_confirm_callback_is_a_retryable_failure(
    tmp_path: Path, confirm_result: Any
) -> None:
    async def job(context: Any, payload: Any) -> None:
        raise Unknown

    disposition, attempts = outcome_of(
        tmp_path, job, FAST, unknown="confirm", confirm=lambda context, payload: confirm_result
    )
    assert (disposition, attempts) == ("dead", [("unknown", "handler_error"), *[("retryable", "confirm_failed")] * 2])


@pytest.mark.promise("confirm-answers", "unknown-confirm")
def test_invalid_return_value_from_a_webhooks_confirm_callback_is_a_retryable_failure(tmp_path: Path) -> None:
    with rig(tmp_path, lambda request, number: 502) as (app, receiver):
        confirm_results = iter(INVALID_CONFIRM_RESULTS)

        @app.confirm("ask")
        async def ask(sent: Any) -> Any:
            return next(confirm_results)

        policy = full_policy(
            max_attempts=len(INVALID_CONFIRM_RESULTS) + 1, base="1ms", cap="1ms", on_unknown=OnUnknown.CONFIRM
        )
        app.destinations.add("a", settings(receiver.url("/a"), secrets=(), policy=policy, confirm="ask"))
        delivery_id = app.publish("order.paid", {}, event_id=1).deliveries[0]
        drain(app)
        assert attempt_outcomes(app, delivery_id) == [
            ("unknown", "http_gateway"),
            *[("retryable", "confirm_failed")] * len(INVALID_CONFIRM_RESULTS),
        ]


def test_non_callable_confirm_callback_is_rejected_at_registration(tmp_path: Path) -> None:
    with make_app(tmp_path, init=False) as app, pytest.raises(ConfigError) as caught:
        app.handler("job", unknown="confirm", confirm=True)  # type: ignore[arg-type]
    assert caught.value.param == "confirm"
