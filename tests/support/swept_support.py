"""Databases with notes and legal holds that are made as a test wants them, and swept."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self

import sqlalchemy as sa

from redrive import Redrive

POLICY = {"table": "note", "tenant": "tenant", "age": "at", "keep": "180d", "max_share": "100%"}
"""Its ``max_share`` lets a first sweep of any size start without confirmation."""
HOLDS = {"table": "hold", "object": "note", "tenant": "tenant", "released": "released"}
_FLAGGED_TABLES = ("note", "memo", "line", "ticket", "folder", "contacts", "matter", "file", "page", "tag", "other")
SPARE_FLAGS = [*(f"{table}.held" for table in (*_FLAGGED_TABLES, "org", "account", "author")), "upload.is_held"]
"""The hold flags of shared test schemas, which only some of their tests declare."""
SCHEMA = (
    "CREATE TABLE {note} (id INTEGER PRIMARY KEY, tenant {tenant} NOT NULL, at {time} NOT NULL)",
    "CREATE INDEX {note}_age ON {note} (tenant, at, id)",
    "CREATE TABLE {hold} (id INTEGER PRIMARY KEY, tenant {tenant}, note INTEGER, released {released})",
    "CREATE INDEX {hold}_note ON {hold} (note)",
)


@dataclass
class Swept:
    """A database of each kind, and its ledger beside it."""

    url: str
    ledger: str
    engine: sa.Engine
    retires_holds: bool = False
    """Whether each installation retires the hold sources that earlier versions of its policies had."""

    @classmethod
    def at(cls, url: str, folder: Path) -> Self:
        """``folder`` is where its ledger goes."""
        options = {"options": "-c search_path=public,redrive_cleanup"} if url.startswith("postgres") else {}
        engine = sa.create_engine(url.replace("postgresql:", "postgresql+psycopg:"), connect_args=options)
        return cls(url, f"sqlite:///{folder}/ledger.db", engine)

    @property
    def time(self) -> str:
        return "TIMESTAMPTZ" if self.url.startswith("postgresql") else "TIMESTAMP"

    def make(
        self, released: str = "TIMESTAMP", note: str = "note", hold: str = "hold", tenant: str = "VARCHAR(40)"
    ) -> None:
        """Notes and their holds; what says that a case is over has a type of its own."""
        names = {"note": note, "hold": hold, "released": released, "tenant": tenant, "time": self.time}
        self.do(*(statement.format(**names) for statement in SCHEMA))

    def do(self, *statements: str) -> None:
        with self.engine.begin() as db:
            for statement in statements:
                db.exec_driver_sql(statement)

    def count(self, table: str) -> int:
        with self.engine.begin() as db:
            return int(db.execute(sa.select(sa.func.count()).select_from(sa.table(table))).scalar_one())

    def notes(self, table: str = "note") -> list[int]:
        with self.engine.begin() as db:
            return list(db.scalars(sa.select(sa.column("id")).select_from(sa.table(table)).order_by(sa.column("id"))))

    @contextmanager
    def app(self, clock: Callable[[], int] | None = None, /, **policies: dict[str, Any]) -> Iterator[Redrive]:
        """An application with these policies, for which everything is installed."""
        cleanup = {
            name: {"database": self.url, "not_holds": SPARE_FLAGS, **policy} for name, policy in policies.items()
        }
        with Redrive(self.ledger, cleanup=cleanup, clock=clock) as app:
            app.init()
            app.sweeps.install(forget=list(policies) if self.retires_holds else ())
            yield app

    def sweep(self, **policies: dict[str, Any]) -> dict[str, str]:
        """Do all that the policies ask for. Returns how the last policy's tenants stand."""
        with self.app(**policies) as app:
            sweeps = [app.sweeps.run(name).id for name in policies]
            app.run(burst=True)
            return {view.tenant: view.state for view in app.sweeps.tenants(sweeps[-1])}

    def findings(self, **policies: dict[str, Any]) -> dict[str, str | None]:
        """What stops the policies, and what to do about it."""
        with self.app(**policies) as app:
            return {finding.what: finding.hint for finding in app.sweeps.check() if finding.stops}
