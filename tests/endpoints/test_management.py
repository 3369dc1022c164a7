"""Creating, changing and removing endpoints: validation, quotas and concurrent calls."""

from base64 import b64encode
from functools import partial

import pytest
from standardwebhooks import Webhook
from tests.support.endpoints_rig import CUSTOMER, concurrently

from redrive import Conflict, DestinationSettings, ForbiddenAddress, InvalidInput, NotFound
from redrive.errors import QuotaExceeded, RateLimited

pytestmark = pytest.mark.slow

on_sqlite_by_default = pytest.mark.full_except("sqlite")
INVALID = {
    "url": [
        *("", "acme.example/hooks", "ftp://acme.example", "https://", "https://acme.example/a b", None, b"https://a"),
        *(
            "https://acme.example/#top",
            "https://acme.example:0",
            "https://***@acme.example",
            "https://a.example/\ud800",
        ),
        *("https://user:hunter2/x@acme.example", "https://user:hunter2@", "https://acme.example/" + "x" * 2048),
    ],
    "headers": [
        *("X-Key: hunter2", [("X-Key", "hunter2")], {"X-Key": 1}, {"X-Key": None}, {"X Key": "hunter2"}, {1: "a"}),
        *({"X-Key": "hunter2\r\nHost: a"}, {"X-Key": "é"}, {"Host": "a"}, {"Webhook-Id": "a"}, {"A": "1", "a ": "2"}),
        *({"X-Key": "x" * 5000}, {f"X-{number}": "a" for number in range(33)}),
    ],
    "event_types": ["", "order.paid,order.sent", ["order*"], [None], 5, {"a": 1}, [f"t{n}" for n in range(65)]],
    "secret": ["", "hunter2\n", b"hunter2", 5, "x" * 1025, "whsec_not base64 hunter2"],
    "description": [5, "x" * 201, "a\0b"],
    "signatures": [[], ["unknown"], 5],
}


@on_sqlite_by_default
def test_invalid_argument_is_named_but_not_quoted_and_changes_nothing(saas):
    endpoint = saas.acme.create(saas.hooks.url("/acme"))
    for name, values in INVALID.items():
        for value in values:
            calls = [partial(saas.acme.create, **{"url": endpoint.url, name: value})]
            if value is not None:
                change = saas.acme.rotate_secret if name == "secret" else saas.acme.update
                calls.append(partial(change, endpoint, **{name: value}))
            for call in calls:
                with pytest.raises(InvalidInput) as error:
                    call()
                assert error.value.param == name, value
                assert "hunter2" not in str(error.value)
    assert saas.acme.list() == [endpoint]
    assert saas.acme.reveal_secret(endpoint) == endpoint.secret


@on_sqlite_by_default
def test_invalid_ids_times_and_pages_are_refused(saas):
    acme = saas.acme
    endpoint = acme.create(saas.hooks.url("/acme"))
    staff = saas.app.destinations.add(
        "crm", DestinationSettings(f"https://crm.example:{saas.hooks.port}"), tenant="acme"
    )
    other = saas.zenith.create(saas.hooks.url("/zenith"))
    endpoint_calls = [acme.get, acme.update, acme.disable, acme.enable, acme.remove, acme.reveal_secret]
    endpoint_calls += [acme.rotate_secret, acme.deliveries, acme.send_example, partial(acme.recover, since="1h")]
    for call in (*endpoint_calls, acme.delivery, acme.attempts, acme.payload, acme.resend):
        for unknown in (None, 5, "", "dst_\0", "dlv_1", staff.destination_id, other):
            with pytest.raises(NotFound):
                call(unknown)
    for call in (
        *(partial(acme.recover, since=since) for since in (None, "", "recently", saas.clock.now.replace(tzinfo=None))),
        partial(acme.recover, since="1h", until="2h"),
        *(partial(acme.rotate_secret, overlap=overlap) for overlap in (-1, 24, "24", "31d", None)),
        *(partial(acme.deliveries, **option) for option in ({"limit": 0}, {"status": "dead"}, {"after": "2"})),
        partial(acme.send_example, event_type="order.*"),
    ):
        with pytest.raises(InvalidInput):
            call(endpoint)


