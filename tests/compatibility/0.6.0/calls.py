"""Call the library or the client, and print each result or error as JSON: ``python calls.py AREA [client]``."""

import hmac
import json
import sys
from collections.abc import Iterator
from datetime import date
from decimal import Decimal
from functools import reduce
from http.cookiejar import CookieJar
from pathlib import Path
from urllib.request import HTTPCookieProcessor, ProxyHandler, build_opener
from uuid import UUID

from shop import NEXT_SECRET, PORT, SECRET, app, mail, parse, render, report

from redrive import RedriveError
from redrive.client import Client
from redrive.domain.actor import Role
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.receiver import verify
from redrive.recovery.preview import Selection

URL = f"http://127.0.0.1:{PORT}"
REMOTE = sys.argv[2] == "client"
TENANT = "initech" if REMOTE else "acme"
results = {}


def plain(value):
    if hasattr(value, "as_dict"):
        return value.as_dict()
    if hasattr(value, "next"):
        return {"items": plain(value.items), "next": value.next}
    return [plain(item) for item in value] if isinstance(value, list | tuple) else value


def call(owner, path, *arguments, **options):
    """Call a method, and keep its result under its name."""
    try:
        value = reduce(getattr, path.split("."), owner)(*arguments, **options)
    except RedriveError as error:
        value = {"raises": type(error).__name__, "code": error.code}
    value = list(value) if isinstance(value, Iterator) else value
    results.setdefault(path, []).append(plain(value))
    return value


def work(**options):
    """Run the due jobs, and keep the lines that they wrote."""
    Path("trace").write_text("")
    app.run(burst=True, **options)
    results.setdefault("trace", []).append(Path("trace").read_text().splitlines())


def jobs(api):
    for priority, name in enumerate(("ship", "pack", "pick")):
        api.enqueue("step", {"name": name}, key=name, tenant=TENANT, priority=2 - priority, sequence=1, lock="stock")
    value = {"id": UUID(int=7), "due": date(2027, 3, 1), 5: [Decimal("1.50"), b"\xff"]}
    job = render.using(key="typed", tenant=TENANT, metadata={"request": 7}, timeout="1m").enqueue(value)
    work(pool="default")
    results["before its pool runs"] = api.operations.show(job.delivery_id).disposition
    work(pool="reports")
    results["result"] = job.result(timeout=10)
    call(api, "operations.metadata", job.delivery_id)


def batches(api):
    members = [parse.using(key=path).spec(path) for path in ("a.csv", "bb.csv")]
    batch = api.batch(members, on_success=report.spec("success"), key=7, tenant=TENANT)
    results["created"] = [
        batch.created,
        api.batch(members, on_success=report.spec("success"), key=7, tenant=TENANT).created,
    ]
    batch.add([parse.using(key="ccc.csv").spec("ccc.csv")])
    call(batch, "status")
    work()
    call(api.get_batch(batch.id), "status")
    call(batch, "results", parse)
    member = call(batch, "members")[0]
    call(api, "batches.of_delivery", member.delivery)
    call(api, "batches.results", batch.id)
    call(api, "batches.members", batch.id, state="delivered", limit=3)
    call(batch, "add", [parse.spec("late.csv")])
    wrong = api.batch(
        [parse.using(key="wrong").spec("wrong.csv")], on_complete=report.spec("complete"), key=8, tenant=TENANT
    )
    call(wrong, "cancel", reason="wrong file")
    work()
    call(api, "batches.show", wrong.id)
    call(api, "batches.list", tenant=TENANT, state="cancelled")


def schedules(api):
    timing = {"cron": "0 8 29 2 *", "timezone": "Europe/Berlin", "catch_up": "latest", "jitter": "5m"}
    call(api, "tenant_schedules.set", "leap day", "digest", tenant=TENANT, payload={"recipient": "ops"}, **timing)
    call(api, "tenant_schedules.pause", "leap day", tenant=TENANT, reason="unpaid")
    call(api, "tenant_schedules.list", tenant=TENANT)
    for name in ("payload", "history", "resume", "get", "delete", "get"):
        call(api, f"tenant_schedules.{name}", "leap day", tenant=TENANT)


