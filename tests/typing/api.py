"""The whole public API, used as its users do. It is type-checked (mypy --strict) and never run."""

import asyncio
import sqlite3
from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from typing import assert_type
from uuid import UUID

import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncConnection, AsyncSession
from sqlalchemy.orm import Session

from redrive import (
    UNIQUE,
    AddressPolicy,
    BurstResult,
    Conflict,
    Context,
    Destination,
    DestinationSettings,
    Event,
    InvalidInput,
    Jitter,
    Job,
    JobSpec,
    LedgerBusy,
    LedgerError,
    NoOp,
    NotFound,
    OnUnknown,
    Permanent,
    Policy,
    Publication,
    Redrive,
    RedriveError,
    Retry,
    SigningSecret,
    Timeouts,
    TooMuchWaiting,
    UnconfirmedDelivery,
    Unknown,
    WorkerSettings,
    __version__,
    receiver,
)
from redrive.client import Client
from redrive.ledger.records import AttemptView, DeliveryView
from redrive.operations.replays.preview import Selection
from redrive.receiver import DUPLICATE, Inbox, Message
from redrive.webhooks.signing import SignatureInvalid, verify

assert_type(__version__, str)

app = Redrive(
    "sqlite:///redrive.db",
    environment="production",
    worker=WorkerSettings(slots=50, lease_s="30s", reap_s=timedelta(seconds=1), poll_s=5, drain_s=20.0, threads=16),
    max_payload_bytes=1024,
    address_policy=AddressPolicy.build(["10.0.0.0/8"], [443, 8443], allow_http=False),
    producer="shop",
    path="import",
    clock=lambda: 0,
    random=lambda: 0.5,
)
assert_type(app.init(), list[str])
app.address_policy = AddressPolicy.build(["10.0.0.0/8"])
assert_type(app.address_policy, AddressPolicy)

policy = Policy(
    max_attempts=6,
    max_age="6h",
    base=timedelta(seconds=2),
    factor=2.0,
    cap="15m",
    floor=0,
    jitter=Jitter.EQUAL,
    retry_after_cap="1h",
    on_unknown=OnUnknown.CONFIRM,
)


async def is_there(context: Context, payload: object) -> bool | None:
    return None if context.ambiguous else True


@app.handler(
    "invoice",
    policy=policy,
    timeout=timedelta(seconds=30),
    unknown="confirm",
    confirm=is_there,
    outcomes={KeyError: Permanent("policy"), TimeoutError: Retry(after="5m"), ValueError: NoOp(), OSError: Unknown()},
    decoders={1: bytes.decode},
    envelope_version=1,
)
async def invoice(context: Context, payload: dict[str, int]) -> None:
    assert_type(context.delivery_id, str)
    assert_type(context.attempt_id, str)
    assert_type(context.handler, str)
    assert_type(context.tenant, str)
    assert_type(context.scope, str | None)
    assert_type(context.destination, str)
    assert_type(context.generation, int)
    assert_type(context.attempt, int)
    assert_type(context.max_attempts, int)
    assert_type(context.fence, int)
    assert_type(context.ambiguous, bool)
    assert_type(context.holds_lease(), bool)
    if not payload:
        raise NoOp
    if payload["amount"] < 0:
        raise Permanent("payload_invalid")
    if payload["amount"] == 0:
        raise Retry(after=timedelta(minutes=5))
    raise Unknown


# The decorator hands the function back with its own type.
async def direct(context: Context) -> None:
    await invoice(context, {"amount": 1})


@app.schedule("report", cron="0 2 * * *", timezone="Europe/Berlin", jitter="5m", policy=policy, timeout="1h")
async def report(context: Context, payload: dict[str, str]) -> None:
    assert_type(app.schedules.run("report", datetime.fromisoformat(payload["due"])).delivery, str | None)


@app.handler("sweep", timeout="15m")
def sweep(context: Context, payload: None) -> None:
    with sqlite3.connect("redrive.db") as connection:
        context.complete_in(connection)


async def effects(
    context: Context, one: AsyncConnection, two: AsyncSession, three: Session, four: sa.Connection
) -> None:
    await context.complete_in_async(one)
    await context.complete_in_async(two, no_op=True)
    context.complete_in(three, no_op=True)
    context.complete_in(four)


