"""Division of a PostgreSQL migration file into the parts that an online upgrade runs at different times.

Migration files are plain SQL that also runs in one transaction, as it does for a new ledger.
``tests/ledger/postgres/test_online_migrations.py`` fails for a migration that takes a lock which these patterns miss.
"""

import re
from typing import Final, NamedTuple

_TOKEN: Final = re.compile(r"--[^\n]*|'[^']*'|(\$\w*\$).*?\1|;|[^-'$;]+|.", re.DOTALL)
_NEW_TABLE: Final = re.compile(r"^CREATE\s+TABLE\s+\{schema\}\.(\w+)", re.MULTILINE)
_LOCKED_TABLE: Final = re.compile(
    r"(?:^(?:ALTER|DROP|LOCK)\s+TABLE|^(?:CREATE|DROP)\s+TRIGGER\s.*?\sON|\sREFERENCES)\s+\{schema\}\.(\w+)", re.DOTALL
)
_INDEX: Final = re.compile(
    r"(?P<command>CREATE\s+(?:UNIQUE\s+)?INDEX)\s+(?:IF\s+NOT\s+EXISTS\s+)?"
    r"(?P<definition>(?P<name>\w+)\s+ON\s+\{schema\}\.(?P<table>\w+).*)",
    re.DOTALL,
)
_FUNCTION_CHANGE: Final = re.compile(r"DROP\s+FUNCTION\b|(?:ALTER|DROP)\s+TYPE\b")
_DATA_CHANGE: Final = re.compile(r"(?:INSERT|UPDATE|DELETE|WITH)\b")


class MigrationParts(NamedTuple):
    """The statements of one migration, grouped by when they run."""

    tables: tuple[str, ...]
    """The existing tables that ``statements`` need an exclusive lock on."""
    statements: tuple[str, ...]
    """The statements of the migration's own transaction."""
    indexes: dict[str, str]
    """The statements that then build indexes on existing tables concurrently, by index name."""
    function_changes: tuple[str, ...]
    """The statements that would break the installed functions, and so wait until those are replaced."""


def split_statements(script: str) -> list[str]:
    """Split a script at semicolons and remove its comments, except in quoted text and function bodies."""
    statements = [""]
    for match in _TOKEN.finditer(script):
        if match[0] == ";":
            statements.append("")
        elif not match[0].startswith("--"):
            statements[-1] += match[0]
    return [statement.strip() for statement in statements if statement.strip()]


def divide(script: str) -> MigrationParts:
    """Divide a migration's script into its parts."""
    new_tables = set(_NEW_TABLE.findall(script))
    statements, indexes, function_changes = [], {}, []
    for statement in split_statements(script):
        index = _INDEX.match(statement)
        if index and index["table"] not in new_tables:
            indexes[index["name"]] = f"{index['command']} CONCURRENTLY IF NOT EXISTS {index['definition']}"
        elif _FUNCTION_CHANGE.match(statement):
            function_changes.append(statement)
        else:
            statements.append(statement)
    tables = dict.fromkeys(
        table for statement in statements for table in _LOCKED_TABLE.findall(statement) if table not in new_tables
    )
    return MigrationParts(tuple(tables), tuple(statements), indexes, tuple(function_changes))


def schema_changes(script: str) -> list[str]:
    """Return a script's statements without those that write rows."""
    return [statement for statement in split_statements(script) if not _DATA_CHANGE.match(statement)]
