"""Runs failing jobs with the Sentry SDK's default integrations, and saves the events. The SDK patches its process."""

import asyncio
import json
import logging
import sys
from pathlib import Path

import sentry_sdk

from redrive import NoOp, Policy, Redrive, Retry, Unknown
from redrive.contrib.sentry import instrument

TWICE = Policy(max_attempts=2, base="1ms", cap="1ms")
events = []


class MemoryTransport(sentry_sdk.Transport):
    def capture_envelope(self, envelope):
        events.extend(json.loads(item.get_bytes()) for item in envelope.items if item.type == "event")


sentry_sdk.init(
    dsn="http://key@127.0.0.1/1", transport=MemoryTransport, auto_enabling_integrations=False, attach_stacktrace=True
)
options = json.loads(sys.argv[1])
is_sensitive = options.pop("sensitive", False)
app = Redrive(secret_keys=["any text of 32 characters or more"]) if is_sensitive else Redrive()
instrument(app, **options)


@app.handler("sync", policy=TWICE)
def sync(ctx, payload):
    sentry_sdk.add_breadcrumb(category="job", message=ctx.delivery_id)
    raise ValueError(payload) if is_sensitive else ValueError


@app.handler("async", policy=TWICE)
async def concurrent(ctx, payload):
    sentry_sdk.add_breadcrumb(category="job", message=ctx.delivery_id)
    await asyncio.sleep(0.01)
    raise ValueError


@app.handler("expected", policy=TWICE, outcomes={KeyError: NoOp()})
def expected(ctx, payload):
    logging.getLogger("shop").error("logged")
    sentry_sdk.capture_message("captured")
    raise Retry if ctx.attempt == 1 else KeyError


@app.handler("unconfirmed", policy=TWICE, unknown="confirm", confirm=lambda ctx, payload: 1 / 0)
def unconfirmed(ctx, payload):
    raise Unknown


with app:
    app.init()
    for key, name in enumerate(["sync", "async", "async", "expected", "unconfirmed"]):
        app.enqueue(name, {"card": input()}, key=key, sensitive=is_sensitive)
    app.run(until_idle=True)
# Not to stdout: closing uvloop interrupts a blocked write to a pipe, and with PYTHONUNBUFFERED Python drops the rest.
Path("events.json").write_text(json.dumps({"version": sentry_sdk.VERSION, "events": events}))
