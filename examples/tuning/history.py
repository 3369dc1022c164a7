"""Write a week of webhook history to ./redrive.db, for the walkthrough in docs/operate/tuning.md.

A real worker sends to a local receiver, and a manual clock skips the waiting. The receiver has brief failures, one
three-hour outage, and a few events that it never accepts.
"""

import asyncio
import json
import logging
import random
import sys
import threading
from datetime import UTC, datetime, timedelta
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from redrive import DestinationSettings, Redrive
from redrive.testing import Clock

START = datetime.now(UTC).replace(minute=0, second=0, microsecond=0) - timedelta(days=14)
OUTAGE = (START + timedelta(hours=100), START + timedelta(hours=103))
clock = Clock(START)


class Receiver(BaseHTTPRequestHandler):
    """Fails during the outage, and until the time that each event specifies."""

    def do_POST(self) -> None:
        """Respond to a webhook."""
        event = json.loads(self.rfile.read(int(self.headers["content-length"])))
        status = event["status"] if clock.now.timestamp() < event["until"] else 204
        self.send_response(503 if OUTAGE[0] <= clock.now < OUTAGE[1] else status)
        self.send_header("content-length", "0")
        self.end_headers()

    def log_message(self, *args: object) -> None:
        """Log nothing."""


def work_until(app: Redrive, end: datetime) -> None:
    """Run every attempt that is due before ``end``."""
    end_us = round(end.timestamp() * 1e6)
    while (due := asyncio.run(app.work(burst=True)).next_due_at) is not None and due < end_us:
        clock.advance_to(due)
    clock.advance_to(end_us)


def publish_week(app: Redrive) -> None:
    """Publish and send twelve events an hour."""
    rng = random.Random(1)
    for hour in range(7 * 24):
        for number in range(12):
            outage_s = rng.lognormvariate(1, 1.6)
            faults = [(204, 0), (500, outage_s), (504, outage_s / 2), (422, 1e9), (500, 1e9)]
            status, seconds = rng.choices(faults, weights=[89, 7, 3, 0.8, 0.2])[0]
            event = {"status": status, "until": clock.now.timestamp() + seconds}
            app.publish("order.paid", event, event_id=f"{hour}-{number}")
        work_until(app, START + timedelta(hours=hour + 1))
    work_until(app, START + timedelta(days=14))


if __name__ == "__main__":
    if Path("redrive.db").exists() or Path("redrive.toml").exists():
        sys.exit("Run this example in an empty directory.")
    logging.disable(logging.ERROR)
    ThreadingHTTPServer.request_queue_size = 128
    server = ThreadingHTTPServer(("127.0.0.1", 0), Receiver)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    port = server.server_port
    Path("redrive.toml").write_text(f'allow_http = true\nallowed_private = ["127.0.0.0/8"]\nallowed_ports = [{port}]\n')
    with Redrive("sqlite:///redrive.db", clock=clock) as app:
        app.init()
        app.destinations.add("orders", DestinationSettings(f"http://127.0.0.1:{port}/", allow_http=True))
        publish_week(app)
