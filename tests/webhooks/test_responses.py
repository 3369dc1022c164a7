"""What each answer, or none, means: budgets, Retry-After, acknowledgements, ambiguity, and what is never sent."""

import asyncio
import gzip
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from email.utils import format_datetime
from pathlib import Path
from typing import Any

import pytest
from tests.support.engine_support import (
    HOOK_POLICY,
    ManualClock,
    ReceivedRequest,
    Receiver,
    Reply,
    assert_verified,
    attempt_outcomes,
    attempts,
    dead_letters,
    drain,
    loopback_policy,
    make_app,
    query,
    rig,
    running_worker,
    settings,
    show_delivery,
)
from tests.support.policies import full_policy
from tests.support.waiting import until_async

from redrive.domain.policy import OnUnknown
from redrive.webhooks.handler import UnconfirmedDelivery
from redrive.webhooks.sender.request import Timeouts
from redrive.webhooks.settings import DestinationSettings

HOLD = full_policy(max_attempts=4, base="1ms", cap="5ms", on_unknown=OnUnknown.HOLD)
CONFIRM = full_policy(max_attempts=4, base="1ms", cap="5ms", on_unknown=OnUnknown.CONFIRM)
SHORT_TIMEOUTS = Timeouts(first_byte=0.05)
"""Only for a receiver that never responds."""


def unsigned_settings(receiver: Receiver, path: str = "/a", **options: Any) -> DestinationSettings:
    return settings(receiver.url(path), secrets=(), **options)


def reply_sequence(*replies: Reply) -> Callable[[ReceivedRequest, int], Reply]:
    """The n-th request gets the n-th reply, later ones the last."""
    return lambda request, number: replies[min(number, len(replies)) - 1]


def deliver(
    folder: Path, respond: Callable[[ReceivedRequest, int], Reply], **options: Any
) -> tuple[list[tuple[str, str]], str, int]:
    """One event to one destination: its attempts, how it ended, and how many requests arrived."""
    with rig(folder, respond) as (app, receiver):
        app.destinations.add("a", unsigned_settings(receiver, **options))
        delivery_id = app.publish("order.paid", {"n": 1}, event_id=1).deliveries[0]
        drain(app)
        assert_verified(app)
        recorded = attempt_outcomes(app, delivery_id)
        assert len(receiver.got) == len(recorded)  # one attempt row is one request
        return recorded, show_delivery(app, delivery_id).disposition, len(receiver.got)


# --- statuses -------------------------------------------------------------------------------------------


@pytest.mark.promise("unknown-gateway", "outcome-table")
@pytest.mark.parametrize(
    ("status", "outcome", "category"),
    [
        (200, "delivered", "ok"),
        (204, "delivered", "ok"),
        (299, "delivered", "ok"),
        (301, "permanent", "http_3xx"),
        (308, "permanent", "http_3xx"),
        (400, "permanent", "http_4xx"),
        (401, "retryable", "credential_refused"),
        (403, "retryable", "credential_refused"),
        (404, "permanent", "http_4xx"),
        (410, "permanent", "gone"),
        (408, "retryable", "http_4xx"),
        (409, "retryable", "http_4xx"),
        (425, "retryable", "http_4xx"),
        (500, "retryable", "http_5xx"),
        (503, "retryable", "http_5xx"),
        (502, "unknown", "http_gateway"),
        (504, "unknown", "http_gateway"),
        (524, "unknown", "http_gateway"),
    ],
)
@pytest.mark.full_except("200-delivered-ok")
def test_http_status_determines_the_attempt_outcome_and_error_category(
    tmp_path: Path, status: int, outcome: str, category: str
) -> None:
    recorded, final_state, _ = deliver(tmp_path, reply_sequence(status), policy=full_policy(max_attempts=1))
    assert recorded == [(outcome, category)]
    assert final_state == ("delivered" if outcome == "delivered" else "dead")


