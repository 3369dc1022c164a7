"""Sweeps a database that has a legal hold: ``python -m tests.compatibility.sample_archive URL``.

Notes 1 to 3 have expired, and note 1 is held. Notes 4 and 5 are live, so the archive can sample their tenants.
"""

import sys
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from packaging.version import Version
from tests.support.swept_support import Swept

import redrive

HOLDS = {"table": "hold", "object": "note", "tenant": "tenant", "released": "released"}
POLICY = {"table": "note", "tenant": "tenant", "age": "at", "keep": "180d"}
SWEEP = "notes:2026-08-01T00:00Z"


def has_archives(version: str) -> bool:
    return Version(version) >= Version("0.6.0")


def notes_policy(version: str) -> dict[str, Any]:
    """Return the policy with which a version sweeps the notes."""
    if has_archives(version):
        return {**POLICY, "holds": HOLDS, "archive": "3650d"}
    return {**POLICY, "holds": HOLDS, "children": [{"table": "line", "column": "note"}]}


def fill(swept: Swept) -> None:
    """Create the tables, with values that an inexact restore would alter."""
    swept.make()
    blob = "x'00ff'" if swept.url.startswith("sqlite") else r"'\x00ff'"
    swept.do(
        "CREATE TABLE line (id INTEGER PRIMARY KEY, note INTEGER REFERENCES note (id) ON DELETE CASCADE,"
        " price FLOAT, total NUMERIC(18, 2), serial BIGINT, body TEXT, image BYTEA)",
        "CREATE INDEX line_note ON line (note)",
        "INSERT INTO note VALUES (1, 'acme', '2020-01-01 00:00:00+00:00'),"
        " (2, 'acme', '2020-01-02 03:04:05.678901+00:00'), (3, 'zenith', '2020-01-03 00:00:00+00:00'),"
        " (4, 'acme', '2999-01-01 00:00:00+00:00'), (5, 'zenith', '2999-01-01 00:00:00+00:00')",
        "INSERT INTO line (id, note, body) VALUES (10, 1, 'held'), (30, 3, ''), (31, 3, NULL)",
        f"""INSERT INTO line VALUES (20, 2, 0.30000000000000004, 1.10, 9007199254740993, 'é''"\\', {blob})""",
        "INSERT INTO hold VALUES (1, 'acme', 1, NULL)",
    )


if __name__ == "__main__":
    database = Swept.at(sys.argv[1], Path.cwd())
    fill(database)
    policies = {"notes": {**notes_policy(redrive.__version__), "database": database.url}}
    with redrive.Redrive(database.ledger, cleanup=policies) as app:
        app.init()
        app.sweeps.install()
        app.sweeps.run("notes", datetime(2026, 8, 1, tzinfo=UTC))
        app.run(until_idle=True)
    assert database.notes() == [1, 4, 5]
