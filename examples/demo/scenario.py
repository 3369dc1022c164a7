"""The demo's three destinations, their scripted responses, and the events.

Delays are short only to keep the demo quick. Budgets, leases and deadlines work the same way at any length.
"""

import logging
import os
from pathlib import Path
from typing import Any

from evidence import ENVIRONMENT, LEDGER

from redrive import (
    AddressPolicy,
    DestinationSettings,
    Event,
    Policy,
    Redrive,
    SigningSecret,
    Timeouts,
    WorkerSettings,
)

TENANT = "acme"
SECRET = "REDRIVE_DEMO_SECRET"
ORDERS = 240
INVOICES = 40
REPEATS = 25
LEASE_S = 3.0
SLOW_S = 0.4
"""How long the flaky receiver takes for a retry: long enough to kill a worker in the middle of one."""

ANSWERS: dict[str, Any] = {
    "/orders": {"answers": [{"status": 200, "delay_s": 0.05}]},
    "/flaky": {
        "share": {
            "0.30": [{"status": 503, "delay_s": 0.02}, {"status": 200, "delay_s": SLOW_S}],
            # Each 429 blocks the whole destination for a second, so this share bounds the length of the demo.
            "0.06": [{"status": 429, "headers": {"Retry-After": "1"}}, {"status": 200, "delay_s": SLOW_S}],
            # The receiver processes the request but never responds, so the outcome is unknown to the sender.
            "0.20": [{"hang_s": 3, "effect": True}, {"status": 200}],
            "0.05": [{"status": 503}],
            "default": [{"status": 200, "delay_s": 0.02}],
        }
    },
    "/broken": {"answers": [{"status": 400}]},
}
"""Responses by path. Each share is a fraction of deliveries, chosen by a hash of the delivery ID."""

POLICY = Policy(max_attempts=5, max_age="1m", base="200ms", factor=2, cap="2s", floor="0s")
TIMEOUTS = Timeouts(connect=2, first_byte=0.8, total=2)

INVOICE_SCHEMA = {
    "type": "object",
    "required": ["invoice", "total_cents"],
    "properties": {"invoice": {"type": "string"}, "total_cents": {"type": "integer", "minimum": 0}},
}


def application(folder: Path, port: int) -> Redrive:
    """Create the application shared by the demo and its workers, exempting loopback from SSRF protection."""
    logging.getLogger("redrive").setLevel(logging.ERROR)
    return Redrive(
        f"sqlite:///{folder / LEDGER}",
        environment=ENVIRONMENT,
        worker=WorkerSettings(slots=32, lease_s=LEASE_S, reap_s=0.25),
        address_policy=AddressPolicy.build(["127.0.0.0/8"], [port], allow_http=True),
        producer="demo",
    )


def register(app: Redrive, url: dict[str, str]) -> dict[str, str]:
    """Add the destinations and return their names by ID."""
    events = {"orders": "order.*", "flaky": "order.*", "broken": "invoice.issued"}
    names = {}
    for name, event_type in events.items():
        settings = DestinationSettings(
            url[name],
            event_types=(event_type,),
            policy=POLICY,
            timeouts=TIMEOUTS,
            secrets=(SigningSecret(f"env:{SECRET}"),),
            allow_http=True,
        )
        names[app.destinations.add(name, settings, tenant=TENANT, actor="demo").destination_id] = name
    app.destinations.set_schema("invoice.issued", INVOICE_SCHEMA, actor="demo")
    return names


def events() -> list[Event]:
    """Build the demo's events. Every third invoice lacks a required field."""
    orders = [
        Event("order.paid", b'{"order": "A-%04d",  "total_cents": %d}' % (i, 1000 + 7 * i), f"order-{i}", TENANT)
        for i in range(ORDERS)
    ]
    invoices = [
        Event(
            "invoice.issued",
            b'{"invoice": "R-%04d"}' % i if i % 3 == 0 else b'{"invoice": "R-%04d", "total_cents": %d}' % (i, 100 * i),
            f"invoice-{i}",
            TENANT,
        )
        for i in range(INVOICES)
    ]
    # Interleave the two types, as in real traffic.
    step = ORDERS // INVOICES
    mixed = []
    for i, invoice in enumerate(invoices):
        mixed += [*orders[i * step : (i + 1) * step], invoice]
    return [*mixed, *orders[INVOICES * step :]]


def worker_environment(secret: str) -> dict[str, str]:
    """Build a worker's environment, which holds the signing secret. The ledger never stores the secret."""
    return os.environ | {SECRET: secret}