@pytest.mark.slow
@pytest.mark.promise("told-to-wait")
def test_429_does_not_count_as_an_attempt_and_is_retried_until_max_age(tmp_path: Path) -> None:
    clock, policy = ManualClock(), full_policy(max_attempts=1, base="1ms", max_age="150m")
    with rig(tmp_path, reply_sequence(429), clock=clock) as (app, receiver):
        app.destinations.add("a", unsigned_settings(receiver, policy=policy))
        delivery_id = app.publish("order.paid", {"n": 1}, event_id=1).deliveries[0]
        for _ in range(4):
            app.run(burst=True)
            clock.advance(3600)
        assert attempt_outcomes(app, delivery_id) == [("retryable", "http_429")] * 3
        assert (show_delivery(app, delivery_id).disposition, len(receiver.got)) == ("dead", 3)
        assert_verified(app)


@pytest.mark.promise("budget-last-attempt", "one-attempt-one-request")
@pytest.mark.parametrize("status", [403, 500])
@pytest.mark.full_except("403")
def test_receiver_that_always_fails_gets_exactly_max_attempts_requests(tmp_path: Path, status: int) -> None:
    """A receiver that always refuses sees max_attempts requests (one, where a retry cannot help), then none."""
    overrides = (("403", "retryable"),)
    recorded, final_state, requests = deliver(tmp_path, reply_sequence(status), overrides=overrides)
    assert (len(recorded), final_state, requests) == (HOOK_POLICY.max_attempts, "dead", HOOK_POLICY.max_attempts)


@pytest.mark.promise("destination-registry", "acknowledgement-per-destination")
def test_success_statuses_and_status_overrides_apply_per_destination(tmp_path: Path) -> None:
    def respond(request: ReceivedRequest, number: int) -> Reply:
        return int(request.path[1:4])

    with rig(tmp_path, respond) as (app, receiver):
        once = full_policy(max_attempts=1)
        only_202 = app.destinations.add(
            "only202", unsigned_settings(receiver, "/200?only", acknowledge="202", policy=once)
        )
        app.destinations.add("range", unsigned_settings(receiver, "/409?range", acknowledge="200-204,409", policy=once))
        app.destinations.add(
            "over", unsigned_settings(receiver, "/404?over", overrides=(("404", "delivered"),), policy=once)
        )
        app.destinations.add(
            "perm", unsigned_settings(receiver, "/500?perm", overrides=(("5xx", "permanent"),), policy=HOOK_POLICY)
        )
        delivery_ids = app.publish("order.paid", 1, event_id=1).deliveries
        drain(app)
        by_name = {
            app.operations.destination_names()[show_delivery(app, delivery_id).destination]: attempt_outcomes(
                app, delivery_id
            )
            for delivery_id in delivery_ids
        }
        assert by_name == {
            "only202": [("unknown", "bad_response")],
            "range": [("delivered", "ok")],
            "over": [("delivered", "ok")],
            "perm": [("permanent", "http_5xx")],
        }
        assert only_202.enabled


@pytest.mark.slow
@pytest.mark.promise("receiver-duplicate")
def test_duplicate_reported_by_the_receiver_is_counted(tmp_path: Path) -> None:
    def respond(request: ReceivedRequest, number: int) -> Reply:
        if request.path == "/header":
            return 200, {"Webhook-Duplicate": "true"}, b""
        return 208 if request.path == "/status" else 200

    with rig(tmp_path, respond) as (app, receiver):
        app.destinations.add("header", unsigned_settings(receiver, "/header"))
        app.destinations.add("status", unsigned_settings(receiver, "/status", duplicate_status=208))
        app.destinations.add("plain", unsigned_settings(receiver, "/plain"))
        delivery_ids = app.publish("order.paid", 1, event_id=1).deliveries
        drain(app)
        names = app.operations.destination_names()
        first_attempts = {
            names[show_delivery(app, delivery_id).destination]: attempts(app, delivery_id)[0]
            for delivery_id in delivery_ids
        }
        outcomes = {
            name: (attempt.outcome, attempt.category, attempt.flags) for name, attempt in first_attempts.items()
        }
        assert outcomes == {
            "header": ("delivered", "receiver_duplicate", ("receiver_duplicate",)),
            "status": ("delivered", "receiver_duplicate", ("receiver_duplicate",)),
            "plain": ("delivered", "ok", ()),
        }
        app.publish("order.paid", 2, event_id=2)
        drain(app)
        assert {destination.name: destination.receiver_duplicates for destination in app.destinations.list()} == {
            "header": 2,
            "status": 2,
            "plain": 0,
        }
        assert app.destinations.get("header").as_dict()["receiver_duplicates"] == 2
        assert app.operations.status().receiver_duplicates == 4
        assert_verified(app)


