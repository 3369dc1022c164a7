"""Loads the databases that earlier releases wrote, which ``tests/compatibility`` stores as SQL."""

import json
import sqlite3
from contextlib import closing
from pathlib import Path
from typing import Any

import psycopg
from packaging.version import Version

STORED = Path(__file__).parents[1] / "compatibility"


def versions(file: str, since: str = "0") -> list[str]:
    """Return the versions that have stored a file, oldest first."""
    names = (path.parent.name for path in STORED.glob(f"*/{file}"))
    return sorted((name for name in names if Version(name) >= Version(since)), key=Version)


def load(version: str, url: str, name: str | None = None) -> None:
    """Load a version's ledger, or its dump with another ``name``, into the database at ``url``."""
    script = _path(version, url, "sql", name).read_text(encoding="utf-8")
    if url.startswith("sqlite"):
        with closing(sqlite3.connect(url.removeprefix("sqlite:///"))) as connection:
            connection.executescript(script)
    else:
        with psycopg.connect(url) as connection:
            connection.execute(script.encode())


def read_json(version: str, url: str, name: str | None = None) -> Any:
    """Return the version's own description of the dump that `load` loads."""
    return json.loads(_path(version, url, "json", name).read_text(encoding="utf-8"))


def _path(version: str, url: str, suffix: str, name: str | None) -> Path:
    dialect = "sqlite" if url.startswith("sqlite") else "postgresql"
    return STORED / version / ".".join(filter(None, (name, dialect, suffix)))
