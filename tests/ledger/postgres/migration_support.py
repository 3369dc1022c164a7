"""Helpers for tests of PostgreSQL migrations."""

import subprocess
from typing import Any

import psycopg
import pytest
from tests.support.services.postgres import PostgresServer

from redrive.ledger import migrate as ledger_migrate
from redrive.ledger.migrate import SchemaMigration


def patch_migrations(monkeypatch: pytest.MonkeyPatch, *steps: SchemaMigration) -> None:
    """This release knows these steps."""
    monkeypatch.setattr(ledger_migrate, "load", lambda package: steps)


def query(url: str, text: str, *params: object) -> list[tuple[Any, ...]]:
    """As the superuser."""
    with psycopg.connect(url.partition("?")[0], autocommit=True) as conn:
        cursor = conn.execute(text, params or None)
        return cursor.fetchall() if cursor.description else []


def dump(server: PostgresServer, url: str) -> str:
    """Everything in the database but times."""
    database = url.partition("?")[0]
    options = ["--no-comments", "--inserts", "--exclude-table-data=*.schema_migration", "--exclude-table-data=*.ledger"]
    process = subprocess.run(
        [server.bin / "pg_dump", *options, database], capture_output=True, text=True, check=True, timeout=60
    )
    lines = [line for line in process.stdout.splitlines() if not line.startswith((r"\restrict", r"\unrestrict"))]
    schemas = query(url, "SELECT nspname FROM pg_namespace WHERE nspname NOT LIKE 'pg_%' ORDER BY 1")
    lines += [repr(schemas)]
    if "CREATE FUNCTION redrive.clock_us" in process.stdout:
        lines += map(
            repr, query(url, "SELECT version, name, digest, breaking FROM redrive.schema_migration ORDER BY 1")
        )
        lines += map(repr, query(url, "SELECT environment FROM redrive.ledger"))
    return "\n".join(lines)


def psql(server: PostgresServer, url: str, text: str) -> None:
    """As a person would."""
    command = [server.bin / "psql", "-X", "-q", "-v", "ON_ERROR_STOP=1", "-f", "-", url]
    subprocess.run(command, input=text, text=True, check=True, capture_output=True, timeout=60)