@pytest.mark.promise("receiver-duplicate")
def test_duplicate_reported_with_an_error_status_is_also_counted(tmp_path: Path) -> None:
    def respond(request: ReceivedRequest, number: int) -> Reply:
        return (503 if number == 1 else 200), {"Webhook-Duplicate": "true"}, b""

    with rig(tmp_path, respond) as (app, receiver):
        app.destinations.add("a", unsigned_settings(receiver, "/a", policy=HOOK_POLICY))
        delivery_id = app.publish("order.paid", 1, event_id=1).deliveries[0]
        drain(app)
        assert attempt_outcomes(app, delivery_id) == [("retryable", "http_5xx"), ("delivered", "receiver_duplicate")]
        assert app.destinations.get("a").receiver_duplicates == 2
        assert_verified(app)


# --- Retry-After ----------------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.promise("policy-retry-after-floor")
@pytest.mark.parametrize("status", [429, 503])
@pytest.mark.full_except("429")
def test_next_request_waits_for_retry_after(tmp_path: Path, status: int) -> None:
    with rig(tmp_path, reply_sequence((status, {"Retry-After": "1"}, b""), 200), random=lambda: 0.0) as (app, receiver):
        app.destinations.add("a", unsigned_settings(receiver))
        delivery_id = app.publish("order.paid", 1, event_id=1).deliveries[0]
        drain(app)
        first, second = receiver.got
        assert second.at - first.at >= 1.0
        assert len(attempts(app, delivery_id)) == 2
        refused = attempts(app, delivery_id)[0]
        assert refused.retry_after_us == 1_000_000
        assert refused.next_at == refused.ended_at + 1_000_000


@pytest.mark.promise("retry-after-grammar")
def test_retry_after_may_be_a_date(tmp_path: Path) -> None:
    retry_at = datetime.now(UTC) + timedelta(hours=2)
    header = {"Retry-After": format_datetime(retry_at, usegmt=True)}
    policy = full_policy(max_attempts=3, base="1ms", retry_after_cap=86_400_000_000)
    with rig(tmp_path, reply_sequence((503, header, b""))) as (app, receiver):
        app.destinations.add("a", unsigned_settings(receiver, policy=policy))
        delivery_id = app.publish("order.paid", 1, event_id=1).deliveries[0]

        async def main() -> None:
            async with running_worker(app):
                await until_async(lambda: attempts(app, delivery_id))

        asyncio.run(main())
        wait = show_delivery(app, delivery_id).available_at - attempts(app, delivery_id)[0].ended_at
        assert 7100 * 1_000_000 < wait < 7202 * 1_000_000
        assert len(receiver.got) == 1


