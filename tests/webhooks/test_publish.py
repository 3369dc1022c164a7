"""Publish: who gets an event, and that it stays so; what is held; what cannot be published."""

import asyncio
import contextlib
import math
import sqlite3
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
from tests.support.engine_support import (
    ReceivedRequest,
    Receiver,
    Reply,
    assert_verified,
    attempt_outcomes,
    dead_letters,
    drain,
    make_app,
    query,
    rig,
    running_worker,
    settings,
    show_delivery,
)
from tests.support.waiting import until_async

from redrive import UNIQUE, Conflict, InvalidInput
from redrive.errors import ForbiddenAddress, NotFound, PayloadInvalid, PayloadTooLarge
from redrive.webhooks import switching
from redrive.webhooks.compiled import CACHE_TTL_S
from redrive.webhooks.publish import Event
from redrive.webhooks.settings import DestinationSettings, SigningSecret


def unsigned_settings(receiver: Receiver, path: str, **options: Any) -> DestinationSettings:
    return settings(receiver.url(path), secrets=(), **options)


# --- fan-out --------------------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.promise("publish-wildcards", "destination-registry")
def test_events_go_to_the_tenants_destinations_whose_filters_match(tmp_path: Path) -> None:
    with rig(tmp_path) as (app, receiver):
        for name, filters in {
            "exact": ("order.paid",),
            "star": ("order.*",),
            "deep": ("order.**",),
            "two": ("user.created", "order.paid.late"),
            "all": ("*",),
            "none": (),
        }.items():
            app.destinations.add(name, unsigned_settings(receiver, f"/{name}", event_types=filters))
        app.destinations.add("other", unsigned_settings(receiver, "/other"), tenant="acme")
        sent = {
            event: app.publish(event, {}, event_id=event) for event in ("order.paid", "order.paid.late", "user.created")
        }
        acme_event = app.publish("order.paid", {}, event_id="order.paid", tenant="acme")
        drain(app)
        paths_by_event = {
            event: sorted(
                request.path[1:]
                for request in receiver.got
                if request.headers["redrive-event-id"] == publication.event_id
            )
            for event, publication in sent.items()
        }
        assert paths_by_event == {
            "order.paid": ["all", "deep", "exact", "none", "star"],
            "order.paid.late": ["all", "deep", "none", "two"],
            "user.created": ["all", "none", "two"],
        }
        assert [
            request.path for request in receiver.got if request.headers["redrive-event-id"] == acme_event.event_id
        ] == ["/other"]
        assert_verified(app)


@pytest.mark.promise("fanout-frozen")
def test_republished_event_is_not_sent_to_destinations_added_later(tmp_path: Path) -> None:
    with rig(tmp_path) as (app, receiver):
        app.destinations.add("early", unsigned_settings(receiver, "/early"))
        first = app.publish("order.paid", {"n": 1}, event_id=1)
        app.destinations.add("late", unsigned_settings(receiver, "/late"))
        duplicate = app.publish("order.paid", {"n": 1}, event_id=1)
        assert (first.created, duplicate.created) == (True, False)
        assert duplicate.event_id == first.event_id
        assert duplicate.deliveries == first.deliveries
        assert len(app.publish("order.paid", {"n": 1}, event_id=2).deliveries) == 2
        drain(app)
        assert sorted(request.path for request in receiver.got) == ["/early", "/early", "/late"]
        assert_verified(app)


@pytest.mark.slow
@pytest.mark.promise("identity-conflict")
@pytest.mark.parametrize("change", ["payload", "type", "content type"])
@pytest.mark.full_except("payload")
def test_same_event_id_with_different_content_is_a_conflict(tmp_path: Path, change: str) -> None:
    with rig(tmp_path) as (app, receiver):
        app.destinations.add("a", unsigned_settings(receiver, "/a"))
        app.publish("order.paid", {"n": 1}, event_id=1)
        event = {
            "payload": Event("order.paid", {"n": 2}, 1),
            "type": Event("order.lost", {"n": 1}, 1),
            "content type": Event("order.paid", {"n": 1}, 1, content_type="application/vnd.a+json"),
        }[change]
        with pytest.raises(Conflict) as caught:
            app.publish_many([Event("order.paid", {"n": 3}, 3), event])
        assert caught.value.param == "event_id"
        assert query(app, "SELECT count(*) FROM event") == [(1,)]
        assert query(app, "SELECT decided FROM repeat") == [("conflict",)]
        drain(app)
        assert [request.body for request in receiver.got] == [b'{"n":1}']
        assert_verified(app)


