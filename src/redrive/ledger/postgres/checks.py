"""``redrive check`` on PostgreSQL: server, settings, connection pooling, privileges and backups."""

import time
from collections.abc import Iterator, Mapping
from contextlib import closing
from typing import Any, Final

lazy import psycopg

from redrive.errors import RedriveError
from redrive.ledger import checks
from redrive.ledger.checks import CheckResult
from redrive.ledger.migrate import copy_error
from redrive.ledger.postgres import backups, install, migrate
from redrive.ledger.postgres.connect import PostgresUrl, connect, connect_listener, translate_errors
from redrive.ledger.postgres.migrate import fetch
from redrive.ledger.postgres.statements import get_statement
from redrive.ledger.postgres.tx import PsycopgTx
from redrive.ledger.tables.location import is_copy

MIN_FREE_CONNECTIONS: Final = 10
"""Warn if fewer than this many connections are free."""
_NOTIFICATION_TIMEOUT_S: Final = 2.0
_EXPECTED_SETTINGS: Final[Mapping[str, tuple[tuple[str, ...], bool, str]]] = {
    # name: (accepted values, whether another value is a failure rather than a warning, advice)
    "fsync": (("on",), True, "set fsync = on: without it a crash of the host can destroy the whole database"),
    "full_page_writes": (
        ("on",),
        False,
        "set full_page_writes = on, unless the file system prevents partial page writes",
    ),
    "synchronous_commit": (
        ("on", "local", "remote_write", "remote_apply"),
        False,
        "set synchronous_commit = on: redrive sets it for its own sessions, but a crash can lose deliveries "
        "committed in your application's transactions",
    ),
    "autovacuum": (("on",), True, "set autovacuum = on: the table of live deliveries changes with every attempt"),
    "track_counts": (("on",), True, "set track_counts = on: autovacuum does nothing without it"),
    "default_transaction_isolation": (
        ("read committed",),
        False,
        "redrive's own sessions use read committed; applications that enqueue at a higher isolation level must "
        "retry serialization failures (40001)",
    ),
    "default_transaction_read_only": (
        ("off",),
        True,
        "this user's sessions are read-only: turn the setting off with ALTER ROLE or ALTER DATABASE",
    ),
}


def run_checks(url: PostgresUrl, environment: str) -> Iterator[CheckResult]:
    """Run all checks. Raise if the server is unreachable or the ledger belongs to another environment."""
    with closing(connect(url, bare=True)) as conn, translate_errors(url.where):
        yield checks.ok("ledger", url.where)
        try:
            server = migrate.check_server(conn, url)
        except RedriveError as error:
            yield checks.check_from_error("server", error)
            return
        yield checks.ok("server", f"PostgreSQL {server.version}, {server.encoding}, user {server.user}")
        if server.standby:
            yield checks.failed("standby", "this server is a read-only standby", "point the ledger URL at the primary")
        elif fetch(conn, url, "check_commits_blocked")[0][0]:
            problem = "commits wait for a synchronous standby, but none is connected"
            yield checks.failed("replication", problem, "start the standby, or clear synchronous_standby_names")
        elif standbys := fetch(conn, url, "check_standbys"):
            yield _check_replication(standbys)
        yield from _check_settings(dict(fetch(conn, url, "check_settings")))
        yield _check_clock(conn, url)
        yield _check_pooler(conn, url)
        if url.listen is not None and url.notify:
            yield _check_listen(conn, url)
        yield _check_connection_headroom(*fetch(conn, url, "check_connections")[0])
        yield from _check_ledger(conn, url, environment, server.user)
        yield from _check_backups(conn)


def _check_settings(settings: Mapping[str, str]) -> Iterator[CheckResult]:
    for name, (accepted_values, is_required, advice) in _EXPECTED_SETTINGS.items():
        value = settings.get(name, "unknown")
        if value in accepted_values:
            yield checks.ok(name, value)
        elif name == "fsync" and settings.get("neon.timeline_id"):
            yield checks.warning(name, value, "no action is needed on Neon, whose storage keeps commits durable")
        else:
            yield (checks.failed if is_required else checks.warning)(name, value, advice)