@pytest.mark.promise("retry-after-grammar")
@pytest.mark.parametrize(
    "text", ["-3", "+3", "1.5", "120junk", "", "Tue, 31 Feb 2026 00:00:00 GMT", "\u0661\u0662\u0660", "1, 2"]
)
@pytest.mark.full_except("-3")
def test_malformed_retry_after_is_ignored(tmp_path: Path, text: str) -> None:
    """The own backoff applies, and the worker goes on."""
    raw = b"HTTP/1.1 503 No\r\nContent-Length: 0\r\nConnection: close\r\nRetry-After: " + text.encode() + b"\r\n\r\n"
    with rig(tmp_path, reply_sequence(raw, 200)) as (app, receiver):
        app.destinations.add("a", unsigned_settings(receiver))
        delivery_id = app.publish("order.paid", 1, event_id=1).deliveries[0]
        drain(app)
        assert attempt_outcomes(app, delivery_id) == [("retryable", "http_5xx"), ("delivered", "ok")]
        assert attempts(app, delivery_id)[0].retry_after_us is None


@pytest.mark.promise("policy-retry-after-floor")
@pytest.mark.parametrize("text", ["9999999999", "9" * 20, "9" * 400])
@pytest.mark.full_except("9999999999")
def test_huge_retry_after_is_capped_and_dead_letters_past_max_age(tmp_path: Path, text: str) -> None:
    """Clamped before any arithmetic; past the age budget it is a dead letter, at once."""
    with rig(tmp_path, reply_sequence((429, {"Retry-After": text}, b""))) as (app, receiver):
        patient = full_policy(max_attempts=3, base="1ms", max_age=60_000_000, retry_after_cap=30_000_000)
        short = full_policy(max_attempts=3, base="1ms", max_age=60_000_000, retry_after_cap=90_000_000)
        app.destinations.add("patient", unsigned_settings(receiver, "/p", policy=patient))
        app.destinations.add("short", unsigned_settings(receiver, "/s", policy=short))
        app.publish("order.paid", 1, event_id=1)

        async def main() -> None:
            async with running_worker(app):
                await until_async(lambda: query(app, "SELECT count(*) FROM attempt") == [(2,)])

        asyncio.run(main())
        (dead_letter,) = dead_letters(app)
        names = app.operations.destination_names()
        assert (names[dead_letter.destination], dead_letter.cause, dead_letter.category) == (
            "short",
            "age_exhausted",
            "http_429",
        )
        ((wait,),) = query(app, "SELECT next_at - ended_at FROM attempt WHERE next_at IS NOT NULL")
        assert 30_000_000 <= wait <= 31_000_000
        assert len(receiver.got) == 2


# --- redirects ------------------------------------------------------------------------------------------


@pytest.mark.promise("no-redirect")
@pytest.mark.parametrize("status", [301, 302, 303, 307, 308])
@pytest.mark.full_except("301")
def test_redirect_is_not_followed(tmp_path: Path, status: int) -> None:
    """The internal canary sees no connection at all, so no signature and no secret header either."""
    with Receiver() as canary:
        location = {"Location": canary.url("/internal")}
        recorded, final_state, requests = deliver(tmp_path, reply_sequence((status, location, b"")))
        assert (recorded, final_state, requests) == ([("permanent", "http_3xx")], "dead", 1)
        assert (canary.connections, canary.got) == (0, [])


# --- ambiguity ------------------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.promise("unknown-after-write", "unknown-retry")
@pytest.mark.parametrize(
    ("reply", "category"),
    [
        (None, "timeout_sent"),
        (b"", "connection_lost"),
        (b"HTTP/1.1 200 OK\r\nContent-", "connection_lost"),
        (b"HTTP/1.1 2x0 OK\r\n\r\n", "bad_response"),
        (502, "http_gateway"),
    ],
    ids=["no answer", "closed", "half a head", "no status", "502"],
)
@pytest.mark.full_except("closed")
def test_incomplete_response_is_an_unknown_outcome_and_is_retried(tmp_path: Path, reply: Reply, category: str) -> None:
    clock = ManualClock()
    with rig(tmp_path, reply_sequence(reply, 200), clock=clock) as (app, receiver):
        app.destinations.add("a", unsigned_settings(receiver, timeouts=SHORT_TIMEOUTS if reply is None else Timeouts()))
        delivery_id = app.publish("order.paid", {"n": 1}, event_id=1).deliveries[0]
        app.run(burst=True)
        asyncio.run(until_async(lambda: receiver.got))
        app.destinations.update("a", unsigned_settings(receiver))
        clock.advance(1)
        app.run(burst=True)
        assert attempt_outcomes(app, delivery_id) == [("unknown", category), ("delivered", "ok")]
        assert (show_delivery(app, delivery_id).disposition, len(receiver.got)) == ("delivered", 2)
        assert_verified(app)


