"""What is never sent, what certainly was not, and the whole default schedule."""

import asyncio
import socket
from collections import Counter
from collections.abc import Callable
from itertools import pairwise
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
    rig,
    running_worker,
    settings,
    show_delivery,
)
from tests.support.waiting import until_async

from redrive.webhooks.guard import AddressPolicy
from redrive.webhooks.sender.request import Timeouts
from redrive.webhooks.settings import DestinationSettings
from redrive.worker.settings import WorkerSettings


def unsigned_settings(receiver: Receiver, path: str = "/a", **options: Any) -> DestinationSettings:
    return settings(receiver.url(path), secrets=(), **options)


def reply_sequence(*replies: Reply) -> Callable[[ReceivedRequest, int], Reply]:
    """The n-th request gets the n-th reply, later ones the last."""
    return lambda request, number: replies[min(number, len(replies)) - 1]


@pytest.mark.promise("publish-schema")
def test_payload_that_fails_its_schema_is_never_sent(tmp_path: Path) -> None:
    schema = {"type": "object", "required": ["n"], "properties": {"n": {"type": "integer"}}}
    with rig(tmp_path) as (app, receiver):
        app.destinations.add("a", unsigned_settings(receiver))
        app.destinations.set_schema("order.paid", schema)
        bad = [
            app.publish("order.paid", payload, event_id=str(payload)).deliveries[0] for payload in ({}, {"n": "1"}, [1])
        ]
        good = app.publish("order.paid", {"n": 1}, event_id="good").deliveries[0]
        schemaless = app.publish("order.lost", {}, event_id="other").deliveries[0]
        drain(app)
        assert Counter(request.delivery for request in receiver.got) == {good: 1, schemaless: 1}
        for delivery_id in bad:
            assert attempt_outcomes(app, delivery_id) == [("permanent", "payload_invalid")]
        assert {(dead_letter.cause, dead_letter.category) for dead_letter in dead_letters(app)} == {
            ("permanent", "payload_invalid")
        }
        assert_verified(app)


@pytest.mark.promise("guard-create-and-dial")
def test_host_resolving_to_a_forbidden_address_is_dead_lettered_without_connecting(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    resolved_hosts: list[str] = []
    real = socket.getaddrinfo

    def lookup(host: Any, port: Any, *args: Any, **kwargs: Any) -> Any:
        resolved_hosts.append(str(host))
        return real("127.0.0.1", port, *args, **kwargs)

    monkeypatch.setattr(socket, "getaddrinfo", lookup)
    with Receiver() as receiver:
        closed = AddressPolicy.build([], [receiver.port], True)
        with make_app(tmp_path, address_policy=closed) as app:
            app.destinations.add("a", settings(f"http://hooks.example.com:{receiver.port}/", secrets=()))
            delivery_id = app.publish("order.paid", 1, event_id=1).deliveries[0]
            drain(app)
            assert attempt_outcomes(app, delivery_id) == [("permanent", "forbidden_address")]
            assert [(dead_letter.cause, dead_letter.category) for dead_letter in dead_letters(app)] == [
                ("permanent", "forbidden_address")
            ]
            assert_verified(app)
        assert receiver.connections == 0
    assert any("hooks.example.com" in host for host in resolved_hosts)


@pytest.mark.promise("local-names")
@pytest.mark.parametrize("name", ["host.docker.internal", "billing.shop", "db.local"])
@pytest.mark.parametrize("private", [True, False])
@pytest.mark.full_except("True-host.docker.internal")
def test_hosts_file_name_resolves_when_private_addresses_are_allowed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str, private: bool
) -> None:
    real = socket.getaddrinfo

    def lookup(host: Any, port: Any, *args: Any, **kwargs: Any) -> Any:
        if host != name.encode():  # as /etc/hosts: a final dot is another name
            raise socket.gaierror(socket.EAI_NONAME, "no such name")
        return real("127.0.0.1", port, *args, **kwargs)

    monkeypatch.setattr(socket, "getaddrinfo", lookup)
    with Receiver() as receiver:
        policy = AddressPolicy.build(["127.0.0.0/8"] if private else [], [receiver.port], True)
        with make_app(tmp_path, address_policy=policy) as app:
            app.destinations.add("a", settings(f"http://{name}:{receiver.port}/", secrets=()))
            delivery_id = app.publish("order.paid", 1, event_id=1).deliveries[0]
            drain(app)
            assert attempt_outcomes(app, delivery_id)[0] == (("delivered", "ok") if private else ("retryable", "dns"))


@pytest.mark.promise("guard-create-and-dial")
def test_an_address_that_is_no_longer_allowed_is_not_dialled(tmp_path: Path) -> None:
    with rig(tmp_path) as (app, receiver):
        app.destinations.add("a", unsigned_settings(receiver))
        delivery_id = app.publish("order.paid", 1, event_id=1).deliveries[0]
        with make_app(tmp_path, init=False, address_policy=AddressPolicy.build([], [receiver.port], True)) as strict:
            drain(strict)
        assert attempt_outcomes(app, delivery_id) == [("permanent", "forbidden_address")]
        assert receiver.connections == 0


