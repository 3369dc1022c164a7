"""``make portal``: serve shop.py on loopback with a worker, a receiver and sample data, until Ctrl-C.

Everything is stored in a temporary folder, and webhooks can reach only the local receiver.
"""

import contextlib
import logging
import os
import secrets
import socket
import tempfile
import threading
from collections.abc import Iterator
from dataclasses import replace

import uvicorn
from sqlalchemy import text
from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import JSONResponse
from starlette.routing import Route

from redrive import AddressPolicy

CUSTOMER = "acme"
ORDER_INTERVAL_S = 20


async def receive(request: Request) -> JSONResponse:
    """Act as the customer's server, which fails at /broken and succeeds at every other path."""
    if request.url.path == "/broken":
        return JSONResponse({"error": "database connection refused"}, 500)
    return JSONResponse({"received": True})


@contextlib.contextmanager
def serve(site: Starlette, port: int) -> Iterator[str]:
    """Serve an application on loopback, on another port if ``port`` is in use, and yield its URL."""
    try:
        listener = socket.create_server(("127.0.0.1", port))
    except OSError:
        listener = socket.create_server(("127.0.0.1", 0))
    config = uvicorn.Config(site, lifespan="off", log_config=None, access_log=False, timeout_graceful_shutdown=3)
    server = uvicorn.Server(config)
    thread = threading.Thread(target=server.run, args=([listener],))
    with listener:
        thread.start()
        try:
            yield f"http://127.0.0.1:{listener.getsockname()[1]}"
        finally:
            server.should_exit = True
            thread.join()


def run(receiver_url: str) -> None:
    """Add the sample data, serve the portal and run a worker."""
    import shop  # only now, because its database is in the current directory

    app, stopped = shop.app, threading.Event()
    app.endpoint_address_policy = AddressPolicy.build(
        ["127.0.0.1/32"], [int(receiver_url.rpartition(":")[2])], allow_http=True
    )
    # Give up and notify within seconds instead of days.
    app.endpoint_template = replace(app.endpoint_template, policy={"max_attempts": 3}, failing_after="1s")
    app.init()
    with shop.engine.begin() as db:
        db.execute(text("CREATE TABLE orders (id INTEGER PRIMARY KEY, cents INTEGER NOT NULL)"))
    endpoints = app.endpoints(CUSTOMER)
    endpoints.create(f"{receiver_url}/orders", description="Fulfilment", headers={"X-Api-Key": "sample"})
    endpoints.create(f"{receiver_url}/broken", description="Accounting", event_types=["order.paid"])
    for cents in (4900, 1250, 18000, 799, 3200):
        shop.pay(CUSTOMER, cents)

    def keep_selling() -> None:
        while not stopped.wait(ORDER_INTERVAL_S):
            shop.pay(CUSTOMER, 500 + secrets.randbelow(20_000))

    def announce() -> None:
        print(f"Open the portal (the link works once):\n\n  {address}{shop.portal_link(CUSTOMER, 'demo')}\n")
        print(f"The receiver fails at {receiver_url}/broken, and succeeds at any other path.")
        print("Correct the failing endpoint's URL, then recover its missed events. Press Ctrl-C to stop.\n", flush=True)

    seller = threading.Thread(target=keep_selling)
    with app, serve(shop.site, 8790) as address:
        app.hooks.on_worker_start(announce)  # only then does Ctrl-C stop the worker gracefully
        seller.start()
        try:
            app.run()
        finally:
            stopped.set()
            seller.join()
            shop.engine.dispose()


def main() -> None:
    logging.basicConfig(level=logging.ERROR)
    os.environ["SHOP_SECRET_KEY"] = secrets.token_urlsafe(32)
    receiver = Starlette(routes=[Route("/{path:path}", receive, methods=["POST"])])
    with (
        tempfile.TemporaryDirectory(prefix="redrive-portal-") as folder,
        contextlib.chdir(folder),
        serve(receiver, 8791) as receiver_url,
    ):
        run(receiver_url)


if __name__ == "__main__":
    main()