def _check_replication(standbys: list[tuple[Any, ...]]) -> CheckResult:
    modes = {True: "synchronous", False: "asynchronous", None: "unknown mode"}
    value = "standbys: " + ", ".join(f"{name or 'unnamed'} ({modes[is_sync]})" for name, is_sync in standbys)
    if any(is_sync is False for _, is_sync in standbys):
        advice = (
            "promoting an asynchronous standby loses recently accepted work and repeats recently finished work; "
            "to prevent that, set synchronous_standby_names and synchronous_commit = on, and promote only a "
            "synchronous standby"
        )
        return checks.warning("replication", value, advice)
    if any(is_sync is None for _, is_sync in standbys):
        return checks.warning("replication", value, "to see the modes, run this check as a member of pg_monitor")
    return checks.ok("replication", value)


def _check_clock(conn: psycopg.Connection[Any], url: PostgresUrl) -> CheckResult:
    """Measure clock skew, using the fastest of three round trips."""
    samples = []
    for _ in range(3):
        before = time.time_ns() // 1000
        (server_time,) = fetch(conn, url, "check_clock")[0]
        after = time.time_ns() // 1000
        samples.append((after - before, (before + after) // 2 - server_time))
    round_trip_us, skew_us = min(samples)
    return checks.clock(skew_us, round_trip_us // 2 + 1, "the server")


def _check_pooler(conn: psycopg.Connection[Any], url: PostgresUrl) -> CheckResult:
    """Detect a connection pooler by its fake backend PID, and transaction pooling by clients sharing a session."""
    (pid,) = fetch(conn, url, "check_pid")[0]
    if pid == conn.info.backend_pid:
        return checks.ok("pooler", "none")
    with closing(connect(url, bare=True)) as second_conn, translate_errors(url.where):
        (pid,) = fetch(conn, url, "check_pid")[0]
        second_conn.execute("BEGIN")
        (second_pid,) = fetch(second_conn, url, "check_pid")[0]
        shares_sessions = second_pid == pid or fetch(conn, url, "check_pid")[0][0] != pid
        second_conn.execute("ROLLBACK")
    if not shares_sessions:
        return checks.ok("pooler", "one session per client")
    if url.detect_pooler:
        connect(url).close()  # selects the mode that the application would use
    if url.pooled and (url.listen is not None or not url.notify):
        return checks.ok("pooler", "one session per transaction")
    advice = "add pooled=on to the ledger URL, so that redrive avoids session state and workers poll"
    if url.pooled:
        advice = "this pooler does not deliver notifications: remove notify=on from the ledger URL, or add listen=HOST"
    return checks.failed("pooler", "one session per transaction", advice)


def _check_listen(conn: psycopg.Connection[Any], url: PostgresUrl) -> CheckResult:
    """Check that a notification sent to the ledger arrives at the URL's ``listen`` address."""
    advice = "workers only poll: set listen to the ledger's own server and database, bypassing the pooler"
    try:
        with closing(connect_listener(url)) as listener, translate_errors(url.where):
            listener.execute(get_statement("listen", url.schema).dollar)
            fetch(conn, url, "notify")
            notifications = list(listener.notifies(timeout=_NOTIFICATION_TIMEOUT_S, stop_after=1))
    except RedriveError as exc:
        return checks.warning("listen", str(exc.__cause__ or exc).partition("\n")[0], advice)
    if not notifications:
        return checks.warning("listen", "no notification arrived", advice)
    return checks.ok("listen", "notifications arrive")


def _check_connection_headroom(
    server_limit: int, server_used: int, database_limit: int, database_used: int, user_limit: int, user_used: int
) -> CheckResult:
    limits = [("max_connections", server_limit - server_used)]
    if database_limit >= 0:
        limits.append(("the database's CONNECTION LIMIT", database_limit - database_used))
    if user_limit >= 0:
        limits.append(("the user's CONNECTION LIMIT", user_limit - user_used))
    limit_name, free_count = min(limits, key=lambda limit: limit[1])
    value = f"{max(free_count, 0)} free ({limit_name})"
    if free_count >= MIN_FREE_CONNECTIONS:
        return checks.ok("connections", value)
    return checks.warning(
        "connections",
        value,
        f"each worker needs several connections: raise {limit_name}, "
        "or use a pooler and add pooled=on to the ledger URL",
    )


def _check_ledger(
    conn: psycopg.Connection[Any], url: PostgresUrl, environment: str, user: str
) -> Iterator[CheckResult]:
    missing_privileges = fetch(conn, url, "check_privileges", url.schema)
    if missing_privileges:
        yield _check_privileges(missing_privileges, url.schema, user)
    if any(kind == "SCHEMA" or privilege == "SELECT" for kind, _, privilege in missing_privileges):
        return  # The remaining checks need read access.
    try:
        version = migrate.read_schema_version(conn, url)
        pending = migrate.pending(conn, url).todo if version else ()
    except RedriveError as error:
        yield checks.check_from_error("schema", error)
        return
    yield from checks.check_schema_version(migrate.migrations(), version)
    if version == 0:
        return
    if any(migration.version == install.ROW for migration in pending):
        yield _check_functions(migrate.installed(conn, url), migrate.missing_functions(conn, url))
    if not missing_privileges:
        yield checks.ok("privileges", f"user {user} has all privileges that a worker needs")
    migrate.check_environment(conn, url, environment)
    yield checks.ok("environment", environment)
    if not missing_privileges and not pending:
        yield _check_sequences(fetch(conn, url, "check_sequences"))
        if is_copy(PsycopgTx(conn, url.schema)):
            yield checks.check_from_error("location", copy_error(url.where))
        else:
            yield _check_claim(conn, url)


def _check_backups(conn: psycopg.Connection[Any]) -> Iterator[CheckResult]:
    """Name the roles for which ``pg_dump`` fails because of redrive, and the forms of it that do not restore."""
    for problem in backups.find_locked_out_roles(conn):
        yield checks.warning("backup role", *problem)
    yield checks.ok("backups", "; ".join(backups.find_unsupported_forms(conn)))


def _check_sequences(sequences: list[tuple[Any, ...]]) -> CheckResult:
    fixes = {name: statement for name, is_behind, statement in sequences if is_behind}
    if not fixes:
        return checks.ok("sequences", "none is behind its table")
    return checks.failed(
        "sequences",
        f"behind their tables, as after a move by logical replication: {', '.join(fixes)}",
        f"as the schema's owner, run: {' '.join(fixes.values())}",
    )


def _check_claim(conn: psycopg.Connection[Any], url: PostgresUrl) -> CheckResult:
    """Check that the query with which workers claim deliveries runs, using a nonexistent handler and rolling back."""
    try:
        with translate_errors(url.where), conn.transaction(force_rollback=True):
            fetch(conn, url, "check_claim")
    except RedriveError as error:
        return checks.check_from_error("claim", error)
    return checks.ok("claim", "ran an empty claim and rolled it back")


def _check_functions(installed: install.InstalledFunctions | None, missing: list[str]) -> CheckResult:
    release = "an earlier release" if installed is None else f"redrive {installed.release}"
    if missing:
        return checks.failed(
            "functions", f"installed by {release}, missing {', '.join(missing[:3])}", "run: redrive ledger migrate"
        )
    return checks.warning("functions", f"installed by {release}", "run: redrive ledger migrate")


def _check_privileges(missing: list[tuple[Any, ...]], schema: str, user: str) -> CheckResult:
    quoted_user = '"' + user.replace('"', '""') + '"'
    grants = {
        "SCHEMA": f"GRANT USAGE ON SCHEMA {schema} TO {quoted_user}",
        "TABLE": f"GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA {schema} TO {quoted_user}",
        "SEQUENCE": f"GRANT USAGE ON ALL SEQUENCES IN SCHEMA {schema} TO {quoted_user}",
        "FUNCTION": f"GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA {schema} TO {quoted_user}",
    }
    kinds = list(dict.fromkeys(kind for kind, _, _ in missing))
    kind, name, privilege = missing[0]
    value = f"user {user} lacks {privilege} on {kind.lower()} {name}"
    if len(missing) > 1:
        value += f" and {len(missing) - 1} more"
    return checks.failed("privileges", value, "; ".join(f"{grants[kind]}" for kind in kinds))