@pytest.mark.promise("unknown-hold", "destination-registry")
def test_timed_out_webhook_is_dead_lettered_without_a_retry_when_unknown_is_set_to_hold(tmp_path: Path) -> None:
    with rig(tmp_path, reply_sequence(None)) as (app, receiver):
        app.destinations.add("a", unsigned_settings(receiver, policy=HOLD, timeouts=SHORT_TIMEOUTS))
        app.publish("order.paid", 1, event_id=1)
        drain(app)
        (dead_letter,) = dead_letters(app)
        assert (dead_letter.cause, dead_letter.category, dead_letter.ambiguous, dead_letter.attempts) == (
            "ambiguous",
            "timeout_sent",
            True,
            1,
        )
        asyncio.run(until_async(lambda: receiver.got))
        assert len(receiver.got) == 1


@pytest.mark.promise("unknown-confirm")
@pytest.mark.parametrize(
    "confirm_result", [True, False, 0, None, ValueError("no")], ids=["there", "not there", "0", "?", "raises"]
)
def test_confirm_callback_runs_before_a_webhook_with_unknown_outcome_is_resent(
    tmp_path: Path, confirm_result: Any
) -> None:
    confirm_calls: list[UnconfirmedDelivery] = []
    with rig(tmp_path, reply_sequence(502, 200)) as (app, receiver):

        @app.confirm("ask")
        async def ask(sent: UnconfirmedDelivery) -> bool | None:
            confirm_calls.append(sent)
            if isinstance(confirm_result, Exception):
                raise confirm_result
            return confirm_result  # type: ignore[no-any-return]

        destination = app.destinations.add("a", unsigned_settings(receiver, policy=CONFIRM, confirm="ask"))
        published = app.publish("order.paid", {"n": 1}, event_id=1, tenant="default", scope="shop")
        delivery_id = published.deliveries[0]
        drain(app)
        later_attempts, requests = {
            True: ([("delivered", "confirmed")], 1),
            False: ([("delivered", "ok")], 2),
        }.get(confirm_result, ([("retryable", "confirm_failed")] * 3, 1))
        assert attempt_outcomes(app, delivery_id) == [("unknown", "http_gateway"), *later_attempts]
        assert len(receiver.got) == requests
        first = confirm_calls[0]
        assert first == UnconfirmedDelivery(
            delivery_id,
            "order.paid",
            published.event_id,
            "default",
            "shop",
            destination.destination_id,
            0,
            2,
            b'{"n":1}',
        )
        if confirm_result not in (True, False):
            assert [(letter.cause, letter.ambiguous) for letter in dead_letters(app)] == [("ambiguous", True)]
        assert_verified(app)


@pytest.mark.slow
@pytest.mark.promise("unknown-confirm")
def test_webhook_with_an_unknown_outcome_waits_for_a_worker_that_has_its_confirm_callback_registered(
    tmp_path: Path,
) -> None:
    with rig(tmp_path, reply_sequence(502, 200)) as (app, receiver):
        app.destinations.add("a", unsigned_settings(receiver, policy=CONFIRM, confirm="elsewhere"))
        delivery_id = app.publish("order.paid", 1, event_id=1).deliveries[0]

        async def main() -> None:
            async with running_worker(app):
                await until_async(lambda: show_delivery(app, delivery_id).deferrals)
                assert len(receiver.got) == 1

        asyncio.run(main())
        with make_app(tmp_path, init=False, address_policy=loopback_policy(receiver.port)) as other_app:

            @other_app.confirm("elsewhere")
            async def elsewhere(sent: UnconfirmedDelivery) -> bool | None:
                return True

            drain(other_app)
        assert attempt_outcomes(app, delivery_id) == [("unknown", "http_gateway"), ("delivered", "confirmed")]
        assert len(receiver.got) == 1
        assert_verified(app)


