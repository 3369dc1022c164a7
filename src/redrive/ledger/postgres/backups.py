"""Keeps the backups of a PostgreSQL database working when the ledger or sweeps add tables to it.

A backup role is a role that can dump every row of the database. It keeps read access to the schemas, tables and
sequences that redrive adds, and no other role gains any. The rule runs on the server, so a printed script applies it to
the roles of whichever database it is run in.
"""

import re
from collections.abc import Iterable
from functools import cache
from importlib.resources import files
from typing import Any, Final, NamedTuple

lazy import psycopg

from redrive.ledger.statements import read, strip_comments

_ROLE_LOCKED_OUT: Final = "RD021"
_FRAGMENT: Final = re.compile(r"\{([a-z_]+)\}")


class BackupProblem(NamedTuple):
    """A backup that does not work, and how to fix it."""

    message: str
    hint: str


def keeping_backup_roles(statements: Iterable[str]) -> list[str]:
    """Surround the statements of a transaction that creates tables with those that let backup roles read the tables.

    The transaction names the roles that it granted in an INFO message, or fails with a :func:`refusal`.
    """
    return [_statement("remember_backup_roles"), *statements, _statement("keep_backup_roles")]


def refusal(error: Any) -> BackupProblem | None:
    """Return the reason if a driver error means that a backup role could not be given access to the new tables."""
    if getattr(error, "sqlstate", None) != _ROLE_LOCKED_OUT:
        return None
    return BackupProblem(error.diag.message_primary, f"nothing was changed; {error.diag.message_hint}")


def find_locked_out_roles(conn: psycopg.Connection[Any]) -> list[BackupProblem]:
    """Describe the roles that can dump every table except redrive's."""
    return [
        BackupProblem(
            f"role {role} can read every table except redrive's, so pg_dump fails for it",
            "if it takes backups, run as the owner of redrive's tables: "
            + _statement("read_grants").replace("\n", " ").format(schemas, role),
        )
        for role, schemas in conn.execute(_statement("locked_out_roles"))
    ]


def find_unsupported_forms(conn: psycopg.Connection[Any]) -> list[str]:
    """Describe the forms of ``pg_dump`` and ``pg_restore`` that redrive's triggers break, and their replacements."""
    return [
        "a --data-only restore fails on the ledger's triggers: use pg_restore --section instead",
        *(describe_guard_schema(schema) for (schema,) in conn.execute(_statement("guard_schema"))),
    ]


def describe_guard_schema(schema: str) -> str:
    """Explain that dumps must include ``schema``, which has the function of the triggers on legal hold tables."""
    return f"pg_dump -n omits the function of the hold triggers, and its restore fails, unless you add -n {schema}"


@cache
def _statement(name: str) -> str:
    text = strip_comments(read(files("redrive.ledger") / "sql" / "templates", "postgres")[name])
    return _FRAGMENT.sub(lambda fragment: _statement(fragment[1]), text)
