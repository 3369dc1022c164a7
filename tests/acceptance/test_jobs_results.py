"""What a handler and a confirm function return: results, and mistakes that must not count as one."""

from __future__ import annotations

import asyncio
import concurrent.futures
import logging
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from tests.acceptance.engine_support import FAST, ONCE, drain, make, rig, seen, settings, tries

from redrive import NoOp, OnUnknown, Permanent, Policy, Retry, Unknown
from redrive.errors import ConfigError

FAILED = ("retryable", "handler_error")
both = pytest.mark.parametrize("kind", ["async", "sync"])


def returner(kind: str, make_value: Callable[[], Any]) -> Any:
    if kind == "sync":
        return lambda context, payload: make_value()

    async def asynchronous(context: Any, payload: Any) -> Any:
        return make_value()

    return asynchronous


def ended(folder: Path, function: Any, policy: Policy = ONCE, **options: Any) -> tuple[str, list[tuple[str, str]]]:
    """How one delivery ended: its disposition and its attempts."""
    with make(folder) as app:
        app.handler("job", policy=policy, **options)(function)
        job = app.enqueue("job", {"n": 1}, key=1)
        drain(app)
        return seen(app, job.delivery_id).disposition, tries(app, job.delivery_id)


@pytest.mark.promise("job-results")
@both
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
def test_what_was_meant_to_be_raised_counts_as_raised(
    tmp_path: Path, kind: str, value: Any, attempt: tuple[str, str]
) -> None:
    outcomes: Any = {KeyError: Permanent("policy")}
    disposition, attempts = ended(tmp_path, returner(kind, lambda: value), outcomes=outcomes)
    assert (disposition, attempts) == ("no_op" if attempt[0] == "no_op" else "dead", [attempt])


def letters() -> Any:
    yield "never sent"


async def pages() -> Any:
    yield "never read"


@pytest.mark.promise("job-results")
@both
@pytest.mark.parametrize(
    "make_value",
    [letters, pages, lambda: map(print, "ab"), lambda: filter(print, "ab"), lambda: letters, lambda: [].append],
    ids=["generator", "async generator", "map", "filter", "function", "method"],
)
def test_work_that_never_ran_is_not_delivered(
    tmp_path: Path, kind: str, make_value: Callable[[], Any], caplog: pytest.LogCaptureFixture
) -> None:
    with caplog.at_level(logging.WARNING, "redrive"):
        assert ended(tmp_path, returner(kind, make_value)) == ("dead", [FAILED])
    assert "the handler returned a" in caplog.text


@pytest.mark.promise("job-results", "job-async-and-sync")
@both
@pytest.mark.parametrize("fails", [False, True])
@pytest.mark.full_except("False-async")
def test_what_is_handed_back_to_be_awaited_is_awaited(tmp_path: Path, kind: str, fails: bool) -> None:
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
            assert ended(tmp_path / str(number), returner(kind, make_value)) == expected
    assert len(sent) == (0 if fails else 2)


@pytest.mark.promise("job-results", "worker-handler-timeout")
@both
def test_what_is_handed_back_has_the_handlers_time(tmp_path: Path, kind: str) -> None:
    hanging = returner(kind, lambda: asyncio.sleep(60))
    assert ended(tmp_path, hanging, timeout=0.05) == ("dead", [("unknown", "handler_timeout")])


ANSWERS = [-1, 2, "no", "", {"found": False}, [], NoOp, Retry()]


@pytest.mark.promise("confirm-answers", "unknown-confirm")
@pytest.mark.parametrize("answer", ANSWERS, ids=repr)
@pytest.mark.full_except("-1")
def test_a_confirm_function_answers_true_false_or_none(tmp_path: Path, answer: Any) -> None:
    async def job(context: Any, payload: Any) -> None:
        raise Unknown

    disposition, attempts = ended(tmp_path, job, FAST, unknown="confirm", confirm=lambda context, payload: answer)
    assert (disposition, attempts) == ("dead", [("unknown", "handler_error"), *[("retryable", "confirm_failed")] * 2])


@pytest.mark.promise("confirm-answers", "unknown-confirm")
def test_so_does_that_of_a_webhook(tmp_path: Path) -> None:
    with rig(tmp_path, lambda got, number: 502) as (app, receiver):
        answers = iter(ANSWERS)

        @app.confirm("ask")
        async def ask(sent: Any) -> Any:
            return next(answers)

        patient = Policy(max_attempts=len(ANSWERS) + 1, base="1ms", cap="1ms", on_unknown=OnUnknown.CONFIRM)
        app.destinations.add("a", settings(receiver.url("/a"), secrets=(), policy=patient, confirm="ask"))
        it = app.publish("order.paid", {}, event_id=1).deliveries[0]
        drain(app)
        assert tries(app, it) == [("unknown", "http_gateway"), *[("retryable", "confirm_failed")] * len(ANSWERS)]


def test_a_confirm_that_cannot_be_called_is_refused_where_it_is_given(tmp_path: Path) -> None:
    with make(tmp_path, init=False) as app, pytest.raises(ConfigError) as caught:
        app.handler("job", unknown="confirm", confirm=True)  # type: ignore[arg-type]
    assert caught.value.param == "confirm"