# --- bodies ---------------------------------------------------------------------------------------------


@pytest.mark.promise("outcome-on-headers")
@pytest.mark.parametrize(
    "raw",
    [
        b"HTTP/1.1 200 OK\r\nContent-Length: 20\r\n\r\n12345",
        b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n5\r\n123",
        b"HTTP/1.1 200 OK\r\nContent-Length: 200000\r\n\r\n" + b"x" * 200_000,
    ],
    ids=["short", "chunked", "over the cap"],
)
def test_status_line_decides_the_outcome_even_if_the_response_body_is_truncated(tmp_path: Path, raw: bytes) -> None:
    with rig(tmp_path, reply_sequence(raw)) as (app, receiver):
        app.destinations.add("a", unsigned_settings(receiver))
        delivery_id = app.publish("order.paid", 1, event_id=1).deliveries[0]
        drain(app)
        (attempt,) = attempts(app, delivery_id)
        assert (attempt.outcome, attempt.flags) == ("delivered", ("response_truncated",))
        assert len(receiver.got) == 1


@pytest.mark.slow
@pytest.mark.promise("body-cap")
def test_a_compressed_body_is_never_decoded(tmp_path: Path) -> None:
    """A bomb is bytes like any other, up to the cap; its head says 200."""
    bomb = gzip.compress(b"\x00" * 10_000_000)
    for body, status in ((bomb, 200), (b"\x1f\x8bnot gzip at all", 200), (bomb, 503)):
        folder = tmp_path / str(len(list(tmp_path.iterdir())))
        folder.mkdir()
        reply: Reply = (status, {"Content-Encoding": "gzip"}, body)
        with rig(folder, reply_sequence(reply)) as (app, receiver):
            app.destinations.add("a", unsigned_settings(receiver, policy=full_policy(max_attempts=1), excerpt=200))
            delivery_id = app.publish("order.paid", 1, event_id=1).deliveries[0]
            drain(app)
            (attempt,) = attempts(app, delivery_id)
            assert (attempt.outcome, attempt.status) == ("delivered" if status == 200 else "retryable", status)
            assert "\x00" not in (attempt.excerpt or "")


@pytest.mark.promise("bodies-not-stored")
def test_response_excerpts_are_stored_only_when_enabled_and_are_redacted(tmp_path: Path) -> None:
    body = b'{"error": "no stock", "token": "abcdef0123456789abcdef0123456789", "mail": "ann@example.org"}\x1b[31m'
    with rig(tmp_path, reply_sequence((400, {}, body))) as (app, receiver):
        app.destinations.add("off", unsigned_settings(receiver, "/off"))
        app.destinations.add("on", unsigned_settings(receiver, "/on", excerpt=200))
        app.destinations.add("tiny", unsigned_settings(receiver, "/tiny", excerpt=10))
        delivery_ids = app.publish("order.paid", 1, event_id=1).deliveries
        drain(app)
        names = app.operations.destination_names()
        excerpts = {
            names[show_delivery(app, delivery_id).destination]: attempts(app, delivery_id)[0].excerpt
            for delivery_id in delivery_ids
        }
        assert excerpts["off"] is None
        assert excerpts["on"] is not None
        assert "no stock" in excerpts["on"]
        for hidden in ("abcdef0123456789", "ann@example.org", "\x1b"):
            assert hidden not in excerpts["on"]
        assert len(excerpts["tiny"] or "") <= 10
        app.close()
    for file in tmp_path.iterdir():
        data = file.read_bytes()
        assert b"abcdef0123456789" not in data
        assert b"ann@example.org" not in data
