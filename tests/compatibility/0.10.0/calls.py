"""Call the library or the client, and print the results as JSON: ``python calls.py AREA library|client``."""

import json
import sys
from datetime import UTC, datetime

import sqlalchemy as sa
from shop import POLICIES, SWEEP, URL, app, database, export, mail, removed_files, sent_mail

from redrive import RedriveError, Role
from redrive.client import Client
from redrive.domain.gates import Gate, GateKind
from redrive.ledger.queries.criteria import DeadLetterFilter, DeliveryFilter
from redrive.recovery.preview import Selection

REMOTE = sys.argv[2] == "client"
TENANT = "initech" if REMOTE else "acme"
NEW_YEAR = datetime(2026, 1, 1, tzinfo=UTC)


def error_code(function, *arguments, **options):
    try:
        function(*arguments, **options)
    except RedriveError as error:
        return error.code


def limits(api):
    yield "inherit", api.limits.set(Gate.for_tenant(TENANT), max_waiting=50)
    yield "exempt", api.limits.set(Gate.for_tenant(TENANT, handler="export"), exempt=True)
    yield "each destination", api.limits.set(Gate(GateKind.DESTINATION, "*"), concurrency=4 if REMOTE else 3)
    yield "pause", error_code(api.pause, tenant="*", reason="mistake")
    api.limits.clear(Gate.for_tenant(TENANT, handler="export"))
    yield "list", [[limit.kind, limit.name, limit.handler, limit.inherited] for limit in api.limits.list()]


def search(api):
    export.using(key="order-4711", tenant=TENANT).enqueue(2)
    app.run(burst=True)
    yield "tenant of the child", sent_mail
    filters = DeliveryFilter(tenant=TENANT)
    yield "key", api.operations.find("order-47", filters, keys_only=True)
    for text in ("EXPORTS@", "pages=2", "export(pages=2)", "pages=3"):
        yield text, [job.handler for job in api.operations.find(text, filters).items]


def expected(api):
    mail.using(key="typo", tenant=TENANT).enqueue("nobody")
    app.run(burst=True)
    selection = Selection(DeadLetterFilter(handler="mail", tenant=TENANT))
    yield "acknowledge", api.dead_letters.acknowledge(selection, reason="typos", expected=True)
    (cause,) = api.dead_letters.list_expected(tenant=TENANT)
    yield "unmark", api.dead_letters.unmark(cause.id, reason="validated")
    yield "list", api.dead_letters.list_expected(tenant=TENANT)


def schedules(api):
    api.tenant_schedules.set("yearly", "report", tenant=TENANT, cron="0 0 1 1 *")
    yield "run", api.tenant_schedules.run("yearly", NEW_YEAR, tenant=TENANT, reason="missed")
    app.run(burst=True)
    yield "history", api.tenant_schedules.history("yearly", tenant=TENANT)


def services(api):
    for job_type, payload in {"jobs.other_status": {"status": 200}, "jobs.sync": {}, "pages.render": {}}.items():
        (job_id,) = api.publish(job_type, payload, event_id=job_type, tenant=TENANT).deliveries
        app.run(burst=True)
        state = api.show(job_id).disposition
        yield job_type, [state, api.operations.attempts(job_id)[0].category]
        if state != "delivered":
            api.cancel(job_id, reason="wrong status")


def sweeps(api):
    for policy in POLICIES:
        sweep = api.sweeps.run(policy, NEW_YEAR)
        app.run(burst=True)
        yield policy, api.sweeps.show(sweep.id)
    with database.connect() as db:
        for table in ("note", "contact", "upload"):
            yield f"{table} IDs", sorted(db.scalars(sa.text(f"SELECT id FROM {table}")))
    yield "removed files", removed_files
    yield "restore", api.sweeps.preview_restore(SWEEP, tenant="redrive.no-tenant")


with app:
    api = Client(URL, app.tokens.create(sys.argv[1], Role.ADMIN)[0]) if REMOTE else app
    results = dict(globals()[sys.argv[1]](api))
print(json.dumps(results, default=lambda record: record.as_dict()))
