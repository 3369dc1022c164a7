"""The application of ``migration.py``. It runs on the release that is being replaced.

    python migration_app.py prepare
    python migration_app.py traffic RATE

``traffic`` places orders until its standard input closes, and then prints each transaction's result as JSON.
"""

from __future__ import annotations

import itertools
import json
import os
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from sqlalchemy import create_engine, text

from redrive import AddressPolicy, DestinationSettings, Policy, Redrive

URL = os.environ["REDRIVE_LEDGER"]
CONNECTIONS = 8
SINK_PORT = int(os.environ["SINK_PORT"])
LOOPBACK = AddressPolicy.build(allowed_private=["127.0.0.0/8"], allowed_ports=[SINK_PORT], allow_http=True)
app = Redrive(URL, address_policy=LOOPBACK)
engine = create_engine(URL.replace("postgresql:", "postgresql+psycopg:"), pool_size=CONNECTIONS)


@app.handler("award-points")
def award_points(ctx: Any, order: int) -> None:
    with engine.begin() as connection:
        connection.execute(text("UPDATE orders SET points = points + 1 WHERE id = :id"), {"id": order})
        ctx.close_in(connection)


def prepare() -> None:
    app.init()
    app.destinations.add("accounting", DestinationSettings(f"http://127.0.0.1:{SINK_PORT}/", allow_http=True))
    app.enqueue("template", {"n": 0}, key=0, policy=Policy(), allow_unknown=True)
    with engine.begin() as connection:
        connection.execute(text("CREATE TABLE orders (id bigint PRIMARY KEY, points integer NOT NULL DEFAULT 0)"))


def place_order(order: int, due_at: float) -> tuple[float, float, str | None]:
    """Return when the transaction was due, when it ended, and its error."""
    try:
        with engine.begin() as connection:
            connection.execute(text("INSERT INTO orders (id) VALUES (:id)"), {"id": order})
            app.publish("order.placed", {"id": order}, event_id=("placed", order), connection=connection)
            app.enqueue("award-points", order, key=order, connection=connection)
    except Exception as exc:
        return due_at, time.time(), repr(exc)
    return due_at, time.time(), None


def traffic(rate: float) -> None:
    """Start transactions on a fixed schedule, so that a stall also counts against the orders that queue behind it."""
    stop = threading.Event()
    threading.Thread(target=lambda: (sys.stdin.read(), stop.set()), daemon=True).start()
    started_at = time.time()
    orders = []
    with ThreadPoolExecutor(CONNECTIONS) as pool:
        for order in itertools.count(1):
            due_at = started_at + order / rate
            if stop.wait(max(0.0, due_at - time.time())):
                break
            orders.append(pool.submit(place_order, order, due_at))
    print(json.dumps([order.result() for order in orders]))


if __name__ == "__main__":
    if sys.argv[1] == "prepare":
        prepare()
    else:
        traffic(float(sys.argv[2]))
    app.close()
