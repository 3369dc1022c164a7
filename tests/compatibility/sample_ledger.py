"""Leaves unfinished work of every kind in a new ledger: ``python -m tests.compatibility.sample_ledger URL``.

Arguments that decide how stored work behaves are explicit, so that every release records the same situation.
"""

import sys
from datetime import UTC, datetime
from typing import Any
from uuid import UUID

import sqlalchemy as sa
from pydantic import BaseModel

from redrive import AddressPolicy, Context, DestinationSettings, Permanent, Policy, Redrive, Retry, WorkerSettings
from redrive.domain.actor import Role
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.operations.replays.preview import Selection

SECRET = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"
RECORDED_PORT = 8099
"""The port in the stored URLs. The webhooks are published after the last worker has stopped, so none is sent."""
KEYS = ("invoice-7", 7, "7", UUID(int=7), ("invoice", 7), "é")
LOGS = {"table": "log", "tenant": "tenant", "age": "at", "keep": "180d", "holds": False}
SLOW_RETRY = Policy(base="3h", cap="3h", jitter="none")


class Patch(BaseModel):
    name: str = "unnamed"
    note: str | None = None


class Shop:
    """An application that lists its effects in ``calls``. During an outage, some of its steps fail."""

    def __init__(self, url: str, *, port: int = RECORDED_PORT, has_outage: bool = False, **options: Any) -> None:
        self.calls: list[Any] = []
        loopback = AddressPolicy.build(["127.0.0.1/32"], [port], allow_http=True)
        self.app = app = Redrive(
            url,
            secret_keys=["the key that encrypts the secrets of this shop"],
            address_policy=loopback,
            endpoint_address_policy=loopback,
            cleanup={"logs": LOGS},
            worker=WorkerSettings(slots=1, solo_children=0),
            **options,
        )
        app.schedule("close-books", cron="0 0 29 2 *", timezone="Europe/Berlin")(lambda ctx, job: None)
        app.handler("digest")(lambda ctx, payload: self.calls.append(f"digest for {ctx.tenant}"))

        @app.task(name="step", policy=SLOW_RETRY)
        def step(name: str) -> None:
            if has_outage and name == "pay":
                raise Retry
            if has_outage and name in ("trial", "refund", "replayed", "replaying"):
                raise Permanent("declined")
            self.calls.append(name)

        @app.task(name="mail")
        def mail(ctx: Context, subject: str) -> None:
            self.calls.append(f"{subject} for {ctx.tenant}")

        @app.task(name="onboard", policy=SLOW_RETRY)
        def onboard(ctx: Context) -> None:
            mail.using(key="welcome", tenant=ctx.tenant).enqueue("welcome")
            if has_outage:
                mail.using(key="survey", tenant="default", delay="2h").enqueue("survey")
                raise Retry
            self.calls.append("onboard")

        @app.task(name="update")
        def update(patch: Patch) -> None:
            self.calls.append(f"update {patch.model_dump(exclude_unset=True)}")

        @app.task(name="clean-up")
        def clean_up(name: str) -> None:
            self.calls.append(f"clean up after {name}")

        @app.task(name="export", on_failure=clean_up)
        def export(name: str) -> None:
            raise Permanent("declined")

        self.step, self.onboard, self.update, self.export = step, onboard, update, export

    def enqueue(self, name: str, **options: Any) -> Any:
        """Enqueue a step whose key is its name."""
        return self.step.using(key=name, **options).enqueue(name)

    def spec(self, name: str, **options: Any) -> Any:
        return self.step.using(key=name, **options).spec(name)


def create_tables(url: str, token: str) -> None:
    """Create the application's tables beside the ledger. The first sweep deletes log 0, and the second 150 of 151."""
    engine = sa.create_engine(url.replace("postgresql://", "postgresql+psycopg://"), poolclass=sa.NullPool)
    years = enumerate([2020, *[2024] * 150, 2999])
    with engine.begin() as db:
        db.exec_driver_sql("CREATE TABLE log (id INTEGER PRIMARY KEY, tenant TEXT NOT NULL, at TIMESTAMP NOT NULL)")
        db.exec_driver_sql("CREATE INDEX log_age ON log (tenant, at, id)")
        db.exec_driver_sql("INSERT INTO log VALUES " + ", ".join(f"({n}, 'acme', '{y}-01-01')" for n, y in years))
        db.exec_driver_sql("CREATE TABLE api_token (secret TEXT)")
        db.execute(sa.text("INSERT INTO api_token VALUES (:secret)"), {"secret": token})