@on_sqlite_by_default
def test_pasted_input_is_trimmed_and_records_stand_for_their_ids(saas):
    url = saas.hooks.url("/acme")
    endpoint = saas.acme.create(
        f" {url}\n", event_types=" order.paid", headers={" X-Key ": " k "}, description=" Shop "
    )
    assert (endpoint.url, endpoint.event_types, endpoint.description) == (url, ("order.paid",), "Shop")
    published = [saas.publish().deliveries[0] for _ in range(3)]
    saas.work()
    assert [headers["x-key"] for _, headers, _ in saas.hooks.seen] == ["k"] * 3
    first = saas.acme.deliveries(endpoint, limit=2, status="succeeded", event_type="order.paid")
    second = saas.acme.deliveries(endpoint, after=first.next)
    assert ([item.id for item in first.items + second.items], second.next) == (published[::-1], None)
    assert [attempt.succeeded for attempt in saas.acme.attempts(first.items[0])] == [True]
    assert saas.acme.payload(first.items[0]).body == '{"order":3}'


@on_sqlite_by_default
def test_url_password_is_sent_as_basic_authentication_and_never_shown(saas):
    def with_user(user_info, path):
        return saas.hooks.url(path).replace("://", f"://{user_info}@")

    def next_authorization():
        saas.publish()
        saas.work()
        return saas.hooks.seen[-1][1].get("authorization")

    endpoint = saas.acme.create(with_user("shop:p%40ss:w@rd", "/a"), headers={"X-Key": "k"})
    basic = f"Basic {b64encode(b'shop:p@ss:w@rd').decode()}"
    assert (endpoint.url, endpoint.header_names) == (with_user("***", "/a"), ("X-Key",))
    assert next_authorization() == basic
    saas.acme.update(endpoint, url=with_user("***", "/b"), headers={"x-key": None})
    assert (next_authorization(), saas.hooks.seen[-1][1]["x-key"]) == (basic, "k")
    with pytest.raises(InvalidInput):
        saas.acme.update(endpoint, headers={"authorization": "Bearer token"})
    with pytest.raises(InvalidInput, match="replace"):
        saas.acme.update(endpoint, url=with_user("***", "/b").replace("127.0.0.1", "127.0.0.2"))
    assert saas.acme.update(endpoint, url=with_user("", "/c")).url == saas.hooks.url("/c")
    assert next_authorization() is None


@on_sqlite_by_default
def test_urls_follow_the_address_policy(saas):
    with saas.application(endpoint_address_policy=None) as strict:
        endpoint = strict.endpoints("acme").create("https://acme.example/hooks")
        for url in ("http://acme.example", "https://127.0.0.1", "https://a:b@localhost", "https://acme.example:22"):
            for call in (strict.endpoints("acme").create, partial(strict.endpoints("acme").update, endpoint)):
                with pytest.raises(ForbiddenAddress):
                    call(url=url)
        strict.endpoints("acme").remove(endpoint)
        saas.acme.create(saas.hooks.url("/plain"))
        (delivery_id,) = saas.publish().deliveries
        strict.run(burst=True)
    assert (saas.acme.delivery(delivery_id).status, saas.hooks.seen) == ("failed", [])


@pytest.mark.critical
def test_concurrent_creates_stop_at_the_quota(saas):
    saas.configure(max_endpoints=3)
    create = partial(saas.acme.create, saas.hooks.url("/acme"))
    results = concurrently(*[create] * 6)
    assert sum(type(result) is QuotaExceeded for result in results) == len(saas.acme.list()) == 3
    saas.zenith.create(saas.hooks.url("/zenith"))
    saas.acme.remove(saas.acme.list()[0])
    create()


