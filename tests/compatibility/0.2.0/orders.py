"""A program as 0.2.0 taught to write one: in its own transactions, in bursts, from SQL."""

import asyncio
import os

import sqlalchemy as sa
from redrive.running import Rest
from shop import LEDGER, app, database
from sqlalchemy.ext.asyncio import create_async_engine
from sqlalchemy.orm import Session

from redrive import Conflict, Policy, RedriveError
from redrive.app import JobSpec
from redrive.webhooks.guard import AddressPolicy
from redrive.webhooks.settings import DestinationSettings, SigningSecret

POSTGRES = LEDGER.startswith("postgresql")
PORT = int(os.environ["PORT"])
app.address_policy = AddressPolicy.build(["127.0.0.0/8"], [PORT], allow_http=True)
with database.begin() as connection:
    connection.execute(sa.text("CREATE TABLE imported (payload VARCHAR(100))"))


def imported(connection):
    return connection.execute(sa.text("SELECT count(*) FROM imported")).scalar()


print("work is accepted with the application's own transaction, and rolled back with it")
with database.begin() as connection:
    connection.execute(sa.text("INSERT INTO imported VALUES ('by hand')"))
    print(app.enqueue("import", "kept", key="kept", connection=connection))
with Session(database) as session:
    session.execute(sa.text("INSERT INTO imported VALUES ('undone')"))
    print(app.enqueue("import", "undone", key="undone", connection=session).created)
    session.rollback()
print(app.enqueue("import", "undone", key="undone").created)


async def asynchronously():
    engine = create_async_engine(
        LEDGER.replace("postgresql://", "postgresql+psycopg://").replace("sqlite:", "sqlite+aiosqlite:")
    )
    async with engine.begin() as connection:
        await connection.execute(sa.text("INSERT INTO imported VALUES ('async')"))
        made = await app.enqueue_async("import", "async", key="async", connection=connection)
    await engine.dispose()
    return made.created


print(asyncio.run(asynchronously()))

print("one SELECT does the same from any language")
if POSTGRES:
    import psycopg

    with psycopg.connect(LEDGER) as connection:
        print(
            connection.execute(
                """SELECT delivery_id, decided FROM redrive.enqueue('invoice', '{"amount": 3}',
                key => '["order", 1001]', tenant => 'acme', policy => '{}')"""
            ).fetchone()
        )
else:
    print((app.enqueue("invoice", {"amount": 3}, key=("order", 1001), tenant="acme").delivery_id, "created"))
print(app.enqueue("invoice", {"amount": 3}, key=("order", 1001), tenant="acme").created)

print("webhooks, in a batch with nothing or all")
secret = SigningSecret(f"file:{os.path.abspath('hello.secret')}")
settings = DestinationSettings(f"http://127.0.0.1:{PORT}/204", ("order.*",), secrets=(secret,), allow_http=True)
app.destinations.add("crm", settings, tenant="acme")
with database.begin() as connection:
    connection.execute(sa.text("INSERT INTO imported VALUES ('with an event')"))
    event = app.publish("order.paid", {"order": "A-1"}, event_id="A-1", tenant="acme", connection=connection)
    print(event.event_id, event.created, len(event.deliveries))
jobs = [JobSpec("invoice", {"amount": 2000}, "large", policy=Policy(max_attempts=1)), JobSpec("call", key="unsure")]
print([job.created for job in app.enqueue_many(jobs)])
try:
    app.enqueue_many([JobSpec("invoice", {"amount": 1}, "new"), JobSpec("invoice", {"amount": 1}, "large")])
except Conflict as error:
    print(error.code, error.param, isinstance(error, RedriveError))

print("a burst ends when nothing is due, and says when to come back")
app.enqueue("welcome", {"name": "Ada"}, key="user-7")
app.enqueue("welcome", {"name": "Eve"}, key="user-8", delay="1h")
rest = app.run(burst=True, linger="100ms")
print(type(rest) is Rest, 3500 < rest.next_due_us / 1e6 <= 3600, str(rest.due_elsewhere))

print("what operators ask")
operations = app.operations
due = operations.due()
print(due.due.count, due.leased, due.expired_leases)
print([(one.handler, one.envelope_version, one.waiting.count) for one in operations.envelopes().items])
print(len(operations.workers()), operations.retention().purged)
page = operations.search(limit=100)
print(sorted((view.handler, view.key, view.disposition, view.attempt) for view in page.items))
print(sorted((one.handler, one.cause, one.category) for one in operations.dead().items))
with database.begin() as connection:
    print(imported(connection))
print(operations.verify().ok)
app.close()
with open("notes") as file:
    print("".join(sorted(file)), end="")