@pytest.mark.promise("fanout-frozen")
def test_event_without_subscribers_is_stored_and_deduplicated(tmp_path: Path) -> None:
    with make_app(tmp_path) as app:
        first, duplicate = (app.publish("order.paid", {"n": 1}, event_id=1) for _ in range(2))
        assert (first.created, first.deliveries) == (True, ())
        assert (duplicate.created, duplicate.deliveries) == (False, ())
        with pytest.raises(Conflict):
            app.publish("order.paid", {"n": 2}, event_id=1)
        assert query(app, "SELECT count(*), max(fan_out) FROM event") == [(1, 0)]
        assert_verified(app)


@pytest.mark.promise("publish-atomic")
def test_publish_many_accepts_all_or_nothing(tmp_path: Path) -> None:
    with rig(tmp_path) as (app, receiver):
        app.destinations.add("a", unsigned_settings(receiver, "/a"))
        with pytest.raises(InvalidInput):
            app.publish_many([Event("order.paid", 1, 1), Event("order paid", 1, 2)])
        assert query(app, "SELECT count(*) FROM event") == [(0,)]
        publications = app.publish_many(
            [Event("order.paid", 1, 1), Event("order.paid", 1, UNIQUE), Event("order.paid", 1, 1)]
        )
        assert [publication.created for publication in publications] == [True, True, False]
        assert publications[0].deliveries == publications[2].deliveries


@pytest.mark.promise("job-scope")
def test_scope_label_of_a_delivery_defaults_to_its_destinations_and_can_be_overridden_on_publish(
    tmp_path: Path,
) -> None:
    with rig(tmp_path) as (app, receiver):
        app.destinations.add("a", unsigned_settings(receiver, "/a", scope="shop-1"))
        first_id = app.publish("order.paid", 1, event_id=1).deliveries[0]
        second_id = app.publish("order.paid", 1, event_id=2, scope="shop-2").deliveries[0]
        assert [show_delivery(app, first_id).scope, show_delivery(app, second_id).scope] == ["shop-1", "shop-2"]


@pytest.mark.promise("duplicates-none-without-faults")
def test_concurrent_async_publishes_of_one_event_create_one_delivery(tmp_path: Path) -> None:
    with rig(tmp_path) as (app, receiver):
        app.destinations.add("a", unsigned_settings(receiver, "/a"))

        async def main() -> list[Any]:
            return await asyncio.gather(*(app.publish_async("order.paid", {"n": 1}, event_id=1) for _ in range(40)))

        publications = asyncio.run(main())
        assert sum(publication.created for publication in publications) == 1
        assert len({publication.deliveries for publication in publications}) == 1
        drain(app)
        assert len(receiver.got) == 1


# --- disabled is held -----------------------------------------------------------------------------------


@pytest.mark.promise("disabled-parked", "disabled-held")
def test_a_disabled_destinations_events_are_held_and_released_by_enable(tmp_path: Path) -> None:
    with rig(tmp_path) as (app, receiver):
        app.destinations.add("a", unsigned_settings(receiver, "/a"))
        waiting_id = app.publish("order.paid", 1, event_id="before").deliveries[0]
        assert app.destinations.disable("a", reason="maintenance") == 1
        held_id = app.publish("order.paid", 1, event_id="while").deliveries[0]
        assert show_delivery(app, held_id).hold == "destination_disabled"  # before any worker has looked
        drain(app)
        for delivery_id in (waiting_id, held_id):
            view = show_delivery(app, delivery_id)
            assert (view.disposition, view.hold, view.attempt, view.fence) == ("waiting", "destination_disabled", 0, 0)
        assert receiver.connections == 0
        assert app.operations.status().held.count == 2
        assert_verified(app)
        assert app.destinations.enable("a") == 2
        drain(app)
        assert {request.delivery for request in receiver.got} == {waiting_id, held_id}
        assert_verified(app)


