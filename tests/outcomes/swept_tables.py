"""The driver of sweeps."""

import contextlib
import sqlite3
import time
from datetime import UTC, datetime, timedelta

import psycopg
import sqlalchemy as sa
from tests.outcomes.scenario import EPOCH_S, FAULT_AT, SWEEP_INTERVAL_S, TENANTS, TYPES
from tests.outcomes.ways import Driver

from redrive import current_context
from redrive.errors import Conflict, NotFound
from redrive.sweeps.selection.target import SweptDatabase


class Sweeps(Driver):
    """Each type is a table with a scheduled policy. A job is an expired row, which succeeds by disappearing."""

    @staticmethod
    def app_options():
        policy = {"tenant": "tenant", "age": "created_at", "keep": "365d", "holds": False, "max_share": "20%"}
        policy["tenants"] = {"table": "org", "column": "id", "keep": "days", "unit": "d"}
        schedule = {"cron": f"*/{SWEEP_INTERVAL_S // 60} * * * *", "handler": "sweep"}
        return {
            "cleanup": {f"old_{name}": {"table": name, **policy} for name in TYPES},
            "schedules": {f"old_{name}": {**schedule, "payload": {"policy": f"old_{name}"}} for name in TYPES},
        }

    def set_up(self):
        self.engine = sa.create_engine(self.world.url.replace("postgresql:", "postgresql+psycopg:"))
        self.remaining = {}
        self._create_tables()
        self.app.sweeps.install()
        self._inject_faults()
        self.world.clock.repeat(self._read_tables, 5)

    def _create_tables(self):
        metadata = sa.MetaData()
        self.org = sa.Table("org", metadata, sa.Column("id", sa.Text, primary_key=True), sa.Column("days", sa.Integer))
        self.tables = {
            name: sa.Table(
                name,
                metadata,
                sa.Column("id", sa.Integer, primary_key=True),
                sa.Column("tenant", sa.Text, nullable=False),
                sa.Column("created_at", sa.DateTime(timezone=True), nullable=False),
                sa.Index(f"{name}_age", "tenant", "created_at", "id"),
            )
            for name in TYPES
        }
        with self.engine.begin() as db:
            metadata.create_all(db)
            db.execute(self.org.insert(), [{"id": tenant, "days": 365} for tenant in TENANTS])
            for name in TYPES:  # enough recent rows that no sweep exceeds max_share of a table
                db.exec_driver_sql(
                    "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 2000) "
                    f"INSERT INTO {name} SELECT -i, '{TENANTS[-1]}', '{_days_ago(1):%F %T.%f}' FROM n"
                )

    def submit(self, jobs):
        with self.engine.begin() as db:
            for job in jobs:
                fault, age_days = self.world.scenario.fault_of(job, job.due_at), 366
                if fault and fault.kind == "shorter period":
                    db.execute(self.org.update().where(self.org.c.id == job.flow.tenant), {"days": 30})
                    age_days = 100
                row = {"id": job.id, "tenant": job.flow.tenant, "created_at": _days_ago(age_days)}
                db.execute(self.tables[job.flow.type].insert(), row)
                self.remaining[job.id] = job

    def _read_tables(self):
        if self.remaining:
            with self.engine.connect() as db:
                query = " UNION ALL ".join(f"SELECT id FROM {name} WHERE id >= 0" for name in TYPES)
                present = set(db.exec_driver_sql(query).scalars())
            for job_id in sorted(self.remaining.keys() - present):
                del self.remaining[job_id]
                self.world.record(job_id, "ok")

    def _current_fault(self):
        """Return the fault of any row in the partition that this thread is deleting."""
        if (context := current_context()) is None or context.handler != "cleanup":
            return None
        flow = ("sweep", context.tenant, context.destination.removeprefix("old_"))
        jobs = (job for job in self.remaining.values() if job.flow == flow)
        return next(filter(None, (self.world.scenario.fault_of(job, time.monotonic()) for job in jobs)), None)

    def _inject_faults(self):
        """Make a victim's batches hang, or its deletions fail in the database driver."""
        begin = SweptDatabase.write_transaction

        def begin_slowly(database, **timeouts):  # before it takes SQLite's only write lock, which ignores the clock
            if (fault := self._current_fault()) and fault.kind == "hanging":
                time.sleep(fault.end - time.monotonic())
            return begin(database, **timeouts)

        def execute(cursor, statement, parameters, context):
            if "DELETE FROM" in statement and (fault := self._current_fault()):
                if fault.kind == "dropped":
                    cursor.connection.close()
                elif fault.kind in _DATABASE_ERRORS:
                    raise _database_error(fault.kind, self.engine.name)

        SweptDatabase.write_transaction = begin_slowly
        sa.event.listen(sa.Engine, "do_execute", execute)

    def names(self, flow):
        return [f"old_{flow.type}", "cleanup", "sweep"]

    def type_scope(self, flow):
        return {"destination": self.names(flow)[0]}

    def recover(self, flow):
        super().recover(flow)
        now = time.monotonic()
        last_sweep = datetime.fromtimestamp(round(EPOCH_S + now - (now - FAULT_AT) % SWEEP_INTERVAL_S), UTC)
        with contextlib.suppress(Conflict, NotFound):  # it needs no confirmation
            self.app.sweeps.confirm(f"old_{flow.type}:{last_sweep:%FT%RZ}", reason="the period is right")


_DATABASE_ERRORS = {
    "errors": (psycopg.errors.IoError, sqlite3.OperationalError, "SQLITE_IOERR"),
    "rejection": (psycopg.errors.CheckViolation, sqlite3.IntegrityError, "SQLITE_CONSTRAINT_TRIGGER"),
    "throttling": (psycopg.errors.LockNotAvailable, sqlite3.OperationalError, "SQLITE_BUSY"),
}


def _database_error(kind, dialect):
    postgres_class, sqlite_class, name = _DATABASE_ERRORS[kind]
    if dialect != "sqlite":
        return postgres_class(kind)
    error = sqlite_class(kind)
    error.sqlite_errorname, error.sqlite_errorcode = name, getattr(sqlite3, name)
    return error


def _days_ago(days):
    return datetime.fromtimestamp(EPOCH_S, UTC) - timedelta(days=days)