def endpoints(api):
    own = api.endpoints(TENANT)
    formats = ["standard", "svix", "stripe", "github", "netbox", "bearer"]
    endpoint = call(
        own, "create", f"{URL}/status/204", event_types=["order.paid"], secret=SECRET, signatures=formats
    ).id
    call(own, "update", endpoint, event_types=["order.*"], headers={"X-Api-Key": "their-key"}, description="Orders")
    event = api.publish("order.paid", {"order": 1}, event_id=1, tenant=TENANT, destination=endpoint, sequence="order-1")
    work()
    headers, body = json.loads(Path("request.json").read_text())
    svix = {f"webhook-{name}": headers[f"svix-{name}"] for name in ("id", "timestamp", "signature")}
    stripe = dict(part.split("=") for part in headers["stripe-signature"].split(","))
    results["request"] = {
        "verified": verify(SECRET, headers, body.encode()).json(),
        "svix": verify(SECRET, svix, body.encode()).id == headers["webhook-id"],
        "stripe": stripe["v1"] == hmac.digest(SECRET.encode(), f"{stripe['t']}.{body}".encode(), "sha256").hex(),
        **{name: headers[name] for name in ("x-hub-signature-256", "x-hook-signature", "authorization", "x-api-key")},
    }
    (delivery,) = call(own, "deliveries", endpoint, status="succeeded").items
    call(own, "attempts", delivery.id)
    call(own, "payload", delivery.id)
    call(own, "event_types")
    call(own, "rotate_secret", endpoint, secret=NEXT_SECRET, overlap=0)
    call(own, "reveal_secret", endpoint)
    gone = own.create(f"{URL}/status/410", event_types=["order.paid"]).id
    call(own, "create", f"{URL}/status/204")
    call(own, "resend", delivery.id)
    call(own, "send_example", endpoint, "order.paid")
    api.publish("order.paid", {"order": 2}, event_id=2, tenant=TENANT, destination=gone)
    work()
    call(own, "get", gone)
    call(own, "remove", gone)
    call(own, "recover", endpoint, since="24h")
    call(own, "disable", endpoint)
    call(own, "enable", endpoint)
    call(own, "erase_payload", delivery.event_id)
    call(own, "delivery", event.deliveries[0])
    call(own, "list")
    call(api.endpoints("globex"), "get", endpoint)
    if not REMOTE:
        browser = build_opener(ProxyHandler({}), HTTPCookieProcessor(CookieJar()))
        with browser.open(own.portal_link(f"{URL}/webhooks", user="user-17")) as page:
            results["portal_link"] = page.status


def failures(api):
    Path("outage").touch()
    for address in ("ada@example.com", "nobody"):
        mail.using(key=address, tenant=TENANT).enqueue(address)
    work()
    Path("outage").unlink()
    groups = api.failures.list(tenant=TENANT).groups
    call(api, "failures.get", next(group.id for group in groups if group.error == "KeyError"), tenant=TENANT)
    filters = DeadLetterFilter(tenant=TENANT, handler="mail")
    call(api, "dead_letters.export", filters)
    preview = call(api, "recoveries.preview", Selection(filters))
    replay = call(api, "recoveries.start", Selection(filters), reason="fixed", seen=preview).replay
    while app.releases.going_out():
        app.releases.step(replay.id)
        app.run(until_idle=True)
    call(api, "releases.errors", replay.id)
    results["delivered"] = api.plans.show(replay.id).delivered


with app:
    token = app.tokens.create(sys.argv[1], Role.ADMIN)[0] if REMOTE else None
    globals()[sys.argv[1]](Client(URL, token) if REMOTE else app)
print(json.dumps(results))
