"""A small SaaS database with notes and legal holds, and a folder with the settings that sweep it."""

import random
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
import sqlalchemy as sa
from tests.support.cli_rig import ok

DUE = datetime(2026, 8, 21, 2, tzinfo=UTC)
AT = "2026-08-21T02:00Z"
SWEEP = f"notes:{AT}"
MINIMAL_POLICY = """
[cleanup.notes]
table = "note"
tenant = "tenant_id"
age = "created_at"
keep = "180d"
holds = { table = "legal_hold", object = "note_id", tenant = "tenant_id", released = "released_at" }
"""
POLICY = MINIMAL_POLICY + 'timezone = "UTC"\nmax_share = "100%"\ntriggers = { refuse = [] }\n'
SHORT_LEASE = {"REDRIVE_LEASE": "1s"}
"""The environment of a worker that will be killed. Any other worker would lose such a lease on a busy machine."""
LINES = (
    "CREATE TABLE note_line (id INTEGER PRIMARY KEY, note_id INTEGER NOT NULL)",
    "CREATE INDEX note_line_note ON note_line (note_id)",
)


def run_worker() -> None:
    """Do all that is due."""
    ok("worker", "--burst")


class Shop:
    """The database at ``url``, which is the ledger's too, and the settings in ``folder``."""

    def __init__(self, url: str, folder: Path) -> None:
        self.url, self.folder = url, folder
        options = {"options": "-c search_path=public,redrive_cleanup"} if url.startswith("postgres") else {}
        self.engine = sa.create_engine(url.replace("postgresql:", "postgresql+psycopg:"), connect_args=options)
        if url.startswith("sqlite"):

            @sa.event.listens_for(self.engine, "connect")
            def connect(conn: Any, _: Any) -> None:
                conn.isolation_level = None
                conn.execute("PRAGMA wal_autocheckpoint = 0")

            @sa.event.listens_for(self.engine, "begin")
            def begin(db: sa.Connection) -> None:
                db.exec_driver_sql("BEGIN" if db.get_execution_options().get("reads") else "BEGIN IMMEDIATE")

        timestamp_type = sa.DateTime(timezone=True)
        metadata = sa.MetaData()
        self.note = sa.Table(
            "note",
            metadata,
            sa.Column("id", sa.Integer, primary_key=True),
            sa.Column("tenant_id", sa.Text, nullable=False),
            sa.Column("created_at", timestamp_type, nullable=False),
            sa.Index("note_age", "tenant_id", "created_at", "id"),
        )
        self.hold = sa.Table(
            "legal_hold",
            metadata,
            sa.Column("id", sa.Integer, primary_key=True),
            sa.Column("tenant_id", sa.Text),
            sa.Column("note_id", sa.Integer),
            sa.Column("released_at", timestamp_type),
            sa.Index("legal_hold_note", "note_id"),
        )
        metadata.create_all(self.engine)
        self.settings()

    def settings(self, policy: str = POLICY, more: str = "") -> None:
        """Write the settings: what ``more`` says, and the policy."""
        text = f'ledger = "{self.url}"\nlease = "6s"\nreap = "100ms"\n{more}{policy}'
        (self.folder / "redrive.toml").write_text(text)

    def add(self, tenant: str, days: int, count: int = 1) -> list[int]:
        """Notes that are so many days old when the sweep is due, a second apart; their IDs."""
        with self.engine.begin() as db:
            first = (db.scalar(sa.select(sa.func.max(self.note.c.id))) or 0) + 1
            newest_at = DUE - timedelta(days=days)
            rows = [
                {"id": first + n, "tenant_id": tenant, "created_at": newest_at - timedelta(seconds=n)}
                for n in range(count)
            ]
            db.execute(sa.insert(self.note), rows)
        return [row["id"] for row in rows]

    def add_tenants(self, names: list[str], days: int) -> None:
        """A note for each of many tenants, in one transaction."""
        with self.engine.begin() as db:
            first = (db.scalar(sa.select(sa.func.max(self.note.c.id))) or 0) + 1
            at = DUE - timedelta(days=days)
            rows = [{"id": number, "tenant_id": name, "created_at": at} for number, name in enumerate(names, first)]
            db.execute(sa.insert(self.note), rows)

    def place(self, tenant: str | None, note: int | None) -> int:
        """A case that holds a note, a tenant's notes, or everybody's; its ID."""
        with self.engine.begin() as db:
            insert_hold = sa.insert(self.hold).values(tenant_id=tenant, note_id=note).returning(self.hold.c.id)
            return int(db.execute(insert_hold).scalar_one())

    def release(self, hold_id: int) -> None:
        with self.engine.begin() as db:
            db.execute(sa.update(self.hold).where(self.hold.c.id == hold_id).values(released_at=DUE))

    def notes(self, tenant: str | None = None) -> set[int]:
        """The notes that are there."""
        with self.engine.begin() as db:
            filters = () if tenant is None else (self.note.c.tenant_id == tenant,)
            return set(db.scalars(sa.select(self.note.c.id).where(*filters)))

    def do(self, *statements: str) -> None:
        """Run SQL that both databases read alike."""
        with self.engine.begin() as db:
            for statement in statements:
                db.execute(sa.text(statement))

    def refuse_notes_with_lines(self) -> None:
        """Add a trigger that rejects the deletion of a note while ``note_line`` has a row for it."""
        has_lines = "EXISTS (SELECT 1 FROM note_line WHERE note_id = OLD.id)"
        trigger = "CREATE TRIGGER refuse BEFORE DELETE ON note"
        if self.engine.name == "sqlite":
            self.do(f"{trigger} WHEN {has_lines} BEGIN SELECT RAISE(ABORT, 'has_lines'); END")
            return
        self.do(
            f"CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN IF {has_lines} THEN "
            "RAISE check_violation USING CONSTRAINT = 'has_lines', DETAIL = OLD.id; END IF; RETURN OLD; END $$",
            f"{trigger} FOR EACH ROW EXECUTE FUNCTION refuse()",
        )

    def count(self, table: str) -> int:
        """How many rows a table has. Keeps nobody waiting."""
        with self.engine.connect().execution_options(reads=True) as db:
            return int(db.execute(sa.select(sa.func.count()).select_from(sa.table(table))).scalar_one())

    def rows(self, table: str) -> list[Any]:
        """Everything in one of redrive's tables."""
        with self.engine.begin() as db:
            return list(db.execute(sa.select(sa.Table(table, sa.MetaData(), autoload_with=db))).all())

    @contextmanager
    def holding(self, tenants: dict[str, list[int]], threads: int = 2) -> Iterator[HoldLog]:
        """Meanwhile place holds on random notes, see that each that was there stays, and release them."""
        hold_log, stop = HoldLog(), threading.Event()
        holders = [
            threading.Thread(target=self._place_random_holds, args=(tenants, hold_log, stop, n)) for n in range(threads)
        ]
        for thread in holders:
            thread.start()
        try:
            yield hold_log
        finally:
            stop.set()
            for thread in holders:
                thread.join()

    def _place_random_holds(
        self, tenants: dict[str, list[int]], hold_log: HoldLog, stop: threading.Event, seed: int
    ) -> None:
        rng = random.Random(seed)
        while not stop.is_set():
            tenant = rng.choice(list(tenants))
            note = rng.choice(tenants[tenant])
            select_note = sa.select(self.note.c.id).where(self.note.c.id == note)
            with self.engine.begin() as db:
                insert_hold = sa.insert(self.hold).values(tenant_id=tenant, note_id=note).returning(self.hold.c.id)
                hold_id = db.execute(insert_hold).scalar_one()
                existed = db.execute(select_note).first() is not None
                time.sleep(rng.random() * 0.004)
            time.sleep(rng.random() * 0.01)
            with self.engine.begin() as db:
                if existed:
                    hold_log.held.add(note)
                    if db.execute(select_note).first() is None:
                        hold_log.lost.add(note)
            self.release(hold_id)


class HoldLog:
    """What came of holds at random."""

    def __init__(self) -> None:
        self.held: set[int] = set()
        """Notes that were there when their hold was placed."""
        self.lost: set[int] = set()
        """Of these, what was gone before it was released."""


@pytest.fixture
def shop(url: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Shop]:
    """A shop whose database can be swept, in the working directory; its ledger is in the same database."""
    monkeypatch.chdir(tmp_path)
    shop = Shop(url, tmp_path)
    ok("init")
    ok("sweep", "install")
    yield shop
    shop.engine.dispose()