@pytest.mark.promise("disabled-parked")
def test_delivery_claimed_for_a_disabled_destination_is_held_without_using_an_attempt(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Disabled after the claim, or by a crash between marking and holding: the row itself is not held yet."""
    monkeypatch.setattr("redrive.webhooks.catalog.CACHE_TTL_S", 0)
    with rig(tmp_path) as (app, receiver):
        app.destinations.add("a", unsigned_settings(receiver, "/a"))
        first_id = app.publish("order.paid", 1, event_id=1).deliveries[0]

        async def main() -> None:
            async with running_worker(app):
                # The start's repair is over; now only the registry says so.
                await until_async(lambda: app.operations.status().workers)
                await until_async(lambda: show_delivery(app, first_id).disposition == "delivered")
                with contextlib.closing(sqlite3.connect(app.ledger.path)) as conn:
                    conn.execute("UPDATE destination SET enabled = 0")
                    conn.execute("UPDATE ledger SET registry = registry + 1")
                    conn.commit()
                second_id = app.publish("order.paid", 1, event_id=2).deliveries[0]
                with contextlib.closing(sqlite3.connect(app.ledger.path)) as conn:
                    conn.execute("UPDATE delivery_state SET hold = 0 WHERE disposition = 0")
                    conn.commit()
                await until_async(lambda: show_delivery(app, second_id).fence == 1)
                await until_async(lambda: show_delivery(app, second_id).hold == "destination_disabled")
                view = show_delivery(app, second_id)
                assert (view.disposition, view.attempt, view.deferrals) == ("waiting", 0, 1)

        asyncio.run(main())
        assert len(receiver.got) == 1


@pytest.mark.promise("disabled-parked")
@pytest.mark.full
def test_event_published_right_after_reenabling_a_destination_is_delivered_despite_a_stale_cache(
    tmp_path: Path,
) -> None:
    with rig(tmp_path) as (app, receiver):
        app.destinations.add("a", unsigned_settings(receiver, "/a"))

        async def main() -> None:
            async with running_worker(app):
                for turn in range(3):
                    await asyncio.to_thread(app.destinations.disable, "a", reason="test")
                    await asyncio.sleep(CACHE_TTL_S + 0.05)
                    # The worker looks, and remembers for a while that the destination is disabled.
                    with contextlib.closing(sqlite3.connect(app.ledger.path)) as conn:
                        held = app.publish("order.paid", 1, event_id=("held", turn)).deliveries[0]
                        conn.execute("UPDATE delivery_state SET hold = 0 WHERE disposition = 0")
                        conn.commit()
                    await until_async(lambda held=held: show_delivery(app, held).deferrals == 1)  # type: ignore[misc]
                    await asyncio.to_thread(app.destinations.enable, "a")
                    fresh = app.publish("order.paid", 1, event_id=("fresh", turn)).deliveries[0]
                    for delivery_id in (held, fresh):
                        await until_async(
                            lambda delivery_id=delivery_id: show_delivery(app, delivery_id).disposition == "delivered"
                        )  # type: ignore[misc]

        asyncio.run(main())
        assert len(receiver.got) == 6
        assert_verified(app)


@pytest.mark.promise("disabled-parked", "worker-start-is-cheap")
def test_worker_startup_holds_or_releases_deliveries_after_a_destination_was_only_partly_toggled(
    tmp_path: Path,
) -> None:
    with rig(tmp_path) as (app, receiver):
        app.destinations.add("off", unsigned_settings(receiver, "/off"))
        app.destinations.add("on", unsigned_settings(receiver, "/on"))
        delivery_ids = app.publish("order.paid", 1, event_id=1).deliveries
        app.destinations.disable("on", reason="test")
        with contextlib.closing(sqlite3.connect(app.ledger.path)) as conn:
            # As after a death between the registry's change and the rows'.
            conn.execute("UPDATE destination SET enabled = (name = 'on')")
            conn.commit()
        drain(app)
        assert [request.path for request in receiver.got] == ["/on"]
        assert sorted(str(show_delivery(app, delivery_id).hold) for delivery_id in delivery_ids) == [
            "None",
            "destination_disabled",
        ]
        assert_verified(app)


@pytest.mark.promise("gone-disables")
def test_http_410_dead_letters_one_delivery_and_disables_the_destination(tmp_path: Path) -> None:
    def respond(request: ReceivedRequest, number: int) -> Reply:
        return 410

    from redrive.worker.settings import WorkerSettings

    with rig(tmp_path, respond, worker=WorkerSettings(slots=1)) as (app, receiver):
        app.destinations.add("a", unsigned_settings(receiver, "/a"))
        app.destinations.add(
            "b", unsigned_settings(receiver, "/b", event_types=("order.*",), overrides=(("410", "delivered"),))
        )
        publications = [app.publish("order.paid", n, event_id=n) for n in range(4)]
        drain(app)
        destination = app.destinations.get("a")
        assert (destination.enabled, destination.disabled_why) == (False, "410 Gone")
        assert app.destinations.get("b").enabled
        assert len(receiver.to("/a")) == 1
        assert len(receiver.to("/b")) == 4
        (dead_letter,) = dead_letters(app)
        assert (dead_letter.cause, dead_letter.category, dead_letter.destination) == (
            "permanent",
            "gone",
            destination.destination_id,
        )
        views = [
            show_delivery(app, delivery_id) for publication in publications for delivery_id in publication.deliveries
        ]
        assert sum(view.hold == "destination_disabled" for view in views) == 3
        assert query(app, "SELECT action, reason FROM audit WHERE action LIKE '%disable'") == [
            ("destination.disable", "410 Gone")
        ]
        assert_verified(app)


@pytest.mark.promise("disabled-held")
def test_delivery_to_an_automatically_disabled_destination_expires(tmp_path: Path) -> None:
    from tests.support.engine_support import ManualClock

    clock = ManualClock()
    with rig(tmp_path, clock=clock) as (app, receiver):
        destination = app.destinations.add("a", unsigned_settings(receiver, "/a"))
        switching.disable_gone(app.ledger, destination.destination_id, probe_us=30 * 86_400 * 10**6)
        app.publish("order.paid", 1, event_id=1)
        clock.advance(4 * 86_400)

        async def main() -> None:
            async with running_worker(app):
                await until_async(lambda: dead_letters(app))

        asyncio.run(main())
        (dead_letter,) = dead_letters(app)
        assert (dead_letter.cause, dead_letter.category) == ("age_exhausted", "destination_disabled")
        assert receiver.connections == 0


# --- bad input ------------------------------------------------------------------------------------------


@pytest.mark.promise("bad-names")
@pytest.mark.parametrize(
    "event_type",
    ["", "order paid", "order..paid", ".order", "order.", "order.*", "ördér", "a\r\nb", "x" * 500, None, 7],
)
def test_bad_event_types_are_refused(tmp_path: Path, event_type: Any) -> None:
    with make_app(tmp_path) as app, pytest.raises(InvalidInput) as caught:
        app.publish(event_type, {}, event_id=1)
    assert caught.value.param == "event_type"


@pytest.mark.promise("identity-key-required", "bad-names")
@pytest.mark.parametrize(
    ("options", "param"),
    [
        ({"tenant": "a\x00"}, "tenant"),
        ({"tenant": ""}, "tenant"),
        ({"scope": "a\n"}, "scope"),
        ({"content_type": "a/b\r\nX-Injected: 1"}, "content_type"),
        ({"content_type": "text"}, "content_type"),
        ({"content_type": ""}, "content_type"),
        ({"occurred_at": datetime(2030, 1, 1)}, "occurred_at"),  # noqa: DTZ001
        ({"event_id": None}, "event_id"),
        ({"event_id": 1.5}, "event_id"),
        ({"event_id": ""}, "event_id"),
    ],
    ids=str,
)
def test_bad_arguments_are_refused_and_store_nothing(tmp_path: Path, options: dict[str, Any], param: str) -> None:
    with make_app(tmp_path) as app:
        with pytest.raises(InvalidInput) as caught:
            app.publish("order.paid", {}, **{"event_id": 1, **options})
        assert caught.value.param == param
        assert query(app, "SELECT count(*) FROM event") == [(0,)]


@pytest.mark.promise("bad-json")
@pytest.mark.parametrize(
    "payload",
    [math.nan, {"a": "\ud800"}, b'{"a": NaN}', b"{", b"\xff", '{"a": "\\ud800"}', b"1e999", b"", "\ud800"],
    ids=repr,
)
def test_invalid_json_payload_is_rejected(tmp_path: Path, payload: Any) -> None:
    with make_app(tmp_path) as app:
        with pytest.raises(InvalidInput) as caught:
            app.publish("order.paid", payload, event_id=1)
        assert caught.value.param == "payload"
        assert query(app, "SELECT count(*) FROM event") == [(0,)]


@pytest.mark.promise("payload-limit")
def test_a_payload_over_the_limit_is_refused(tmp_path: Path) -> None:
    with make_app(tmp_path, max_payload_bytes=10) as app:
        app.publish("order.paid", b'"12345678"', event_id=1)
        with pytest.raises(PayloadTooLarge):
            app.publish("order.paid", b'"123456789"', event_id=2)


@pytest.mark.promise("guard-create-and-dial", "guard-ports-and-cidr")
@pytest.mark.parametrize(
    "url",
    [
        "http://127.0.0.1:{port}/",
        "http://127.1:{port}/",
        "http://2130706433:{port}/",
        "http://0x7f.1:{port}/",
        "http://localhost:{port}/",
        "http://[::ffff:127.0.0.1]:{port}/",
        "http://10.0.0.1:{port}/",
        "http://169.254.169.254:{port}/",
        "https://example.com:8443/",
        "http://example.com/",
    ],
)
def test_forbidden_addresses_are_refused_when_a_destination_is_made(tmp_path: Path, url: str) -> None:
    from redrive.webhooks.guard import AddressPolicy

    with Receiver() as receiver:
        policy = AddressPolicy.build([], [443, receiver.port], allow_http="example" not in url)
        with make_app(tmp_path, address_policy=policy) as app:
            destination_settings = settings(url.format(port=receiver.port), secrets=())
            with pytest.raises(ForbiddenAddress) as caught:
                app.destinations.add("a", destination_settings)
            assert caught.value.param == "url"
            assert query(app, "SELECT count(*) FROM destination") == [(0,)]
        assert receiver.connections == 0


@pytest.mark.promise("bad-url")
@pytest.mark.parametrize(
    "options",
    [
        {"url": "not a url"},
        {"url": "ftp://example.com/"},
        {"url": "https://user:pw@example.com/"},
        {"url": "https://example.com\\@evil.example/"},
        {"url": "https://example.com/\r\nX: 1"},
        {"headers": (("X-A", "a\r\nX-Injected: 1"),)},
        {"headers": (("X-A", "a\x00"),)},
        {"headers": (("X A", "a"),)},
        {"headers": (("X-A", 7),)},
        {"headers": (("Webhook-Id", "a"),)},
        {"headers": (("Host", "a"),)},
        {"headers": (("Authorization", "Bearer abcdefabcdefabcdef"),)},
        {"event_types": ("order.",)},
        {"secrets": (SigningSecret("whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"),)},
        {"secrets": (SigningSecret("file:relative"),)},
        {"acknowledge": "abc"},
        {"confirm": "a b"},
    ],
    ids=str,
)
def test_bad_destinations_are_refused(options: dict[str, Any]) -> None:
    with pytest.raises(InvalidInput) as caught:
        DestinationSettings(**{"url": "https://example.com/", **options})
    assert caught.value.param in {"url", "headers", "event_types", "secrets", "acknowledge", "confirm", "secret"}
    assert "MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw" not in str(caught.value)
    assert "abcdefabcdef" not in str(caught.value)


def test_destination_names_are_validated_and_unique_per_tenant(tmp_path: Path) -> None:
    with rig(tmp_path) as (app, receiver):
        app.destinations.add("a", unsigned_settings(receiver, "/a"))
        with pytest.raises(Conflict):
            app.destinations.add("a", unsigned_settings(receiver, "/b"))
        app.destinations.add("a", unsigned_settings(receiver, "/b"), tenant="other")
        for bad in ("", "a b", "a\n"):
            with pytest.raises(InvalidInput):
                app.destinations.add(bad, unsigned_settings(receiver, "/b"))
        with pytest.raises(NotFound):
            app.destinations.disable("nobody", reason="test")
        for blank in ("", " ", "\n\t"):
            with pytest.raises(InvalidInput) as caught:
                app.destinations.disable("a", reason=blank)
            assert caught.value.param == "reason"
        assert app.destinations.get("a").enabled
        with pytest.raises(PayloadInvalid):
            app.publish("order.paid", b"{", event_id=1)


@pytest.mark.slow
@pytest.mark.promise("identity-destination-by-id")
def test_changing_a_destination_url_keeps_its_delivery_ids(tmp_path: Path) -> None:
    with rig(tmp_path) as (app, receiver):
        destination = app.destinations.add("a", unsigned_settings(receiver, "/old"))
        delivery_ids = app.publish("order.paid", 1, event_id=1).deliveries
        app.destinations.update("a", unsigned_settings(receiver, "/new"))
        assert app.destinations.get("a").destination_id == destination.destination_id
        assert app.publish("order.paid", 1, event_id=1).deliveries == delivery_ids
        drain(app)
        assert [request.path for request in receiver.got] == ["/new"]
        assert attempt_outcomes(app, delivery_ids[0]) == [("delivered", "ok")]


def test_publish_stores_the_events_occurred_at_timestamp(tmp_path: Path) -> None:
    with make_app(tmp_path) as app:
        app.publish("order.paid", 1, event_id=1, occurred_at=datetime(2026, 8, 21, 2, tzinfo=UTC))
        assert query(app, "SELECT occurred_at FROM event") == [(1_787_277_600_000_000,)]