@pytest.mark.promise("no-authorities")
def test_missing_ca_store_defers_the_webhook_without_using_an_attempt(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("SSL_CERT_FILE", "SSL_CERT_DIR"):
        monkeypatch.setenv(name, str(tmp_path / "nothing"))
    with make_app(tmp_path, address_policy=loopback_policy(9)) as app:
        app.destinations.add("a", settings("https://127.0.0.1:9/", secrets=()))
        delivery_id = app.publish("order.paid", 1, event_id=1).deliveries[0]

        async def main() -> None:
            async with running_worker(app):
                await until_async(lambda: show_delivery(app, delivery_id).deferrals >= 1)

        asyncio.run(main())
        view = show_delivery(app, delivery_id)
        assert (view.disposition, view.attempt, view.last_category) == ("waiting", 0, "own_fault")
        assert not dead_letters(app)


@pytest.mark.promise("unsent-exact")
@pytest.mark.parametrize("reason", ["refused", "no name"])
def test_connect_and_dns_failures_are_retried_and_not_marked_as_possibly_delivered(
    tmp_path: Path, reason: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    with socket.socket() as sock:
        sock.bind(("127.0.0.1", 0))
        port = sock.getsockname()[1]
    if reason == "no name":

        def lookup(*arguments: Any, **kwargs: Any) -> Any:
            raise socket.gaierror(socket.EAI_NONAME, "no such name")

        monkeypatch.setattr(socket, "getaddrinfo", lookup)
    host = "127.0.0.1" if reason == "refused" else "hooks.example.com"
    with make_app(tmp_path, address_policy=loopback_policy(port)) as app:
        app.destinations.add("a", settings(f"http://{host}:{port}/", secrets=()))
        delivery_id = app.publish("order.paid", 1, event_id=1).deliveries[0]
        drain(app)
        category = "connect" if reason == "refused" else "dns"
        assert attempt_outcomes(app, delivery_id) == [("retryable", category)] * HOOK_POLICY.max_attempts
        (dead_letter,) = dead_letters(app)
        assert (dead_letter.cause, dead_letter.ambiguous) == ("attempts_exhausted", False)


@pytest.mark.promise("worker-slow-does-not-block")
@pytest.mark.full
def test_a_slow_destination_does_not_hold_up_the_others(tmp_path: Path) -> None:
    """Within the slots there are, a destination that does not answer costs the healthy one nothing."""

    def respond(request: ReceivedRequest, number: int) -> Reply:
        return None if request.path == "/slow" else 200

    with rig(tmp_path, respond, worker=WorkerSettings(slots=30)) as (app, receiver):
        app.destinations.add(
            "slow",
            unsigned_settings(receiver, "/slow", timeouts=Timeouts(first_byte=60, total=60), event_types=("slow.one",)),
        )
        app.destinations.add("fast", unsigned_settings(receiver, "/fast", event_types=("fast.one",)))
        slow_ids = [app.publish("slow.one", n, event_id=("slow", n)).deliveries[0] for n in range(10)]
        fast_ids = [app.publish("fast.one", n, event_id=n).deliveries[0] for n in range(50)]

        async def main() -> None:
            async with running_worker(app):
                await until_async(lambda: len(receiver.to("/fast")) == len(fast_ids) and receiver.to("/slow"))
                await until_async(
                    lambda: all(show_delivery(app, fast_id).disposition == "delivered" for fast_id in fast_ids)
                )
                assert not any(attempts(app, slow_id) for slow_id in slow_ids), "no slow request has ended"
                receiver._over.set()

        asyncio.run(main())


@pytest.mark.full
def test_the_default_policy_spreads_its_retries_over_days(tmp_path: Path) -> None:
    """The whole default schedule against a receiver that is down."""
    from redrive.domain.policy import WEBHOOKS

    clock = ManualClock()
    with rig(tmp_path, reply_sequence(503), clock=clock, random=lambda: 0.5) as (app, receiver):
        app.destinations.add("a", unsigned_settings(receiver, policy=WEBHOOKS))
        delivery_id = app.publish("order.paid", 1, event_id=1).deliveries[0]
        for _ in range(WEBHOOKS.max_attempts):
            clock.now = show_delivery(app, delivery_id).available_at
            app.run(burst=True)
        recorded_attempts = attempts(app, delivery_id)
        assert len(recorded_attempts) == len(receiver.got) == WEBHOOKS.max_attempts
        for before, after in pairwise(recorded_attempts):
            assert before.next_at is not None
            assert after.started_at >= before.next_at
            assert before.next_at - before.ended_at == WEBHOOKS.delay(before.number, 0.5)
        assert recorded_attempts[-1].started_at < show_delivery(app, delivery_id).deadline_at
        assert_verified(app)