def attempt_work(shop: Shop) -> None:
    """Leave finished jobs, jobs that await a retry, and dead letters."""
    app = shop.app
    for key in KEYS:
        shop.step.using(key=key).enqueue("invoice")
    for name in ("pay", "receipt"):
        shop.enqueue(name, sequence="order:1", destination="payments")
    shop.enqueue("trial", sequence="order:2", on_dead="continue")
    for name in ("refund", "close"):
        shop.enqueue(name, sequence="order:3", on_dead="block")
    for name in ("replayed", "replaying"):
        shop.enqueue(name, tenant=name)
    shop.onboard.using(key=1, tenant="acme").enqueue()
    app.batch([shop.spec("january")], on_success=shop.spec("january payout"), key="january")
    members = [shop.spec("february 1"), shop.spec("february 2", delay="2h")]
    app.batch(members, on_success=shop.spec("february payout"), on_complete=shop.spec("february report"), key=2)
    app.sweeps.install()
    app.sweeps.run("logs", datetime(2021, 1, 1, tzinfo=UTC))
    app.run(burst=True)


def finish_replay(shop: Shop) -> None:
    selection = Selection(DeadLetterFilter(tenant="replayed"))
    replay = shop.app.plans.create(selection, reason="fixed", start=True)
    while shop.app.releases.list_running():
        shop.app.releases._step(replay.id)
        shop.app.run(burst=True)


def leave_work(shop: Shop) -> None:
    """Leave work that no worker has seen."""
    app = shop.app
    for name in ("ship", "track"):
        shop.enqueue(name, sequence="order:1", destination="warehouse")
    shop.enqueue("upgrade", sequence="order:2", on_dead="continue")
    for name in ("count", "recount"):
        shop.enqueue(name, lock="stock")
    shop.enqueue("sync", if_pending="keep")
    shop.enqueue("reindex", debounce="2h")
    shop.enqueue("limited", policy=Policy(max_attempts=3))
    shop.update.using(key="patch").enqueue(Patch(note=None))
    shop.enqueue("password", sensitive=True)
    shop.enqueue("fresh", expires="1d")
    shop.enqueue("stale", delay="2h", expires="1h")
    shop.export.using(key="export").enqueue("export")
    app.batch([shop.spec("march")], on_success=shop.spec("march payout"), key=3)
    for age in ("run", "stop"):
        shop.enqueue(f"paused {age}", tenant=f"paused-{age}")
        app.pause(tenant=f"paused-{age}", reason="maintenance", age=age)
    app.pause(shop.enqueue("held").id, reason="under review")
    app.tenant_schedules.set("digest", "digest", tenant="acme", every="1d", payload={})
    app.plans.create(Selection(DeadLetterFilter(tenant="replaying")), reason="fixed", start=True)
    app.sweeps.confirm(app.sweeps.run("logs", datetime(2026, 1, 1, tzinfo=UTC)).id, reason="reviewed")

    url = f"http://127.0.0.1:{RECORDED_PORT}"
    app.endpoints("acme").create(f"{url}/endpoint", event_types=["order.*"], secret=SECRET, headers={"X-Plan": "gold"})
    crm = DestinationSettings(f"{url}/crm", event_types=("order.*",), allow_http=True, policy=Policy(max_attempts=50))
    app.destinations.add("crm", crm, tenant="acme")
    for number in (1, 2):
        app.publish("order.paid", {"order": number}, event_id=number, tenant="acme", sequence="orders")


if __name__ == "__main__":
    ledger_url = sys.argv[1]
    with (broken := Shop(ledger_url, has_outage=True)).app:
        broken.app.init()
        create_tables(ledger_url, broken.app.tokens.create("support", Role.OPERATOR, tenants=["acme"])[0])
        attempt_work(broken)
    with (fixed := Shop(ledger_url)).app:
        finish_replay(fixed)
        leave_work(fixed)
