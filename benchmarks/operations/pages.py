"""The console's pages on a large ledger: the benchmark times them, and a test counts the rows that they read."""

from urllib.parse import quote

from redrive import Redrive
from redrive.domain.delivery import Disposition
from redrive.ledger.queries.criteria import DeliveryFilter


def pages(app: Redrive, destination: str) -> dict[str, str]:
    """The address of each page, by what it shows. ``destination`` is a registered one's ID, which most work goes to."""
    paths = [
        *("/", "/?since=24h", "/?since=7d", "/deliveries", "/deliveries?state=dead", "/deliveries?state=due"),
        *("/deliveries?state=delivered", "/deliveries?state=cancelled", "/deliveries?category=http_5xx"),
        *("/deliveries?since=1h", "/deliveries?state=dead&doubt=1", "/deliveries?state=dead&category=dns"),
        *("/destinations", "/redrives", "/redrives/new", "/workers", "/sweeps", "/audit"),
        *("/pauses", "/help", "/errors", "/deliveries?state=dead&error=KeyError"),
        "/deliveries?state=dead&location=shop/billing.py",
        *("/handlers", "/handlers?since=7d", "/handlers/bill", "/handlers/bill?since=7d"),
        *("/handlers?since=3h", "/handlers/webhook", "/failures"),
    ]
    dead_id = app.operations.dead_letters(limit=1).items[0].delivery
    delivered_id = app.operations.search(DeliveryFilter(dispositions=[Disposition.DELIVERED]), limit=1).items[0].id
    return {path: path for path in paths} | {
        "deliveries to a destination": f"/deliveries?destination={destination}",
        "a dead delivery": f"/deliveries/{dead_id}",
        "the same as JSON": f"/deliveries/{dead_id}.json",
        "a delivery that was delivered": f"/deliveries/{delivered_id}",
        "a destination": f"/destinations/{destination}",
        "a destination's settings": f"/destinations/{destination}/settings",
    }


def search_pages(app: Redrive) -> dict[str, str]:
    """Return the searches and lists whose cost depends on the number of tenants, for the ledger of ``fill.py``."""
    tenant = app.operations.dead_letters(limit=1).items[0].tenant
    searches = [
        ("/deliveries", "handler:mail error:KeyError since:3h"),
        ("/deliveries", "state:waiting status:503"),
        ("/deliveries", f"tenant:{tenant} destination:orders"),
        ("/deliveries", tenant),
        ("/deliveries", "orders"),
        ("/deliveries", "tenant:tenant-x"),
        ("/deliveries", "sequence:order-1"),
        ("/deliveries", "sequence:order-1 state:dead"),
        ("/deliveries", "lock:sync"),
        ("/deliveries", "lock:sync state:dead"),
        ("/deliveries", "lock:sync state:waiting"),
        ("/deliveries", f"lock:sync tenant:{tenant}"),
        ("/destinations", tenant),
        ("/destinations", "status:failing"),
        ("/failures", "handler:mail"),
        ("/failures", tenant),
        ("/audit", tenant),
    ]
    paths = ["/destinations?page=100", "/deliveries?state=waiting", "/resends/new", f"/?tenant={tenant}"]
    failing = app.failures.list(limit=1_000).groups
    paths += ["/failures?page=5", f"/tenants/unblock?tenant={tenant}"]
    paths += [f"/destinations/{group.destination}" for group in failing if group.destination][:1]
    return {path: path for path in paths} | {
        f"{path[1:]}: {text}": f"{path}?search={quote(text)}" for path, text in searches
    }
