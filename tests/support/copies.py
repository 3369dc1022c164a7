"""Copies of a database, made as an operator would make them."""

import sqlite3
import subprocess
from contextlib import closing, contextmanager
from urllib.parse import quote

from redrive.ledger import opening
from redrive.ledger.tables.location import record_location


def make_original(url):
    """Let workers run on a copy, as ``ledger declare-original`` does, in any environment and without an audit entry."""
    with opening.unchecked_reader(url) as tx:
        record_location(tx)
    return url


@contextmanager
def copy_of(url, request):
    """Yield the URL of a restored dump of a PostgreSQL database, or of a copy of a SQLite file."""
    folder = request.getfixturevalue("tmp_path_factory").mktemp("copy")
    if url.startswith("sqlite"):
        with (
            closing(sqlite3.connect(url.removeprefix("sqlite:///"))) as source,
            closing(sqlite3.connect(folder / "copy.db")) as target,
        ):
            source.backup(target)
        yield f"sqlite:///{quote(str(folder))}/copy.db"
        return
    server = request.getfixturevalue("postgres")
    name, dump = server.create_database(), folder / "copy.dump"
    try:
        subprocess.run([server.bin / "pg_dump", "-Fc", "--no-sync", "-f", dump, url], check=True, timeout=120)
        subprocess.run([server.bin / "pg_restore", "-1", "-d", server.url(name), dump], check=True, timeout=120)
        yield server.url(name)
    finally:
        server.drop_database(name)
