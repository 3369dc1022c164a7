"""A program as 0.3.0 taught to write one: limits, pauses and ceilings, and the rest as before."""

import os

import sqlalchemy as sa
from redrive.ledger.search import DeliveryFilter
from shop import app, database

from redrive import UNIQUE, Conflict, NotFound, Policy, TooMuchWaiting
from redrive.app import JobSpec
from redrive.domain.gates import Gate, GateKind
from redrive.webhooks.guard import AddressPolicy
from redrive.webhooks.publish import Event
from redrive.webhooks.settings import DestinationSettings, SigningSecret

PORT = int(os.environ["PORT"])
app.address_policy = AddressPolicy.build(["127.0.0.0/8"], [PORT], allow_http=True)
with database.begin() as connection:
    connection.execute(sa.text("CREATE TABLE booked (payload VARCHAR(100))"))

print("work, in the application's own transaction")
with database.begin() as connection:
    connection.execute(sa.text("INSERT INTO booked VALUES ('by hand')"))
    print(app.enqueue("book", "kept", key="kept", connection=connection))
print(app.enqueue("mail", {"name": "Ada"}, key=("user", 7), tenant="gold"))
print(app.enqueue("mail", {"name": "Ada"}, key=("user", 7), tenant="gold").created)
saying = ("yes", "nothing", "perhaps", "bug")
print([job.created for job in app.enqueue_many([JobSpec("sync", {"say": one}, one, "acme") for one in saying])])
app.enqueue("sync", {}, key="payload without a word", tenant="acme")
try:
    app.enqueue("mail", {"name": "Bob"}, key=("user", 7), tenant="gold")
except Conflict as error:
    print(error.as_dict()["code"], error.param)

print("a ceiling refuses, and says when to try again")
trial = Gate(GateKind.TENANT, "trial")
view = app.limits.set(trial, max_waiting=1, reason="what the plan includes", actor="ann")
print(view.kind, view.name, view.max_waiting, view.when_full)
app.enqueue("mail", {"name": "one"}, key=1, tenant="trial", delay="1h")
try:
    app.enqueue("mail", {"name": "two"}, key=2, tenant="trial", delay="1h")
except TooMuchWaiting as error:
    print(error.code, error.retryable, error.retry_after_s is not None, error.http_status)
print(app.limits.set(Gate(GateKind.HANDLER, "sync"), rate="100/s", concurrency=3).rate)
print(sorted((one.kind, one.name, one.origin) for one in app.limits.list()))

print("webhooks")
secret = SigningSecret(f"file:{os.path.abspath('hello.secret')}")
url = f"http://127.0.0.1:{PORT}/204"
settings = DestinationSettings(url, ("order.*",), secrets=(secret,), allow_http=True, credential_scope="crm-api")
app.destinations.add("crm", settings, tenant="acme")
events = app.publish_many([Event("order.paid", {"order": n}, n, "acme") for n in (1, 2)])
print([(event.event_id, event.created, len(event.deliveries)) for event in events])

print("a pause holds, and gives back")
pausing = app.operations.pausing
pause = pausing.pause(Gate(GateKind.TENANT, "acme"), reason="maintenance", actor="ann", for_us=10**10, stop_age=True)
print(pause.kind, pause.name, pause.age, pause.ended_at)
rest = app.run(burst=True)
print(rest.kept_back.count, [one.name for one in pausing.board().pauses])
print(pausing.resume(Gate(GateKind.TENANT, "acme"), reason="done", actor="ann").ended_by)
held = app.enqueue("mail", {"name": "Cy"}, key="held", policy=Policy(max_attempts=2)).delivery_id
pausing.hold(held, reason="ask first")
app.enqueue("mail", {"name": "anybody"}, key=UNIQUE, tenant="nobody")
rest = app.run(burst=True, linger=0.1)
print(rest.kept_back.count, app.operations.show(held).hold)

print("what became of them")
operations = app.operations
for tenant in ("acme", "default", "gold", "trial"):
    page = operations.search(DeliveryFilter(tenant=tenant), limit=100)
    print(tenant, sorted((view.handler, view.key, view.disposition, view.attempt) for view in page.items))
print(sorted((one.handler, one.cause, one.category) for one in operations.dead().items))
try:
    operations.show("dlv_00000000000000000000000000")
except NotFound as error:
    print(error.code)
print(operations.verify().ok)
app.close()
with open("notes") as file:
    print("".join(sorted(line for line in file if "anybody" not in line)), end="")
