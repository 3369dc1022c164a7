"""Fair claims and plain first-in-first-out ones, drained by the same worker processes on a PostgreSQL server.

Each load is put into a database once; every run drains a copy of it. For FIFO the copy's claim function is replaced by
``fifo_postgres.sql``: the engine, the connection, the statement and the slots stay the same.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import postgres_ours
import psycopg
from common import Figures
from fair_loads import Load, fairness_figures
from psycopg import sql
from psycopg.conninfo import conninfo_to_dict

FIFO = Path(__file__).resolve().parent / "fifo_postgres.sql"
RUN = "bench_fair"
SIGNATURE = "pg_get_function_arguments(p.oid), pg_get_function_result(p.oid)"
CLAIM = f"SELECT {SIGNATURE} FROM pg_proc p WHERE p.proname = 'reserve_3' AND p.pronamespace = 'redrive'::regnamespace"
ORDER = """
    SELECT d.tenant FROM redrive.attempt a JOIN redrive.delivery d ON d.seq = a.seq
    ORDER BY a.started_at, a.worker, a.seq
"""
CLAIMS = "SELECT count(*) FROM (SELECT DISTINCT started_at, worker FROM redrive.attempt) a"
CLAIM_CALLS = """
    SELECT sum(s.calls) FROM pg_stat_statements s JOIN pg_database d ON d.oid = s.dbid
    WHERE d.datname = current_database() AND s.query LIKE '%reserve_3(%'
"""


def _url(server: str, database: str) -> str:
    parts = conninfo_to_dict(server)
    return f"postgresql://{parts['user']}@{parts['host']}:{parts['port']}/{database}"


def template(server: str, load: Load) -> str:
    """Fill a database; its name."""
    from redrive import Redrive

    name = f"fair_{load.name}"
    with psycopg.connect(server, autocommit=True) as conn:
        conn.execute(sql.SQL("CREATE DATABASE {}").format(sql.Identifier(name)))
    with Redrive(_url(server, name)) as app:

        @app.handler("noop")
        async def noop(context: object, payload: object) -> None:
            pass

        load.fill(app)
    with psycopg.connect(_url(server, name), autocommit=True) as conn:
        conn.execute("VACUUM (ANALYZE)")
    return name


@contextmanager
def _copy(server: str, name: str) -> Iterator[str]:
    """The URL of a copy of a filled database."""
    with psycopg.connect(server, autocommit=True) as conn:
        drop = sql.SQL("DROP DATABASE IF EXISTS {} WITH (FORCE)").format(sql.Identifier(RUN))
        conn.execute(drop)
        # By files: nothing of it is in the write-ahead log when the clock starts.
        strategy = " STRATEGY FILE_COPY" if conn.info.server_version >= 150_000 else ""
        copy = sql.SQL("CREATE DATABASE {} TEMPLATE {}" + strategy)
        conn.execute(copy.format(sql.Identifier(RUN), sql.Identifier(name)))
        try:
            yield _url(server, RUN)
        finally:
            conn.execute(drop)


def _serve_first_in_first_out(url: str) -> None:
    with psycopg.connect(url, autocommit=True) as conn:
        ((arguments, result),) = conn.execute(CLAIM).fetchall()
        text = FIFO.read_text().replace(":arguments", arguments).replace(":result", result)
        conn.execute(text.encode())
        ((replaced,),) = conn.execute(CLAIM.replace(SIGNATURE, "p.prosrc LIKE '%first in, first out%'")).fetchall()
    if not replaced:
        raise SystemExit("fifo_postgres.sql does not replace the claim function any more")


def run(
    server: str, name: str, load: Load, slots: int, scale: float, *, fair: bool, processes: int, check: bool = False
) -> Figures:
    """Drain a copy once: jobs a second, what it cost, and what the order of service says."""
    with _copy(server, name) as url:
        if not fair:
            _serve_first_in_first_out(url)
        figures = postgres_ours.Run(url, load.count, slots).work("noop", processes)
        postgres_ours.assert_flushed(url)
        if check:
            postgres_ours.verify(url)
        with psycopg.connect(url, autocommit=True) as conn:
            order = [tenant for (tenant,) in conn.execute(ORDER)]
            (claims,) = conn.execute(CLAIMS).fetchone() or (0,)
            claim_calls = None
            if conn.execute("SELECT to_regclass('pg_stat_statements')").fetchone() != (None,):
                (claim_calls,) = conn.execute(CLAIM_CALLS).fetchone() or (None,)
        empty = None if claim_calls is None else int(claim_calls) - claims
        return {**figures, **fairness_figures(load, order, scale), "slots": slots, "claims": claims, "empty": empty}
