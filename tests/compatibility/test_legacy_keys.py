"""Keys that were stored while each spelling had its own ID, and before the encoding of payloads was frozen."""

import asyncio
import json
from base64 import b64encode
from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Any
from uuid import UUID

import pytest
from tests.compatibility.sample_ledger import KEYS, Patch, Shop
from tests.compatibility.upgrades import soon_after
from tests.support import stored
from tests.support.identity_reference import reference_base32, reference_id
from tests.support.raw_sql import execute

from redrive import Conflict
from redrive.domain.envelope import payload_hash
from redrive.jobs.producer.large_batch import LARGE_BATCH
from redrive.ledger import opening
from redrive.ledger.queries.criteria import DeliveryFilter
from redrive.testing import Clock

pytestmark = [
    pytest.mark.slow,
    pytest.mark.critical,
    pytest.mark.real_migrations,
    pytest.mark.promise("identity-across-versions"),
]
VERSION = "1.0.0rc2.dev0+244cc2f"
ORDER = UUID(int=8)
TOMBSTONES = ["8", ("8", 9), (8, "9"), ("a", ("10", ORDER)), ("1", 2, "3", 4, "5", ORDER)]
"""Keys that are added to the stored ledger, whose own are in ``KEYS``."""
OTHER_SPELLINGS = [(8, "8"), (str(UUID(int=7)), UUID(int=7)), (("invoice", "7"), ("invoice", 7))]
OTHER_SPELLINGS += [(("a", (10, str(ORDER))), ("a", ("10", ORDER)))]
"""Keys that were never stored, each with its stored spelling."""


def legacy_id(key: Any) -> bytes:
    return reference_id("delivery", ("step", "default", key if isinstance(key, tuple) else (key,)))


def job_id(key: Any) -> str:
    return "dlv_" + reference_base32(legacy_id(key))


def add_legacy_keys(url: str) -> None:
    """Add the spellings that the stored ledger lacks, as its release would have written them."""
    is_postgres = opening.is_postgres(url)

    def run(statement: str, *values: bytes) -> None:
        blobs = [f"'\\x{value.hex()}'" if is_postgres else f"x'{value.hex()}'" for value in values]
        execute(url, statement.format(*blobs).replace("@", "redrive." if is_postgres else ""))

    seq = "nextval('@delivery_seq')" if is_postgres else "(SELECT max(seq) + 1 FROM identity)"
    for key in TOMBSTONES:
        run(
            "INSERT INTO @identity (seq, first_seen, purged_at, delivery_id, payload_hash) "
            f"VALUES ({seq}, 1, 1, {{}}, {{}})",
            legacy_id(key),
            payload_hash("application/json", b'{"name":"invoice"}'),
        )
    columns = "accepted_at, envelope_version, event_type, tenant, content_type, payload_hash, payload"
    event_seq = "nextval('@event_seq')" if is_postgres else "1000"
    run(
        f"INSERT INTO @event (event_seq, event_id, event_key, fan_out, {columns}) "
        f"SELECT {event_seq}, {{}}, '5', 0, {columns} FROM @event WHERE event_key = '1'",
        reference_id("event", ("acme", ("5",))),
    )
    run("UPDATE @pending_key SET key_id = {} WHERE key_id = {}", legacy_id("11"), legacy_id("sync"))
    run("UPDATE @batch SET batch_id = {} WHERE key = 'january'", legacy_batch_id())
    old, new = (b64encode(legacy_id(key)).decode() for key in ("march payout", "12"))
    request = f"""replace(replace(request, '{old}', '{new}'), '"key_text":"march payout"', '"key_text":"12"')"""
    run(f"UPDATE @batch_callback SET request = {request}")


def legacy_batch_id() -> bytes:
    key = b"l" + (11).to_bytes(8) + b"s" + (2).to_bytes(8) + b"13"
    return reference_id("batch", ("default", key))


@pytest.fixture
def shop(url: str) -> Iterator[Shop]:
    stored.load(VERSION, url)
    add_legacy_keys(url)
    shop = Shop(url, clock=Clock(datetime.fromtimestamp(soon_after(stored.read_json(VERSION, url))() / 1e6, UTC)))
    with shop.app:
        shop.app.init()
        yield shop


def check_jobs(shop: Shop) -> None:
    pairs = [*((key, key) for key in (*KEYS, *TOMBSTONES)), *OTHER_SPELLINGS]
    expected = [(job_id(stored_key), False) for _, stored_key in pairs]
    for options in ({}, {"sequence": "invoices"}, {"timeout": 5}):
        jobs = [shop.step.using(key=key, **options).enqueue("invoice") for key, _ in pairs]
        assert [(job.id, job.created) for job in jobs] == expected
    for count in (0, LARGE_BATCH):
        new_keys = range(1000, 1000 + count)
        specs = [
            shop.step.using(key=key, delay="9h").spec("invoice") for key in (*new_keys, *(key for key, _ in pairs))
        ]
        jobs = shop.app.enqueue_many(specs)
        assert [(job.id, job.created) for job in jobs] == [(job_id(key), True) for key in new_keys] + expected
    first = shop.step.using(key="20", delay="9h").enqueue("new")
    assert (first.id, first.created) == (job_id(20), True)
    assert shop.step.using(key=20).enqueue("new").id == first.id
    found = shop.app.operations.search(DeliveryFilter(handler="step", tenant="default", key="7"))
    assert {job.id for job in found.items} == {job_id(7), job_id("7")}


