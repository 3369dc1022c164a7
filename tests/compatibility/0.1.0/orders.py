"""A program as 0.1.0 taught to write one: enqueue, publish, work, ask, decide."""

import asyncio
import os
import sqlite3
from datetime import timedelta
from uuid import UUID

from redrive.ledger.search import DeliveryFilter
from shop import LEDGER, app

from redrive import UNIQUE, Conflict, InvalidInput, NotFound, Policy, RedriveError
from redrive.app import JobSpec
from redrive.webhooks.guard import AddressPolicy
from redrive.webhooks.publish import Event
from redrive.webhooks.sender.request import Timeouts
from redrive.webhooks.settings import DestinationSettings, SigningSecret

PORT = int(os.environ["PORT"])
app.init()
app.address_policy = AddressPolicy.build(["127.0.0.0/8"], [PORT], allow_http=True)

print("the same work is the same delivery")
for _ in range(2):
    job = app.enqueue("welcome", {"name": "Ada"}, key="user-7")
    print(job.delivery_id, job.created)

print("keys have types")
for key in ("1", 1, ("order", 1), ("order", "1"), (UUID(int=1), b"x", True, None), "\u00e9", "e\u0301"):
    print(app.enqueue("invoice", {"amount": 5}, key=key, tenant="acme", scope="shop-7").delivery_id)
app.enqueue("invoice", {"amount": 0}, key=UNIQUE, tenant="nobody")

print("what cannot be accepted is said")


def refused(what, *arguments, **named):
    try:
        what(*arguments, **named)
    except RedriveError as error:
        print(type(error).__name__, error.code, error.param, error.exit_status, error.http_status)


refused(app.enqueue, "welcome", {"name": "Bob"}, key="user-7")
refused(app.enqueue, "nobody", None, key=1)
refused(app.enqueue, "welcome", None, key="")
refused(app.enqueue, "welcome", None, key=1, priority=9)
refused(app.enqueue, "welcome", float("nan"), key=1)
refused(app.operations.show, "dlv_00000000000000000000000000")
assert issubclass(Conflict, RedriveError)
assert not issubclass(NotFound, InvalidInput)

print("many at once, with settings of their own")
jobs = app.enqueue_many(
    [
        JobSpec("invoice", {"amount": -1}, "refund", tenant="acme"),
        JobSpec("invoice", {"amount": 2000}, "large", destination="bank", policy=Policy(max_attempts=2, base=1, cap=1)),
        JobSpec("call", "hangs", "hangs", priority=0),
        JobSpec("call", "unsure", "unsure", priority=3),
        JobSpec("book", "booked", "booked"),
        JobSpec("book", "lost", "lost", delay=timedelta(milliseconds=5)),
        JobSpec("sweep", key="sweep"),
    ]
)
print([job.created for job in jobs])

print("in the application's own transaction")
connection = sqlite3.connect(LEDGER.removeprefix("sqlite:///"))
connection.execute("CREATE TABLE IF NOT EXISTS swept (delivery)")
with connection:
    connection.execute("BEGIN")
    kept = app.enqueue("welcome", {"name": "Kay"}, key="kept", connection=connection)
connection.execute("BEGIN")
undone = app.enqueue("welcome", {"name": "Una"}, key="undone", connection=connection)
connection.rollback()
print(kept.created, undone.created, app.enqueue("welcome", {"name": "Una"}, key="undone").created)

print("webhooks")
secret = SigningSecret(f"file:{os.path.abspath('hello.secret')}")
settings = DestinationSettings(
    f"http://127.0.0.1:{PORT}/204",
    event_types=("order.*",),
    scope="shop-7",
    timeouts=Timeouts(total=10),
    secrets=(secret,),
    headers=(("X-Shop", "7"),),
    allow_http=True,
)
made = app.destinations.add("crm", settings, tenant="acme", actor="ann")
print(made.name, made.tenant, made.enabled, [one.name for one in app.destinations.list(tenant="acme")])
for _ in range(2):
    event = app.publish("order.paid", {"order": "A-1", "total_cents": 4200}, event_id="A-1", tenant="acme")
    print(event.event_id, event.created, len(event.deliveries))
print(
    [one.created for one in app.publish_many([Event("order.paid", b'{"n": 2}', 2, "acme"), Event("x", {}, 3, "acme")])]
)
refused(app.publish, "order.paid", {"order": "A-2"}, event_id="A-1", tenant="acme")


async def later():
    job = await app.enqueue_async("welcome", {"name": "Eve"}, key="async")
    event = await app.publish_async("order.sent", {}, event_id=4, tenant="acme")
    await app.work(until_idle=True)
    return job.created, event.created


print(asyncio.run(later()))
app.run(until_idle=True)

print("what became of them")
operations = app.operations
page = operations.search(limit=100)
for view in sorted(page.items, key=lambda view: (view.handler, view.tenant, view.key)):
    if view.event_key is None and view.tenant != "nobody":  # its key is another one each time
        outcomes = [(one.number, one.outcome, one.category, one.flags) for one in operations.attempts(view.id)]
        print(view.handler, view.key, view.disposition, view.attempt, view.ambiguous, outcomes)
print(sorted((view.event_key, view.disposition) for view in page.items if view.event_key))
print([entry.kind for entry in operations.timeline(kept.delivery_id)])
print(operations.payload(kept.delivery_id))
print(sorted((one.destination, one.cause, one.category, one.count) for one in operations.dead_counts()))
print(sorted((one.handler, one.cause, one.attempts) for one in operations.dead().items))
print(len(operations.search(DeliveryFilter(tenant="acme", handler="webhook"), limit=10).items))

print("decisions")
held = app.enqueue("welcome", {"name": "Cy"}, key="cancelled", delay="1h").delivery_id
print(operations.cancel(held, reason="a mistake", actor="ann"), operations.show(held).disposition)
refused(operations.cancel, held, reason="again")
print(
    app.destinations.disable("crm", reason="maintenance", tenant="acme"), app.destinations.enable("crm", tenant="acme")
)
report = operations.verify()
print(report.ok, report.checked, operations.status().environment)
app.close()
with open("notes") as file:
    print("".join(sorted(file)), end="")
