"""A sweep, and a DELETE loop with a keyset cursor and a legal hold check, on the same table."""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta

import psycopg

from benchmarks.scenario import Context, Figures, RunFailed
from redrive import Redrive

ROWS = 300_000
POLICY = {
    "table": "note",
    "tenant": "tenant_id",
    "age": "created_at",
    "keep": "180d",
    "holds": {"table": "legal_hold", "object": "note_id", "tenant": "tenant_id", "released": "released_at"},
    "partition": 10_000_000,
    "max_share": "100%",
}
HOLDS = """
CREATE TABLE legal_hold (id bigserial PRIMARY KEY, tenant_id text, note_id bigint, released_at timestamptz);
CREATE INDEX ON legal_hold (note_id);
INSERT INTO legal_hold (tenant_id, note_id) SELECT 'acme', n * 1000 FROM generate_series(1, 100) n
"""
NOTES = """
CREATE TABLE note (id bigint PRIMARY KEY, tenant_id text NOT NULL, created_at timestamptz NOT NULL, body text);
INSERT INTO note
SELECT n, 'acme', now() - interval '900 days' + n * interval '10 seconds', repeat('x', 100)
FROM generate_series(1, {rows}) n;
CREATE INDEX note_age ON note (tenant_id, created_at, id)
"""
LOOP = """
WITH chosen AS MATERIALIZED (
    SELECT id, created_at FROM note n
    WHERE tenant_id = 'acme' AND created_at < %s AND (created_at, id) > (%s, %s) AND NOT EXISTS (
        SELECT FROM legal_hold h WHERE h.note_id = n.id AND h.tenant_id = n.tenant_id AND h.released_at IS NULL)
    ORDER BY created_at, id LIMIT 5000),
gone AS (DELETE FROM note n USING chosen c WHERE n.id = c.id RETURNING n.created_at, n.id)
SELECT count(*), max(created_at), max(id) FROM gone
"""
ARCHIVING_LOOP = LOOP.replace(
    "RETURNING n.created_at, n.id)", "RETURNING n.*), copied AS (INSERT INTO archived_note SELECT * FROM gone)"
)


@contextmanager
def expired_notes(context: Context) -> Iterator[tuple[str, psycopg.Connection]]:
    """Yield a database of expired rows. Afterwards, check that exactly the held rows remain."""
    rows = context.scaled(ROWS)
    with context.database() as url, psycopg.connect(url, autocommit=True) as conn:
        # Without statistics for legal_hold, the loop scans that table once per row, which flatters the sweep.
        for statement in (HOLDS, NOTES.format(rows=rows), "VACUUM ANALYZE note, legal_hold", "CHECKPOINT"):
            conn.execute(statement)
        yield url, conn
        remaining = conn.execute("SELECT id FROM note ORDER BY 1").fetchall()
        held = conn.execute("SELECT note_id FROM legal_hold WHERE note_id <= %s ORDER BY 1", [rows]).fetchall()
        if remaining != held:
            raise RunFailed(f"{len(remaining)} rows remain instead of the {len(held)} held rows")


def delete_loop(context: Context, *, archive: bool = False) -> Figures:
    cutoff, cursor, total = datetime.now(UTC) - timedelta(days=180), [datetime(1970, 1, 1, tzinfo=UTC), 0], 0
    with expired_notes(context) as (_, conn):
        if archive:  # two indexes, as in redrive's archive
            conn.execute("CREATE TABLE archived_note (LIKE note INCLUDING INDEXES)")
        started_at = time.perf_counter()
        while True:
            count, *cursor = conn.execute(ARCHIVING_LOOP if archive else LOOP, (cutoff, *cursor)).fetchone()
            total += count
            if count < 5000:
                return {"rate": total / (time.perf_counter() - started_at)}


def sweep(context: Context, **options: str) -> Figures:
    with expired_notes(context) as (url, conn), Redrive(url, cleanup={"notes": POLICY | options}) as app:
        app.init()
        app.sweeps.install()
        app.sweeps.run("notes")
        app.run(burst=True)
        ((rate,),) = conn.execute("SELECT deleted * 1e6 / (ended_at - began_at) FROM redrive_cleanup.redrive_partition")
    return {"rate": float(rate)}