def check_events(shop: Shop) -> None:
    for key, stored_key, options in [("5", "5", {}), (5, "5", {"sequence": "orders"}), ("1", 1, {})]:
        event = shop.app.publish("order.paid", {"order": 1}, event_id=key, tenant="acme", **options)
        expected = "evt_" + reference_base32(reference_id("event", ("acme", (stored_key,))))
        assert (event.id, event.created) == (expected, False)
        assert shop.app.operations._event_payload("acme", key) == ("application/json", b'{"order":1}')
        with pytest.raises(Conflict):
            shop.app.publish("order.paid", {"order": 0}, event_id=key, tenant="acme")


def check_batches_and_pending_keys(shop: Shop) -> None:
    for key in (13, "13"):
        batch = shop.app.batch([shop.spec("january")], on_success=shop.spec("january payout"), key=key)
        assert (batch.id, batch.created) == ("bch_" + reference_base32(legacy_batch_id()), False)
    batch = shop.app.batch([shop.step.using(key=key).spec("invoice") for key in ("7", str(UUID(int=7)))])
    assert [member.delivery for member in batch.members()] == [job_id("7"), job_id(UUID(int=7))]
    for key in (11, "11"):
        assert not shop.step.using(key=key, if_pending="keep").enqueue("sync").created
    assert shop.step.using(key=12).enqueue("march payout").created  # before the stored callback, whose key is "12"


def check_sql(url: str) -> None:
    pairs = [(7, 7), ("7", "7"), (["8", 9], ("8", 9)), ([8, "9"], (8, "9")), *OTHER_SPELLINGS]
    for key, stored_key in pairs:
        call = f"""redrive.enqueue('step', '{{"name": "invoice"}}', '{json.dumps(key)}')"""
        assert execute(url, f"SELECT delivery_id, decided FROM {call}") == [(job_id(stored_key), "duplicate")]
    call = """redrive.publish('order.paid', '{"order": 1}', '5', 'acme')"""
    expected = "evt_" + reference_base32(reference_id("event", ("acme", ("5",))))
    assert execute(url, f"SELECT event_id, decided FROM {call}") == [(expected, "duplicate")]
    assert execute(url, "SELECT * FROM redrive.cancel('default', '7', 'step')") == [(0, 0, 2)]
    assert execute(url, "SELECT * FROM redrive.cancel('default', '11', 'step')") == [(1, 0, 0)]


def test_upgrade_keeps_the_id_of_every_spelling(shop: Shop, url: str) -> None:
    check_jobs(shop)
    check_events(shop)
    check_batches_and_pending_keys(shop)
    if opening.is_postgres(url):
        check_sql(url)
    shop.app.pause(tenant="acme", reason="its webhooks have no receiver")
    shop.app.run(burst=True)
    assert shop.calls.count("march") == shop.calls.count("march payout") == 1


def test_key_from_before_the_upgrade_conflicts_only_if_the_call_has_no_unset_fields(shop: Shop) -> None:
    app, partial, complete = shop.app, Patch(name="unnamed"), Patch(name="unnamed", note=None)
    spec = shop.update.using(key="patch").spec(partial)
    first = shop.update.using(key="patch").enqueue(Patch(note=None))
    assert not first.created
    for (job,) in (app.enqueue_many([spec]), asyncio.run(app.enqueue_many_async([spec]))):
        assert (job.id, job.created) == (first.id, False)
    assert shop.update.using(key="patch", sequence="edits").enqueue(partial) == first
    assert [member.delivery for member in app.batch([spec]).members()] == [first.id]
    for changed in (shop.step.using(key=7), shop.step.using(key=11, if_pending="keep")):
        with pytest.raises(Conflict):
            changed.enqueue("another")

    shop.update.using(key="new").enqueue(complete)
    with pytest.raises(Conflict):
        shop.update.using(key="new").enqueue(Patch(note=None))


def test_keep_after_an_upgrade_runs_beside_an_attempted_job_with_another_payload(url: str) -> None:
    def update(patch: Patch) -> None:
        raise ConnectionError

    with Shop(url).app as app:
        app.init()
        fail = app.task(name="fail")(update)
        retried = fail.using(key=1, if_pending="keep").enqueue(Patch(name="pay", note=None))
        app.run(burst=True)
        execute(url, f"UPDATE {'redrive.' * opening.is_postgres(url)}ledger SET legacy_seq = 1")
        jobs = [fail.using(key=1, if_pending="keep").enqueue(Patch(name="pay")) for _ in range(2)]
        assert [(job.created, job.replaced) for job in jobs] == [(True, None), (False, None)]
        assert retried.state == "waiting"
