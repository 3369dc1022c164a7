"""Call the library or the client, and print the results as JSON: ``python calls.py AREA library|client``."""

import json
import sys
from dataclasses import fields
from http.cookiejar import CookieJar
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import HTTPCookieProcessor, ProxyHandler, Request, build_opener

from shop import URL, app, charge

from redrive import JobSpec, RedriveError
from redrive.client import Client
from redrive.domain.actor import Role

REMOTE = sys.argv[2] == "client"
TENANT = "initech" if REMOTE else "acme"
browser = build_opener(ProxyHandler({}), HTTPCookieProcessor(CookieJar()))


def plain(record):
    if hasattr(record, "as_dict"):
        return record.as_dict()
    return {field.name: getattr(record, field.name) for field in fields(record)}


def error_code(function, *arguments, **options):
    try:
        function(*arguments, **options)
    except RedriveError as error:
        return error.code


def fetch(request):
    try:
        response = browser.open(request)
    except HTTPError as error:
        response = error
    with response:
        return response.status, response.read()


def work():
    """Finish the due deliveries and the replays, and return the bodies of the webhooks that arrived."""
    requests = Path("requests.jsonl")
    requests.write_text("")
    app.run(burst=True)
    while replays := app.releases.going_out():
        app.releases.step(replays[0].id)
        app.run(burst=True)
    return [json.loads(line) for line in requests.read_text().splitlines()]


def verbs(api):
    failed, typo = (charge.using(key=amount, tenant=TENANT).enqueue(amount) for amount in (1, -1))
    Path("outage").touch()
    work()
    Path("outage").unlink()
    yield "pause", api.pause(handler="charge", duration="2h", reason="outage")
    yield "pause a typo", error_code(api.pause, handler="chrage", reason="outage")
    waiting = charge.using(key="waiting", tenant=TENANT).enqueue(2)
    work()
    yield "show", api.show(waiting.id, tenant=TENANT)
    yield "show to another tenant", error_code(api.show, waiting.id, tenant="globex")
    yield "cancel", api.cancel(handler="charge", tenant=TENANT, reason="withdrawn")
    yield "resume", api.resume(handler="charge", reason="fixed")
    yield "correct wrongly", error_code(api.correct, typo.id, {"total": 1}, reason="typo")
    yield "correct", (corrected := api.correct(typo.id, {"amount": 1}, reason="typo"))
    yield "recover", api.recover(handler="charge", tenant=TENANT, reason="fixed")
    keyless = api.enqueue_many([JobSpec("charge", {"amount": 3}, tenant=TENANT)] * 2)
    yield "keyless", [job.created for job in keyless]
    work()
    yield "states", [api.show(job.id).disposition for job in (failed, waiting, corrected, *keyless)]


def endpoints(api):
    own, url = api.endpoints(TENANT), f"{URL}/status/204"
    options = {"event_types": ["task.*"], "channels": ["project-1"], "idempotency_key": "sign-up"}
    yield "create", (endpoint := own.create(url, **options)).as_dict() | {"secret": None}
    yield "create again", own.create(url, **options).id == endpoint.id
    yield "create differently", error_code(own.create, f"{URL}/status/200", **options)
    for number in (1, 2):
        api.publish("task.done", {"task": number}, event_id=number, tenant=TENANT, channels=[f"project-{number}"])
    yield "received", work()
    yield "resend", api.resend(destination=endpoint.id, tenant=TENANT, since="1h", reason="restored")
    yield "received again", work()
    gone = own.create(f"{URL}/status/410", event_types=["order.paid"])
    api.publish("order.paid", {"order": 1}, event_id="gone", tenant=TENANT, destination=gone.id)
    yield "notice", work() + work()
    link = own.portal_link(f"{URL}/webhooks", user="viewer", read_only=True)
    yield "read-only portal", [fetch(page)[0] for page in (link, f"{URL}/webhooks/endpoints/new")]


def jobs(api):
    for name in ("receipt", "mail"):
        api.publish(f"jobs.{name}", {"order": 1}, event_id=name, tenant="globex", version=3)
    api.pause(handler="http/jobs.receipt", reason="bad deploy")
    yield "while paused", work()
    api.resume(handler="http/jobs.receipt", reason="fixed")
    (body,) = work()
    yield "after resuming", body | {"payload version": body["version"]}  # recordings mask fields named version
    for version in (1, 2):
        api.publish("order.paid", {"order": version}, event_id=version, tenant="globex", version=version)
    yield "valid payloads", work()
    yield "version_schemas", list(api.destinations.version_schemas().items())
    api.publish("jobs.remind", {}, event_id="reminder", tenant="globex", destination="jobs", delay="1d")
    headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
    for name in ("POST /cancel", "POST /cancel again"):
        status, body = fetch(Request(f"{URL}/api/v1/cancel", b'{"tenant": "globex", "key": "reminder"}', headers))
        yield name, [status, json.loads(body)]


with app:
    token = app.tokens.create(sys.argv[1], Role.ADMIN)[0] if REMOTE else None
    results = dict(globals()[sys.argv[1]](Client(URL, token) if REMOTE else app))
print(json.dumps(results, default=plain))