@pytest.mark.critical
@pytest.mark.full_except("postgres")
def test_concurrent_updates_and_rotations_lose_nothing(saas):
    endpoint = saas.acme.create(saas.hooks.url("/old"))
    changes = {
        "url": saas.hooks.url("/new"),
        "headers": {"X-Key": "k"},
        "description": "Shop",
        "event_types": "order.*",
    }
    updates = [partial(saas.acme.update, endpoint, **{name: value}) for name, value in changes.items()]
    rotations = concurrently(*[partial(saas.acme.rotate_secret, endpoint)] * 3, *updates)[:3]
    saas.publish()
    saas.work()
    ((path, headers, body),) = saas.hooks.seen
    current = saas.acme.get(endpoint)
    assert (path, headers["x-key"], current.description, current.event_types) == ("/new", "k", "Shop", ("order.*",))
    for version in (endpoint, *rotations):
        Webhook(version.secret).verify(body, headers)


@on_sqlite_by_default
def test_only_customers_changes_are_rate_limited(saas):
    saas.configure(change_limit="2/min")
    endpoint = saas.acme.create(saas.hooks.url("/acme"), actor=CUSTOMER)
    saas.acme.disable(endpoint, actor=CUSTOMER)
    with pytest.raises(RateLimited) as error:
        saas.acme.enable(endpoint, actor=CUSTOMER)
    saas.acme.update(endpoint, description="by the application")
    saas.clock.advance(error.value.retry_after_s)
    assert saas.acme.enable(endpoint, actor=CUSTOMER).status == "active"


@on_sqlite_by_default
def test_customer_cannot_reverse_an_operators_disable_even_after_its_own(saas):
    endpoint = saas.acme.disable(saas.acme.create(saas.hooks.url("/acme")), actor=CUSTOMER)
    saas.app.destinations.disable(endpoint.id, reason="abuse")
    assert saas.acme.disable(endpoint, actor=CUSTOMER).disabled_reason == "staff"
    with pytest.raises(Conflict):
        saas.acme.enable(endpoint, actor=CUSTOMER)
    (delivery_id,) = saas.publish().deliveries
    saas.work()
    assert saas.received() == []
    saas.acme.enable(endpoint)
    saas.work()
    assert saas.received() == [delivery_id]


@on_sqlite_by_default
def test_unsubscribing_and_removing_cancel_retries(saas):
    saas.hooks.answers["/acme"] = 500
    endpoint = saas.acme.create(saas.hooks.url("/acme"))
    (paid,), (refunded,) = saas.publish().deliveries, saas.publish("order.refunded").deliveries
    saas.work()
    saas.acme.update(endpoint, event_types=["order.paid"])
    assert saas.acme.delivery(refunded).status == "cancelled"
    saas.work(after="1h")
    saas.acme.remove(endpoint)
    saas.work(after="1h")
    assert sorted(saas.received()) == sorted([paid, refunded, paid])
    assert (saas.app.operations.show(paid).disposition, saas.publish().deliveries) == ("cancelled", ())


@on_sqlite_by_default
def test_catalog_limits_subscriptions_and_provides_examples(saas):
    saas.configure(event_types={"order.paid": {"description": "Paid", "example": {"total": 5}}, "user.added": "Added"})
    with pytest.raises(InvalidInput):
        saas.acme.create(saas.hooks.url("/a"), event_types=["order.payed"])
    endpoint = saas.acme.create(saas.hooks.url("/a"), event_types=["order.*"])
    saas.acme.create(saas.hooks.url("/b"))
    with pytest.raises(Conflict):
        saas.acme.send_example(endpoint, "user.added")
    assert saas.acme.send_example(endpoint).is_example
    saas.work()
    ((path, headers, body),) = saas.hooks.seen
    assert (path, Webhook(endpoint.secret).verify(body, headers)) == ("/a", {"total": 5, "example": True})


@pytest.mark.parametrize("saas", ["sqlite"], indirect=True)
def test_empty_selection_never_subscribes_to_all_event_types(saas):
    url = saas.hooks.url("/acme")
    endpoint = saas.acme.create(url, event_types=["order.paid"])
    for call in (partial(saas.acme.create, url), partial(saas.acme.update, endpoint)):
        for selection in ([], (), set()):
            with pytest.raises(InvalidInput) as error:
                call(event_types=selection)
            assert error.value.param == "event_types"
    assert [stored.event_types for stored in saas.acme.list()] == [("order.paid",)]
