"""Call the library or the client, and print the results as JSON: ``python calls.py AREA library|client``."""

import json
import sys
from datetime import UTC, datetime, timedelta

import sqlalchemy as sa
from shop import SWEEP, URL, app, charge, charges, database, removed_files

from redrive import RedriveError
from redrive.client import Client
from redrive.domain.actor import Role
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.recovery.preview import Selection

REMOTE = sys.argv[2] == "client"
TENANT = "initech" if REMOTE else "acme"
ERROR = {"name": "TypeError", "message": "no total", "stack": "TypeError: no total\n    at report (/srv/jobs.js:7:3)"}


def error_code(function, *arguments, **options):
    try:
        function(*arguments, **options)
    except RedriveError as error:
        return error.code


def service(api):
    outcomes = {
        "jobs.mail": {},
        "jobs.report": {"outcome": "error", "error": ERROR},
        "jobs.refund": {"outcome": "permanent"},
        "jobs.remind": {"outcome": "delay", "seconds": 3600},
    }
    for job_type, outcome in outcomes.items():
        (job_id,) = api.publish(job_type, outcome, event_id=job_type, tenant=TENANT).deliveries
        app.run(burst=True)
        yield job_type, api.show(job_id)
    private_type = f"export.{sys.argv[2]}"
    api.publish(private_type, {}, event_id="addressed", tenant=TENANT, destination="jobs")
    app.run(burst=True)
    yield "private type warns", bool(api.publish(private_type, {}, event_id="unaddressed", tenant=TENANT).warning)
    if REMOTE:  # the library's type stays private in the recorded ledger
        yield "release", api.destinations.release_type(private_type, reason="for customers")
    yield "release a job type", error_code(api.destinations.release_type, "jobs.mail", reason="mistake")
    yield "private endpoint", error_code(api.endpoints(TENANT).create, f"{URL}/jobs")


def tasks(api):
    _, failed = (charge.using(key=amount, tenant=TENANT).enqueue(amount) for amount in (1, -1))
    app.run(burst=True)
    yield "charges", charges
    yield "max_attempts", api.show(failed.id).max_attempts
    yield "recover without a tenant", error_code(api.recover, failed.id, tenant=None, reason="fixed")
    selection = Selection(DeadLetterFilter(handler="charge", tenant=TENANT))
    yield "acknowledge", [api.dead_letters.acknowledge(selection, reason="known") for _ in range(2)]
    api.pause(handler=charge, duration="1h30m", reason="outage")
    yield "left out", dict(api.recover(handler=charge, tenant=TENANT, reason="fixed").left_out_reasons)
    api.resume(handler=charge, reason="fixed")


def archives(api):
    app.run(burst=True)
    with database.connect() as db:
        yield "notes", sorted(db.scalars(sa.text("SELECT id FROM note")))
    yield "removed files", removed_files
    yield "extend", api.sweeps.extend(SWEEP, until=datetime.now(UTC) + timedelta(days=90), reason="review")


def portal(api):
    secret = app.tokens.create("links", Role.PORTAL)[0]
    with database.begin() as db:
        db.execute(sa.text("INSERT INTO api_token VALUES (:secret)"), {"secret": secret})
    endpoints = Client(URL, secret).endpoints(TENANT)
    yield "link", endpoints.portal_link("/webhooks", user="bob").partition("=")[0]
    yield "list", error_code(endpoints.list)


with app:
    api = Client(URL, app.tokens.create(sys.argv[1], Role.ADMIN)[0]) if REMOTE else app
    results = dict(globals()[sys.argv[1]](api))
print(json.dumps(results, default=lambda record: record.as_dict()))