@app.confirm("crm")
async def crm_has(sent: UnconfirmedDelivery) -> bool | None:
    assert_type(sent.delivery_id, str)
    assert_type(sent.payload, bytes)
    return sent.attempt > 1


def enqueue(connection: sqlite3.Connection, session: Session) -> None:
    job = app.enqueue(
        "invoice",
        {"amount": 1},
        key=("order", 7, UUID(int=1), b"x", True, None),
        tenant="acme",
        scope="shop-7",
        destination="crm",
        delay=timedelta(minutes=5),
        priority=0,
        policy=Policy(max_attempts=2),
        connection=connection,
        allow_unknown=True,
    )
    assert_type(job, Job)
    assert_type(job.delivery_id, str)
    assert_type(job.created, bool)
    app.enqueue("invoice", key=UNIQUE, at=datetime.now(UTC))
    app.enqueue("invoice", key="a", delay="1h30m")
    app.enqueue("invoice", key=1, delay=0.5)
    assert_type(
        app.enqueue_many([JobSpec("invoice", [1], "a"), JobSpec("sweep", key=1)], connection=session), list[Job]
    )


def publish(connection: sa.Connection) -> None:
    made = app.publish(
        "order.paid",
        b'{"n": 1}',
        event_id="evt-1",
        tenant="acme",
        scope=None,
        content_type="application/json",
        occurred_at=datetime.now(UTC),
        connection=connection,
    )
    assert_type(made, Publication)
    assert_type(made.event_id, str)
    assert_type(made.deliveries, tuple[str, ...])
    assert_type(app.publish_many([Event("order.paid", {"n": 1}, UNIQUE)]), list[Publication])


async def asynchronously(connection: AsyncConnection) -> None:
    assert_type(await app.enqueue_async("invoice", {"amount": 1}, key=1, connection=connection), Job)
    assert_type(await app.enqueue_many_async([JobSpec("invoice", key=1, policy=policy)], allow_unknown=True), list[Job])
    assert_type(await app.publish_async("order.paid", {}, event_id=1, tenant="acme"), Publication)
    assert_type(await app.publish_many_async([Event("order.paid", {}, 1)], connection=connection), list[Publication])
    stop = asyncio.Event()
    await app.work(until_idle=True, stop=stop)
    assert_type(await app.work(burst=True, linger="30s"), BurstResult | None)


def destinations() -> None:
    settings = DestinationSettings(
        "https://hooks.example.com/in",
        event_types=("order.*",),
        scope="shop-7",
        policy=Policy(on_unknown=OnUnknown.CONFIRM),
        timeouts=Timeouts(dns=1, connect=1, tls=1, first_byte=5, total=10),
        headers=(("Authorization", "env:CRM_TOKEN"),),
        secrets=(SigningSecret("env:CRM_SECRET"), SigningSecret("file:/run/secrets/old", until=1)),
        acknowledge="200-204",
        duplicate_status=208,
        overrides=(("404", "retryable"),),
        confirm="crm",
        excerpt=200,
    )
    made = app.destinations.add("crm", settings, tenant="acme", actor="ann")
    assert_type(made, Destination)
    assert_type(made.enabled, bool)
    app.destinations.update("crm", settings, tenant="acme")
    app.destinations.rotate_secret("crm", "env:NEW", overlap_us=86_400_000_000, tenant="acme")
    assert_type(app.destinations.list(tenant=None), list[Destination])
    assert_type(app.destinations.disable("crm", reason="maintenance", tenant="acme"), int)
    assert_type(app.destinations.enable("crm", tenant="acme"), int)
    app.destinations.set_schema("order.paid", {"type": "object"})
    assert_type(app.destinations.test("crm", tenant="acme", reason="new secret").delivered, bool)


