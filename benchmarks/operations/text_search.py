"""Response times of text searches, with the database 2 ms away."""

import time
from statistics import median
from urllib.parse import urlsplit

from starlette.testclient import TestClient

from benchmarks.operations.fill import FIRST_ORDER
from benchmarks.scenario import Figures, RunFailed
from benchmarks.support.delay_proxy import delayed
from redrive import Redrive
from redrive.console import Console
from redrive.domain.actor import Actor, Role
from redrive.ledger.queries.criteria import DeliveryFilter

ROUND_TRIP_S = 0.002
WIDE_FILTERS = (
    *("", "tenant:default", "handler:mail", "since:3h", "state:dead", "state:waiting", "state:cancelled"),
    *("state:dead tenant:default", "state:dead error:ValueError", "state:waiting status:500", "lock:sync"),
)


def time_searches(url: str, tenant: str) -> Figures:
    """Time a search for one tenant's oldest order, that tenant's list, and wide searches without a match."""
    port, actor = urlsplit(url).port or 0, Actor("ada", Role.OPERATOR, "console")
    with delayed(port, ROUND_TRIP_S) as proxy_port, Redrive(url.replace(f":{port}/", f":{proxy_port}/", 1)) as app:
        browser = TestClient(Console(app, resolve_actor=lambda request: actor))

        def measure(text: str, repeats: int, expected: str = "") -> list[float]:
            times = []
            for _ in range(repeats):
                started_at = time.monotonic()
                page = browser.get("/deliveries", params={"search": text}).raise_for_status().text
                times.append((time.monotonic() - started_at) * 1000)
                if expected not in page:
                    raise RunFailed(f"the results of {text!r} do not contain {expected}")
            return times

        oldest = app.operations.search(DeliveryFilter(tenant=tenant), limit=1000).items[-1]
        order = FIRST_ORDER + int(oldest.key)
        words = (str(order), f"order_id={order}")
        # Each search has its own number, because the console caches its lookups of keys.
        wide_searches = [f"{scope} {99_000_000 + index}" for index, scope in enumerate(WIDE_FILTERS)]
        return {
            "list": median(measure(f"tenant:{tenant}", 9)),
            "tenant": max(median(measure(f"tenant:{tenant} {word}", 9, oldest.id)) for word in words),
            "slowest": max(max(measure(text, 2, 'id="searched"')) for text in wide_searches),
        }
