"""Call the library or the client, and print the results as JSON: ``python calls.py AREA``."""

import json
import sys
from decimal import Decimal
from pathlib import Path
from urllib.request import ProxyHandler, build_opener
from uuid import UUID

from shop import NOTES, PORT, app, build, charge, database, mail

from redrive import RedriveError
from redrive.client import Client
from redrive.domain.actor import Role

URL = f"http://127.0.0.1:{PORT}"


def error_code(function, *arguments, **options):
    try:
        function(*arguments, **options)
    except RedriveError as error:
        return error.code


def jobs():
    cancelled = charge.enqueue(1)
    cancelled.cancel()
    failed = app.enqueue("mail", {"address": "ada@example.com"})
    Path("outage").touch()
    app.run(burst=True)
    yield "early retry", app.recover(handler="mail", reason="too soon")
    app.run(burst=True)
    Path("outage").unlink()
    yield "dead_letters.list", app.dead_letters.list(handler="mail")
    yield "recover", app.recover(handler="mail", include_retryable=True, reason="fixed")
    app.run(burst=True)
    yield "states", [app.operations.show(job.id).disposition for job in (cancelled, failed)]
    yield "wrong type", error_code(app.enqueue, 7, {})


def events():
    app.publish("order.paid", {"order": UUID(int=1), "total": Decimal("1.50")}, tenant="globex", version=2)
    app.run(burst=True)
    yield "received", json.loads(Path("request.json").read_text())


def remote():
    with Client(URL, app.tokens.create("admin", Role.ADMIN)[0]) as client:
        client.publish("order.paid", {"order": 2}, event_id="remote", tenant="globex", delay="1h", version=2)
        yield "health", client.insight.health(tenant="globex")
        yield "erasures.preview", client.erasures.preview("hooli")
    with build_opener(ProxyHandler({})).open(f"{URL}/healthz") as response:
        yield "healthz", [response.status, json.load(response)]


def outage():
    charge.using(key="renewal", tenant="acme").enqueue(1)
    for key in ("typo", "test"):
        charge.using(key=key, tenant="acme").enqueue(-1)
    Path("outage").touch()
    app.run(burst=True)
    Path("outage").unlink()
    mail.using(key="goodbye", tenant="hooli").enqueue("bob@example.com")
    yield "dead", len(app.dead_letters.list(tenant="acme"))


def rows():
    with build({**NOTES, "holds": False})[0] as edited:
        yield "sweep without its hold source", error_code(edited.sweeps.run, "notes")
    with database.connect() as db:
        yield "notes", list(db.exec_driver_sql("SELECT id FROM note ORDER BY id").scalars())
        yield "bookmarks", list(db.exec_driver_sql("SELECT note_id FROM bookmark ORDER BY id").scalars())


with app:
    print(json.dumps(dict(globals()[sys.argv[1]]()), default=lambda value: value.as_dict()))