def operate(delivery_id: str) -> None:
    operations = app.operations
    assert_type(operations.show(delivery_id), DeliveryView)
    for view in operations.search(limit=10).items:
        assert_type(view, DeliveryView)
    for attempt in operations.attempts(delivery_id):
        assert_type(attempt, AttemptView)
        assert_type(attempt.flags, tuple[str, ...])
    for entry in operations.timeline(delivery_id):
        assert_type(entry.at, int)
    assert_type(operations.payload(delivery_id).body, bytes)
    assert_type(app.cancel(delivery_id, reason="duplicate order", actor="ann").cancelled, int)
    for letter in operations.dead_letters().items:
        assert_type(letter.cause, str)
    for count in operations.dead_letter_counts():
        assert_type(count.count, int)
    assert_type(operations.status().environment, str)
    assert_type(operations.due().next_due_us, int | None)
    assert_type([worker.silent for worker in operations.workers()], list[bool])
    assert_type([worker.stale for worker in operations.workers()], list[bool])
    assert_type([item.worker_versions for item in operations.envelopes().items], list[tuple[str, ...]])
    assert_type(operations.verify().ok, bool)
    assert_type(operations.repair_clock(actor="ann").repaired, bool)
    for change in app.audit.list(limit=10).items:
        assert_type(change.did, str)
        assert_type(change.entry.reason, str | None)
    assert_type(app.metrics(), str)
    assert_type(app.sweeps.run("notes", datetime.now(UTC)).deleted, int)
    assert_type([one.held for one in app.sweeps.plan("notes")], list[int])
    assert_type([entry.digest for entry in app.audit.export()], list[str])
    assert_type(app.audit.verify(str(app.audit.checkpoint())).ok, bool)


def receive(headers: dict[str, str], body: bytes) -> bool:
    try:
        verify(["whsec_..."], headers, body, now=0.0)
    except SignatureInvalid:
        return False
    return True


def receive_once(request_headers: Mapping[str, str], body: bytes, engine: sa.Engine) -> Mapping[str, str]:
    inbox = Inbox("billing", keep=timedelta(days=90), metadata=sa.MetaData())
    message = receiver.verify("whsec_...", request_headers, body)
    assert_type(receiver.sign("whsec_...", body, message_id="msg_1"), dict[str, str])
    assert_type(message, Message)
    assert_type((message.id, message.sent_at, message.event_type), tuple[str, int, str | None])
    with engine.begin() as connection:
        inbox.create(connection)
        assert_type(inbox.record_if_new(connection, message.id), bool)
        assert_type(inbox.prune(connection), int)
    assert_type(inbox.table, sa.Table)
    return DUPLICATE


async def receive_once_async(session: AsyncSession) -> None:
    assert_type(await Inbox().record_if_new_async(session, "dlv_1"), bool)


def from_afar() -> None:
    with Client("https://ops.example.com", "redrive_token") as far:
        assert_type(far.publish("order.paid", {}, event_id="A-1"), Publication)
        assert_type(far.enqueue("invoice", {"amount": 1}, key=7), Job)
        assert_type([one.count for one in far.operations.dead_letter_counts()], list[int])
        plan = far.plans.create(Selection(deliveries=("dlv_1",)), reason="mended")
        assert_type(far.releases.start(plan.id).delivered, int)
        assert_type(far.destinations.get("hooks"), Destination)
        assert_type(far.insight.why("hooks").text, str)
        assert_type(far.sweeps.latest()[0].deleted, int)


def errors() -> None:
    try:
        app.run(until_idle=True)
        rest = app.run(burst=True, linger=1.5)
        assert_type(None if rest is None else rest.next_due_at, int | None)
    except (Conflict, NotFound, InvalidInput) as error:
        assert_type(error.param, str | None)
    except TooMuchWaiting as error:
        assert_type(error.retry_after_s, float | None)
        assert_type(error.retryable, bool)
    except LedgerBusy:
        pass
    except LedgerError as error:
        assert_type(error.hint, str | None)
    except RedriveError as error:
        assert_type(error.code, str)
        assert_type(error.exit_status, int)
        assert_type(error.http_status, int)
        assert_type(error.as_dict(), dict[str, str | float | None])
    with app as same:
        assert_type(same, Redrive)
    app.close()


# What must be an error: mypy reports an ignore that is not needed.
app.enqueue("invoice", {"amount": 1}, kye=1)  # type: ignore[call-arg]
app.publish("order.paid")  # type: ignore[call-arg]
app.handler("x")("not a function")  # type: ignore[type-var]
app.schedule("x", every="1h", timeuot=5)(report)  # type: ignore[call-arg]
app.handler("x", outcomes={ValueError: "dead"})  # type: ignore[dict-item]
WorkerSettings(slot=1)  # type: ignore[call-arg]
